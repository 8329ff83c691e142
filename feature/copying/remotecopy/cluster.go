package remotecopy

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
)

// Cluster is a Store for a scope of keys in a Holdfast cluster. It also implements Target.
type Cluster struct {
	Scope command.Scope
	// Call sends a request. It is Server.Serve for the node's own cluster, and Link.Call for
	// another cluster.
	Call func(context.Context, *Request) (*Reply, error)
	// Stale allows a node to serve Info from its own replica, even without a leader.
	Stale bool

	info atomic.Pointer[Info] // the last result of Info
}

// call sends r with the store's scope. It also sends the cluster ID that Info returned, so that the
// request is rejected if the address now leads to a different cluster.
func (c *Cluster) call(ctx context.Context, r Request) (*Reply, error) {
	r.Scope = c.Scope
	if info := c.info.Load(); info != nil {
		r.Cluster, r.TTLs = info.Cluster, info.TTLs
	}
	if !r.TTLs {
		r.Items = withoutTTLs(r.Items)
	}
	reply, err := c.Call(ctx, &r)
	if err != nil {
		return &Reply{}, err
	}
	return reply, nil
}

// Info implements Store.
func (c *Cluster) Info(ctx context.Context) (Info, error) {
	r, err := c.call(ctx, Request{Stale: c.Stale})
	if err == nil {
		c.info.Store(&r.Info)
	}
	return r.Info, err
}

// Snapshot implements Store. The snapshot holds no resources in the cluster. Each read names the
// revision, so any node can serve it.
func (c *Cluster) Snapshot(ctx context.Context, look SnapshotOptions) (*Snapshot, error) {
	s := &Snapshot{}
	if !look.Live {
		r, err := c.call(ctx, Request{Snapshot: &look})
		if err != nil {
			return nil, err
		}
		s.At, s.LockInUse = r.At, r.LockInUse
	}
	s.read = func(ctx context.Context, q Query) (Page, error) {
		r, err := c.call(ctx, Request{Query: &q, At: s.At})
		r.Page.Items = r.Items
		return r.Page, err
	}
	return s, nil
}

// Changes implements Store.
func (c *Cluster) Changes(ctx context.Context, q ChangeQuery) (Changes, error) {
	r, err := c.call(ctx, Request{Changes: &q})
	if err == nil && !q.CountOnly && len(r.Items) != r.Changes.Count { // a proxy may end a response early without an error
		return Changes{}, errBadPage
	}
	r.Changes.Items = r.Items
	return r.Changes, err
}

// Apply implements Store. If a value exceeds the cluster's limit, only its size is sent, which is
// enough for the cluster to reject it.
func (c *Cluster) Apply(ctx context.Context, b Batch) (Applied, error) {
	info := c.info.Load()
	tooLarge := func(it Item) bool { return it.Size > info.MaxValue }
	if info != nil && slices.ContainsFunc(b.Items, tooLarge) {
		b.Items = slices.Clone(b.Items)
		for i := range b.Items {
			if tooLarge(b.Items[i]) {
				b.Items[i].Value = nil
			}
		}
	}
	if b.ValidateOnly {
		r, err := c.call(ctx, Request{Validate: true, Items: b.Items})
		return r.Applied, err
	}
	r, err := c.call(ctx, Request{Apply: &b, Items: b.Items})
	if r.Fenced {
		err = errFenced
	}
	return r.Applied, err
}

// Own implements Target.
func (c *Cluster) Own(ctx context.Context, m command.Mirror) error {
	_, err := c.call(ctx, Request{Own: &m})
	return err
}

// Release implements Target.
func (c *Cluster) Release(ctx context.Context, id string) error {
	_, err := c.call(ctx, Request{Release: id})
	return err
}

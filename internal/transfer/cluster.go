package transfer

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
)

// Cluster is a scope in a cluster of Holdfast. It implements Target.
type Cluster struct {
	Scope command.Scope
	// Call is Server.Serve for the node's own cluster, and Link.Call for another.
	Call func(context.Context, *Request) (*Reply, error)
	// Stale lets a node without a leader answer for Info.
	Stale bool

	info atomic.Pointer[Info] // the last one
}

// call insists on the cluster that answered first: an address may come to lead to another one.
func (c *Cluster) call(ctx context.Context, r Request) (*Reply, error) {
	r.Scope = c.Scope
	if info := c.info.Load(); info != nil {
		r.Cluster = info.Cluster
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

// Snapshot implements Store. It holds nothing at the cluster: each read names the revision, so any node can answer.
func (c *Cluster) Snapshot(ctx context.Context, look Look) (*Snapshot, error) {
	s := &Snapshot{}
	if !look.Live {
		r, err := c.call(ctx, Request{Snapshot: &look})
		if err != nil {
			return nil, err
		}
		s.At = r.At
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

// Apply implements Store. Of a value that the cluster will refuse only the size travels.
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

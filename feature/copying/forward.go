package copying

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	nethttp "net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/http"
)

const (
	// forwardMark is prepended to the idempotency key of a write by each cluster that forwards it.
	// Forwarding stops after forwardHops marks, so an owner address that leads back to this cluster
	// cannot cause an endless loop.
	forwardMark = "forwarded:"
	forwardHops = 3
	// forwardTimeout is how long the owning cluster may take to respond. forwardEcho is how long
	// the response then waits for the mirror to replicate the write back to this node.
	forwardTimeout = 10 * time.Second
	forwardEcho    = 2 * time.Second
)

// forwardedWrite is an unconditional put or delete. Only such writes can be forwarded, because
// indexes and sessions have no meaning in another cluster. A put must have no TTL, which an older owner would ignore.
type forwardedWrite struct {
	method string
	command.KV
}

func forwardable(c command.Command) (w forwardedWrite, ok bool) {
	switch c := c.(type) {
	case *command.Once:
		return forwardable(c.Command)
	case *command.Put:
		return forwardedWrite{nethttp.MethodPut, command.KV{Key: c.Key, Value: c.Value, Flags: c.Flags}}, c.Mode == command.PutAlways && c.TTL == 0
	case *command.Delete:
		return forwardedWrite{nethttp.MethodDelete, command.KV{Key: c.Key}}, !c.CAS
	}
	return w, false
}

// forwardingMirror returns the mirror that forwards c, or nil.
func (a *api) forwardingMirror(x *http.Exchange, c command.Command) (forwardedWrite, *command.Mirror) {
	w, ok := forwardable(c)
	if !ok || x.Root() != "" {
		return w, nil
	}
	all, _ := a.mirrors(x, command.ReadOptions{Mode: command.ReadConsistent})
	if i := slices.IndexFunc(all, func(m remotecopy.Owned) bool { return m.Forward && m.Contains(w.Key) }); i >= 0 {
		return w, &all[i].Mirror
	}
	return w, nil
}

// Forwards reports whether Forward would send c to another cluster.
func (a *api) Forwards(x *http.Exchange, c command.Command) bool {
	_, m := a.forwardingMirror(x, c)
	return m != nil
}

// Forward handles a write that was rejected because its key is a read-only mirror. It sends the
// write to the cluster that owns the key. It returns the original error if the mirror does not
// forward writes or this write cannot be forwarded.
// The client's token must allow the write in both clusters.
func (a *api) Forward(x *http.Exchange, c command.Command, rejection error) error {
	w, m := a.forwardingMirror(x, c)
	once := x.Request.Header.Get("Idempotency-Key")
	if m == nil || strings.Count(once, forwardMark) >= forwardHops {
		return rejection
	}
	if err := a.checkNeedsNoJournal(x, c, rejection); err != nil {
		return err
	}
	if !strings.HasPrefix(once, forwardMark) {
		once = fmt.Sprintf("%x", sha256.Sum256([]byte(cmp.Or(once, rand.Text()))))
	}
	if err := a.writeAtOwner(x, m, &w, forwardMark+once); err != nil {
		return err
	}
	if !a.awaitEcho(x, &w) {
		x.SetHeader("X-Holdfast-Await", "behind")
	}
	return nil
}

// checkNeedsNoJournal rejects a write that must wait for this cluster's journals, which the owner cannot do.
// The caller's consistent read has brought this node up to date.
func (a *api) checkNeedsNoJournal(x *http.Exchange, c command.Command, rejection error) error {
	_, err := a.server.Unguarded().Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		all, _, err := command.ReadJournalRequirements(v)
		for _, r := range all {
			if r.AppliesTo(c) {
				return http.Reworded(command.ErrMirrored,
					rejection.Error()+"; the write is not forwarded, because its prefix requires journals in this cluster")
			}
		}
		return err
	})
	return err
}

func (a *api) writeAtOwner(x *http.Exchange, m *command.Mirror, w *forwardedWrite, once string) error {
	link, err := a.ownerLink(m.Owner)
	if err != nil {
		return http.Reworded(command.ErrMirrored, "the key is mirrored, and the write was not forwarded to its source: "+err.Error())
	}
	ctx, cancel := context.WithTimeout(x.Context(), forwardTimeout)
	defer cancel()
	u := url.URL{Path: "/v1/kv/" + m.Owner.Prefix + w.Key[len(m.Prefix):], RawQuery: fmt.Sprint("flags=", w.Flags)}
	res, err := link.Do(ctx, w.method, u.RequestURI(), map[string]string{
		"Accept": "application/json", "Idempotency-Key": once, "X-Consul-Token": x.Secret(), http.HeaderReason: x.Request.Header.Get(http.HeaderReason),
	}, w.Value)
	if err == nil {
		defer res.Body.Close()
		if res.StatusCode == nethttp.StatusOK && res.Header.Get("X-Consul-Index") != "" {
			_, _ = io.Copy(io.Discard, res.Body) // so that the connection can be used again
			return nil
		}
		err = link.ResponseError(res)
		if res.StatusCode < nethttp.StatusInternalServerError {
			return err
		}
	}
	return http.Reworded(command.ErrOutcomeUnknown, "the write was forwarded to the mirror's source, and may or may not have happened: "+err.Error())
}

// maxOwnerLinks limits the size of the ownerLinks cache. Without a limit, the cache would keep a
// link to every cluster that a write was ever forwarded to.
const maxOwnerLinks = 256

// ownerLinks caches the links to the clusters that writes are forwarded to.
type ownerLinks struct {
	mu    sync.Mutex
	links map[[3]string]*remotecopy.Link // guarded by mu
}

func (a *api) ownerLink(owner command.Endpoint) (*remotecopy.Link, error) {
	name := [...]string{fmt.Sprint(owner.Addresses, owner.Prefix), owner.CA, owner.ServerName}
	o := &a.owners
	o.mu.Lock()
	defer o.mu.Unlock()
	if link := o.links[name]; link != nil {
		return link, nil
	}
	link, err := remotecopy.NewOwnerLink(owner, remotecopy.Network{Dial: a.cfg.Dial})
	if err != nil {
		return nil, err
	}
	if o.links == nil || len(o.links) == maxOwnerLinks {
		o.links = map[[3]string]*remotecopy.Link{} // the connections of the old links close when they are idle
	}
	o.links[name] = link
	return link, nil
}

// awaitEcho waits up to forwardEcho for a forwarded write to become visible on this node, and
// reports whether it did. If so, it sets the index header to the local revision.
func (a *api) awaitEcho(x *http.Exchange, w *forwardedWrite) (shown bool) {
	ctx, cancel := context.WithTimeout(x.Context(), forwardEcho)
	defer cancel()
	for !shown && ctx.Err() == nil {
		changed, stop := a.server.Unguarded().Watch(command.Target{Kind: command.TargetKey, Key: w.Key})
		info, _ := a.server.Unguarded().Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
			rec, err := v.Get(w.Key)
			shown = errors.Is(err, command.ErrKeyNotFound)
			if w.method == nethttp.MethodPut {
				shown = err == nil && rec.Copied().Equal(command.Content{Value: w.Value, Flags: w.Flags})
			}
			return nil
		})
		if shown {
			x.IndexHeader(info.Revision)
			cancel()
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
		stop()
	}
	return shown
}

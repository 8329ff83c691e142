package http

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/http/internal/guard"
)

// headerHeld marks a listing that an edge has limited to the keys that it holds.
const headerHeld = "X-Holdfast-Held"

// headerHeldSubset identifies the held part of the listed prefixes, so that a client can detect a
// change between two requests. It is absent if the node holds all of their keys, as a member does.
const headerHeldSubset = "X-Holdfast-Held-Subset"

// errSubsetChanged ends a request with the held parameter. Keys have appeared or disappeared
// without a change in history, so the rest of the response would not fit the client's state.
var errSubsetChanged = command.ErrOutsideSubset.With("its subset changed during the request, so list the keys again")

// subsetListing describes a request that lists keys at an edge. A handler may read several times, and some
// of those reads touch no key, so the subset is checked in every read. That happens below the guard, which
// skips the scan of a prefix that the token may not read.
type subsetListing struct {
	edge EdgeNode
	// prefixes are the prefixes that the request lists, preceded by the token's root.
	prefixes []string
	// held is set if the request accepts a listing of only the held keys. began is then the part of
	// the subset that it covered at its start.
	held  bool
	began command.Subset
}

// BeginListing must be called before a handler reads the keys under the prefixes. It parses the
// held parameter, and on an edge it has the subset checked in every read.
func (x *Exchange) BeginListing(prefixes ...string) error {
	held, err := x.Query.Boolean(ParamHeld)
	if err != nil || !x.s.IsEdge() {
		return err
	}
	below := &x.Store
	if x.guard != nil {
		below = &x.guard.Unguarded
	}
	l := &subsetListing{edge: x.s.cfg.Edge, held: held}
	for _, prefix := range prefixes {
		l.prefixes = append(l.prefixes, x.Root()+prefix)
	}
	if held {
		l.began = l.covered()
		x.SetHeader(headerHeld, "true")
		if !slices.Equal(l.began, keyrecord.NewSubset(l.prefixes...)) {
			digest := sha256.Sum256(fmt.Appendf(nil, "%q", []string(l.began)))
			x.SetHeader(headerHeldSubset, fmt.Sprintf("%x", digest[:16]))
		}
	}
	*below = &requestStore{x: x, next: *below, checks: byCaller, listing: l}
	return nil
}

// covered returns the part of the edge's subset that is under the listed prefixes.
func (l *subsetListing) covered() command.Subset {
	return l.edge.Served().Intersect(keyrecord.NewSubset(l.prefixes...))
}

// read is like store.Read, but fails if the edge does not hold the listed keys.
func (l *subsetListing) read(ctx context.Context, store guard.Store, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	o.Held = l.held
	if l.held {
		info, err := store.Read(ctx, o, fn)
		if err == nil && !slices.Equal(l.covered(), l.began) {
			err = errSubsetChanged
		}
		return info, err
	}
	return store.Read(ctx, o, func(v command.View) error {
		for _, prefix := range l.prefixes {
			if err := v.ScanKeys(prefix, "", func(string, uint64) bool { return false }); err != nil {
				return err
			}
		}
		return fn(v)
	})
}

// watchSubset returns a channel that is closed when the edge's subset may have changed. Such a
// change wakes all watches, so this one names a target that rarely changes otherwise. On a member
// the channel is nil. The caller must call stop once.
func (x *Exchange) watchSubset() (changed <-chan struct{}, stop func()) {
	if !x.s.IsEdge() {
		return nil, func() {}
	}
	return x.Store.Watch(command.Target{Kind: command.TargetMembers})
}

// checkSubset returns an error if an edge can no longer serve the listing that the request began.
// On a member it returns the zero values.
func (x *Exchange) checkSubset() (command.ReadInfo, error) {
	if !x.s.IsEdge() {
		return command.ReadInfo{}, nil
	}
	return x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(command.View) error { return nil })
}

// whileListed calls wait with a context that is canceled when the edge's subset may have changed.
// It reports whether wait returned true or was interrupted for that reason.
// The wait also ends when dismissed or leaderless is closed.
func (x *Exchange) whileListed(dismissed, leaderless <-chan struct{}, wait func(context.Context) bool) bool {
	if !x.s.IsEdge() && dismissed == nil && leaderless == nil {
		return wait(x.Context())
	}
	changed, stop := x.watchSubset()
	defer stop()
	if _, err := x.checkSubset(); err != nil {
		return false
	}
	ctx, cancel := context.WithCancel(x.Context())
	defer cancel()
	go func() {
		select {
		case <-changed:
		case <-dismissed:
		case <-leaderless:
		case <-ctx.Done():
		}
		cancel()
	}()
	return wait(ctx) || (ctx.Err() != nil && x.Context().Err() == nil)
}

package client

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// ErrListAgain is what the callback of [Client.Follow] returns to get another listing soon, even if
// no key changes.
var ErrListAgain = errors.New("the listing must be repeated")

// Listing is the state of a prefix at one revision, as [Client.Follow] delivers it.
type Listing struct {
	Records []command.Record
	Meta    Meta
	// FreshAsOf is a time before which all acknowledged writes are included, or zero if no such time
	// is known. If the node does not know its staleness, the time is from the node's clock.
	FreshAsOf time.Time

	follower *follower
}

// Confirm replaces the listing with one that the leader has confirmed to be current. It leaves the
// listing unchanged if it fails. It may only be called from the callback that got the listing.
func (l *Listing) Confirm(ctx context.Context) error {
	opts := []ReadOption{Consistent()}
	if l.follower.held {
		opts = append(opts, Held())
	}
	confirmed, err := l.follower.list(ctx, opts...)
	if err == nil {
		*l = *confirmed
		l.follower.succeeded(l.Meta)
	}
	return err
}

// Follow calls fn with all keys that start with prefix: at once, after they change, and about every
// 15 seconds, which shows a change of the token's rights. It lists the whole prefix each time, and so
// needs no history. [Client.Cache] is cheaper for a large prefix that changes often.
//
// Follow leaves a node that is cut off if another server is fresher, and otherwise uses that node's
// replica, unless [Consistent] or [MaxStale] forbids it. Config.OnHealth reports this. A listing is
// older than the one before it only if the cluster itself was rebuilt or rolled back.
//
// Follow blocks, and never returns nil. It returns the context's cause when ctx is done, and fn's
// error, unchanged, if fn fails. It also returns an error if the first listing fails, or if the
// servers reject the request permanently. It retries all other failures.
func (c *Client) Follow(ctx context.Context, prefix string, fn func(*Listing) error, opts ...ReadOption) error {
	q := read(opts).query
	if q.Has("rev") || q.Has("index") {
		return errors.New("the options AtRevision and Block cannot be used with Follow")
	}

	f := c.newFollower(prefix, q)
	defer f.close()
	local := slices.Clip(opts)
	if isDefaultMode(q) {
		local = slices.Clip(append(local, Stale()))
	}

	l, err := f.list(ctx, opts...)
	if needsReplica(q, err) {
		l, err = f.list(ctx, local...)
	}
	if err != nil {
		return err
	}

	backoff := retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	var delivered uint64 // the index of the last listing that fn got
	for {
		if err == nil && l.Meta.Applied > 0 && l.Meta.Applied < delivered {
			// Only the leader can tell a node that lags from a cluster that was rolled back.
			err = l.Confirm(ctx)
		}

		// The delay keeps a burst of writes from causing a listing for each. An index of 0 does not block.
		index, delay := uint64(0), minRetryDelay
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case isRejected(err):
			return err
		case err != nil:
			f.failed(err)
			delay = backoff.Next()
		default:
			f.succeeded(l.Meta)
			switch err := fn(l); {
			case errors.Is(err, ErrListAgain):
				delay = backoff.Next()
			case err != nil:
				return err
			default:
				index = l.Meta.Index
				backoff.Reset()
			}
			delivered = l.Meta.Index
		}

		if !retry.Sleep(ctx, delay) {
			return context.Cause(ctx)
		}
		if index > 0 && l.Meta.noHeartbeats {
			f.pollForChange(ctx, index, len(l.Records) == 0)
			index = 0
		}
		l, err = f.list(ctx, append(local, Block(index, checkInterval))...)
	}
}

// pollForChange waits for up to checkInterval until the keys change after index, or their node has a problem. It is
// for a proxy that blocks heartbeats, where only the responses to short waits show that the node is alive.
func (f *follower) pollForChange(ctx context.Context, index uint64, empty bool) {
	o := read([]ReadOption{Block(index, 2*heartbeat.Interval)})
	r := f.probeRequest(server{})
	r.only, r.follows, r.query, r.wait = nil, true, r.query.and(o.query), o.wait
	for end := time.Now().Add(checkInterval); time.Now().Before(end); retry.Sleep(ctx, minRetryDelay) {
		a, err := f.c.doRead(ctx, r, new([]string)) // an error has no index, and the next listing reports it
		// The index of an empty prefix is that of the last write to any key.
		unchanged := a.meta.Index == index || (empty && errors.Is(err, command.ErrKeyNotFound))
		if !unchanged || f.leavesStale(ctx, a.meta) {
			return
		}
	}
}

// list lists the followed keys. If the response is stale, it lists them again at a fresher server.
func (f *follower) list(ctx context.Context, opts ...ReadOption) (*Listing, error) {
	for {
		sent := time.Now()
		records, meta, err := f.c.List(ctx, f.prefix, append(slices.Clip(opts), asFollower)...)
		if err != nil {
			return nil, err
		}
		if f.leavesStale(ctx, meta) {
			opts = append(slices.Clip(opts), withoutBlocking)
			continue
		}
		l := &Listing{Records: records, Meta: meta, FreshAsOf: meta.freshAsOf(sent), follower: f}
		if !meta.StalenessKnown {
			l.FreshAsOf = meta.FreshAsOf
		}
		return l, nil
	}
}

// isRejected reports whether err says that the request itself, or its token, is invalid.
func isRejected(err error) bool {
	e, ok := err.(*Error) // errors.As would also match inside an UnreachableError.
	if !ok || e.temporary() {
		return false
	}
	return e.Status == http.StatusBadRequest || e.Status == http.StatusUnauthorized || e.Status == http.StatusForbidden
}

// withoutBlocking is a ReadOption that undoes Block.
func withoutBlocking(o *readOptions) { o.query.Del("index") }

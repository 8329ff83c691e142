package client

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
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
	// Incremental is set if the listing is the previous one with the changes since then, so that a key that it lacks
	// has been deleted. Otherwise the token may have lost the right to read that key.
	Incremental bool

	follower *follower
}

// Confirm replaces the listing with one that the leader has confirmed to be current. It leaves the
// listing unchanged if it fails. It may only be called from the callback that got the listing.
func (l *Listing) Confirm(ctx context.Context) error {
	f := l.follower
	confirmed, err := f.state.refreshed(ctx, Consistent())
	if err != nil {
		return err
	}
	incremental := l.Incremental && confirmed.log.listing == f.state.log.listing
	f.state = confirmed
	f.succeeded(confirmed.last)
	*l = *f.listing(ctx, incremental)
	return nil
}

// Follow calls fn with all keys that start with prefix: at once, after they change, and about every
// 15 seconds, which shows a change of the token's rights. Each call gets its own copy of the records.
//
// Like a [Cache], Follow lists the prefix once, and then fetches only the changes. It lists the prefix again after a
// failure or a change of rights, if history lacks the changes or has more of them than there are keys,
// and each time if it has an option such as [Held] or [Limit].
//
// Renewing a key's TTL does not count as a change. Record.Expires shows a renewal within 15 seconds, or within 10 ms
// for each key with a TTL if there are more than 1,500 of those.
//
// Follow leaves a node that is cut off if another server is fresher, and otherwise uses that node's
// replica, unless [Consistent] or [MaxStale] forbids it. Config.OnHealth reports this. A listing is
// older than the one before it only if the cluster itself was rebuilt or rolled back.
//
// Follow blocks, and never returns nil. It returns the context's cause when ctx is done, and fn's
// error, unchanged, if fn fails. It also returns an error if the first listing fails, or if the
// servers reject the request permanently. It retries all other failures.
func (c *Client) Follow(ctx context.Context, prefix string, fn func(*Listing) error, opts ...ReadOption) error {
	if err := checkFollowable(opts); err != nil {
		return err
	}
	f := c.newFollower(prefix, opts)
	defer f.close()
	if err := f.load(ctx); err != nil {
		return err
	}
	f.succeeded(f.state.last)

	backoff := retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	for delivered := new(keyLog); ; {
		// The delay keeps a burst of writes from causing a listing for each.
		delay, wait := minRetryDelay, checkInterval
		switch err := fn(f.listing(ctx, f.state.log.listing == delivered.listing)); {
		case errors.Is(err, ErrListAgain):
			delay, wait = backoff.Next(), 0
		case err != nil:
			return err
		default:
			backoff.Reset()
		}
		delivered = new(f.state.log)
		retry.Sleep(ctx, delay)
		if err := f.awaitChange(ctx, wait); err != nil {
			return err
		}
	}
}

// awaitChange updates the replica until it has changed, or the given time has passed. It retries all failures but a rejection.
func (f *follower) awaitChange(ctx context.Context, wait time.Duration) error {
	before, end := f.state.log, time.Now().Add(wait)
	for {
		err := f.update(ctx, time.Until(end))
		changed := f.state.log.listing != before.listing || f.state.log.total != before.total
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case IsRejected(err):
			return err
		case err == nil && (changed || !time.Now().Before(end)):
			return nil
		}
	}
}

// listing returns a copy of the replica.
func (f *follower) listing(ctx context.Context, incremental bool) *Listing {
	r := f.state
	l := &Listing{Records: make([]command.Record, 0, r.records.Len()), Meta: r.meta(), FreshAsOf: r.freshAsOf, Incremental: incremental, follower: f}
	if !l.Meta.StalenessKnown {
		l.FreshAsOf = l.Meta.FreshAsOf
	}
	if incremental && l.Meta.Restricted() { // A list of changes says nothing about the hidden keys.
		if _, now, err := f.c.Keys(ctx, f.prefix, "", AtRevision(r.revision, 0), r.firstKey); err == nil {
			l.Meta.Index, l.Meta.Filtered = now.Index, now.Filtered
		}
	}
	r.records.Scan(func(_ string, record *command.Record) bool {
		own := *record
		own.Value = bytes.Clone(own.Value)
		l.Records = append(l.Records, own)
		return true
	})
	if r.selection.Has("reverse") {
		slices.Reverse(l.Records)
	}
	return l
}

// IsRejected reports whether err says that the request itself, or its token, is invalid, so that no retry can help.
func IsRejected(err error) bool {
	e, ok := err.(*Error) // errors.As would also match inside an UnreachableError.
	if !ok || e.temporary() {
		return false
	}
	return e.Status == http.StatusBadRequest || e.Status == http.StatusUnauthorized || e.Status == http.StatusForbidden
}

package client

import (
	"bytes"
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
	// Incremental is set if the listing is the previous one with the changes since then, so that a key that it lacks
	// has been deleted. Otherwise the token may have lost the right to read that key.
	Incremental bool

	tracker *listTracker
}

// listTracker holds the state of one call of Follow.
type listTracker struct {
	*tracker
	// selects is set if the options select some of the keys, which a list of changes cannot do.
	selects bool
	// replica holds the last listing, and is nil if the prefix must be listed again. listed is that listing's Meta.
	replica *prefixReplica
	listed  Meta
}

// minChangesLimit is the number of changes that Follow fetches even for a prefix with fewer keys.
const minChangesLimit = 16

// pollWait is the wait of a poll. It is longer than a node holds back a backlog.
const pollWait = 2 * heartbeat.Interval

// Confirm replaces the listing with one that the leader has confirmed to be current. It leaves the
// listing unchanged if it fails. It may only be called from the callback that got the listing.
func (l *Listing) Confirm(ctx context.Context) error {
	opts := []ReadOption{Consistent()}
	if l.tracker.held {
		opts = append(opts, Held())
	}
	confirmed, err := l.tracker.next(ctx, opts...)
	if err == nil {
		confirmed.Incremental = confirmed.Incremental && l.Incremental
		*l = *confirmed
		l.tracker.succeeded(l.Meta)
	}
	return err
}

// Follow calls fn with all keys that start with prefix: at once, after they change, and about every
// 15 seconds, which shows a change of the token's rights. Each call gets its own copy of the records.
//
// Follow lists the prefix once, and then fetches only the changes. It lists the prefix again after a
// failure or a change of rights, if history lacks the changes or has more of them than there are keys,
// and each time if it has an option such as [Held] or [Limit].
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

	f := &listTracker{tracker: c.newTracker(prefix, q), selects: slices.ContainsFunc([]string{"held", "limit", "after", "before", "reverse"}, q.Has)}
	defer f.close()
	local := slices.Clip(opts)
	if isDefaultMode(q) {
		local = slices.Clip(append(local, Stale()))
	}

	l, err := f.next(ctx, opts...)
	if needsReplica(q, err) {
		l, err = f.next(ctx, local...)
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
		case IsRejected(err):
			return err
		case err != nil:
			f.failed(err)
			delay = backoff.Next()
			if unconfirmed := l != nil; unconfirmed || spoilsReplica(err) {
				f.replica = nil
			}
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
		wait := checkInterval
		if index > 0 && (l.Meta.noHeartbeats || l.Meta.stranded) {
			index, wait = f.pollForChange(ctx, index, len(l.Records) == 0), pollWait
		}
		l, err = f.next(ctx, append(local, Block(index, wait))...)
	}
}

// pollForChange waits for up to checkInterval until the keys change after index, or their node has a problem. Behind a
// proxy that blocks heartbeats, only the responses to its short waits show that the node is alive. At a stranded node,
// they let the search for a better one go on.
//
// It returns the index on which the next read must block. After a change, that is still the old one: the short wait
// may have ended while the node held the change back as part of a backlog, and only a blocking read waits for the rest.
func (f *tracker) pollForChange(ctx context.Context, index uint64, empty bool) uint64 {
	o := read([]ReadOption{Block(index, pollWait)})
	r := f.probeRequest(server{})
	r.only, r.follows, r.query, r.wait = nil, true, r.query.and(o.query), o.wait
	for end := time.Now().Add(checkInterval); time.Now().Before(end); retry.Sleep(ctx, minRetryDelay) {
		a, err := f.c.doRead(ctx, r, new([]string)) // an error has no index, and the next listing reports it
		// The index of an empty prefix is that of the last write to any key.
		unchanged := a.meta.Index == index || (empty && errors.Is(err, command.ErrKeyNotFound))
		if !unchanged && a.meta.Index > index {
			return index
		}
		if !unchanged || f.leavesStale(ctx, a.meta) {
			break
		}
	}
	return 0
}

// next returns the listing that a read with the given options would get.
func (f *listTracker) next(ctx context.Context, opts ...ReadOption) (*Listing, error) {
	if r := f.replica; r != nil {
		// A read of one name waits as a listing does, and gets the same metadata.
		l, err := f.readFresh(ctx, opts, func(opts []ReadOption) ([]command.Record, Meta, error) {
			_, meta, err := f.c.Keys(ctx, f.prefix, "", append(opts, Limit(1))...)
			return nil, meta, err
		})
		if err != nil {
			return nil, err
		}
		if f.catchUp(ctx, l.Meta) {
			f.listed, l.Incremental = l.Meta, true
			l.Records = make([]command.Record, 0, r.records.Len())
			r.records.Scan(func(_ string, record *command.Record) bool {
				own := *record
				own.Value = bytes.Clone(own.Value)
				l.Records = append(l.Records, own)
				return true
			})
			return l, nil
		}
		f.replica, opts = nil, append(slices.Clip(opts), withoutBlocking)
	}

	l, err := f.readFresh(ctx, opts, func(opts []ReadOption) ([]command.Record, Meta, error) { return f.c.List(ctx, f.prefix, opts...) })
	switch {
	case err != nil || f.selects:
		return l, err
	case !l.Meta.statesHistory: // the replica would miss a replaced history
		return nil, tooOldError(l.Meta, "the node does not state its history with a listing")
	}
	r := &prefixReplica{revision: l.Meta.Applied, cluster: l.Meta.cluster, rules: l.Meta.rules, last: l.Meta}
	for _, record := range l.Records {
		storeRecord(&r.records, record)
	}
	f.replica, f.listed = r, l.Meta
	return l, nil
}

// catchUp reports whether it has brought the replica to the state that m describes, with at most one list of changes.
func (f *listTracker) catchUp(ctx context.Context, m Meta) bool {
	r := f.replica
	if !r.continuesWith(m) || m.Applied < r.revision || m.Filtered != f.listed.Filtered {
		return false
	}
	if m.Index == f.listed.Index {
		r.revision, r.last = m.Applied, m
		return true
	}
	b, err := f.changesAfter(ctx, r, Span{To: m.Applied, Limit: max(r.records.Len(), minChangesLimit)})
	if err != nil || b.next != m.Applied+1 { // The listing reports an error that lasts.
		return false
	}
	// Compaction moves the index too. Otherwise a new index among the replica's revisions shows that those were replaced.
	replaced := m.Index <= r.revision && m.Index > b.meta.Oldest
	return !replaced && r.apply(b) == nil
}

// readFresh makes a read of the followed keys. If the response is stale, it repeats the read at a fresher server.
func (f *listTracker) readFresh(ctx context.Context, opts []ReadOption, read func([]ReadOption) ([]command.Record, Meta, error)) (*Listing, error) {
	for {
		sent := time.Now()
		records, meta, err := read(append(slices.Clip(opts), asTracker))
		if err != nil {
			return nil, err
		}
		if f.leavesStale(ctx, meta) {
			opts = append(slices.Clip(opts), withoutBlocking)
			continue
		}
		l := &Listing{Records: records, Meta: meta, FreshAsOf: meta.freshAsOf(sent), tracker: f}
		if !meta.StalenessKnown {
			l.FreshAsOf = meta.FreshAsOf
		}
		return l, nil
	}
}

// IsRejected reports whether err says that the request itself, or its token, is invalid, so that no retry can help.
func IsRejected(err error) bool {
	e, ok := err.(*Error) // errors.As would also match inside an UnreachableError.
	if !ok || e.temporary() {
		return false
	}
	return e.Status == http.StatusBadRequest || e.Status == http.StatusUnauthorized || e.Status == http.StatusForbidden
}

// withoutBlocking is a ReadOption that undoes Block.
func withoutBlocking(o *readOptions) { o.query.Del("index") }

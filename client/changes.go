package client

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Op is the type of a [Change].
type Op string

// The types of change. OpLock means that a session acquired the key's lock, and OpUnlock that the
// lock was released. Either may also have written the value.
const (
	OpPut    Op = "put"
	OpDelete Op = "delete"
	OpLock   Op = "lock"
	OpUnlock Op = "unlock"
)

// Change describes one modification of one key.
type Change struct {
	// Index is the revision of the change. A transaction or a recursive delete changes many keys in
	// one revision.
	Index uint64
	// Op is the type of the change. History returns only OpPut and OpDelete.
	Op Op
	// Record is the state of the key after the change. For a delete, only Key and ModifyRevision
	// are set.
	Record command.Record
	// Prev is the state of the key before the change. It is nil if the key did not exist, if the
	// change belongs to the oldest retained revision, and in the results of History.
	Prev *command.Record
	// Time is the leader's wall-clock time when the change was proposed, or zero if that is no
	// longer known. Use it for display, and use Index for ordering.
	Time time.Time
	// Author describes the client that made the change. It is nil if the write had neither an ACL
	// token nor a reason.
	Author *command.Author
}

// Expired reports whether the change is the delete of a key whose TTL has run out.
func (c Change) Expired() bool { return c.Author != nil && c.Author.Expired }

// Span selects the changes whose revision is between From and To, inclusive. Limit is the maximum
// number of changes. A field that is zero sets no bound. The changes of one revision are never
// split, so a result can exceed Limit.
type Span struct {
	From, To uint64
	Limit    int
}

// maxChangesPerResponse is the largest number of changes that a server returns for one request.
const maxChangesPerResponse = 10_000

// History returns the retained changes of key that lie within span, newest first. Meta.Oldest is
// the oldest retained revision. The last change in the result may be older than that, in which case
// it gives the key's state at that revision.
//
// History returns [ErrKeyNotFound] if the key did not exist at any retained revision.
func (c *Client) History(ctx context.Context, key string, span Span, opts ...ReadOption) ([]Change, Meta, error) {
	if strings.HasPrefix(key, "/") {
		return nil, Meta{}, leadingSlashError("key", key)
	}
	var all []Change
	for {
		changes, a, err := c.changes(ctx, "/v1/history/"+key, span, read(opts))
		if err != nil {
			return nil, a.meta, err
		}
		all = append(all, changes...)
		if a.next == 0 || span.consume(len(changes)) {
			return all, a.meta, nil
		}
		span.To = a.next
	}
}

// Changes calls fn, in revision order, for each change to a key that starts with prefix. It begins
// at span.From, which must be at least 1, and returns when it reaches the end of span or the
// responding node's current revision. Use the [Wait] option to wait for the first change, or
// [Client.Watch] to follow changes indefinitely.
//
// next is the span.From with which a later call should continue. If fn returns an error, Changes
// returns that error unchanged, and next is the revision of the failed change, so that the later
// call delivers that whole revision again.
//
// If span.From has been compacted, Changes returns an [*Error] that matches [ErrCompacted]
// and whose Oldest field is the oldest retained revision.
func (c *Client) Changes(ctx context.Context, prefix string, span Span, fn func(Change) error, opts ...ReadOption) (next uint64, meta Meta, err error) {
	if strings.HasPrefix(prefix, "/") {
		return span.From, Meta{}, leadingSlashError("prefix", prefix)
	}
	o := read(opts)
	for {
		changes, a, err := c.changes(ctx, "/v1/changes/"+prefix, span, o)
		if err != nil {
			return span.From, a.meta, err
		}
		for _, ch := range changes {
			if err := fn(ch); err != nil {
				return ch.Index, a.meta, err
			}
		}
		caughtUp := a.next > a.meta.Applied || a.next <= span.From
		span.From = max(span.From, a.next)
		if caughtUp || span.consume(len(changes)) || (span.To > 0 && span.From > span.To) {
			return span.From, a.meta, nil
		}
		// Only the first request should block. The node already has the remaining changes.
		o.query.Del("wait")
	}
}

// consume subtracts n from the limit and reports whether the limit is used up. It returns false if
// the span has no limit.
func (s *Span) consume(n int) bool {
	if s.Limit <= 0 {
		return false
	}
	s.Limit = max(s.Limit-n, 0)
	return s.Limit == 0
}

// changes fetches one page of changes.
func (c *Client) changes(ctx context.Context, path string, span Span, o readOptions) ([]Change, responseInfo, error) {
	limit := maxChangesPerResponse
	if span.Limit > 0 {
		limit = min(limit, span.Limit)
	}
	o.query.SetNonZero("from", span.From)
	o.query.SetNonZero("to", span.To)
	o.query.Set("limit", strconv.Itoa(limit))
	var changes changeList
	r := o.request(path)
	r.leading = new(leadingItems)
	a, err := c.doRead(ctx, r, &changes)
	if err == nil && len(r.leading.changes) > 0 {
		changes = append(r.leading.changes, changes...)
	}
	return changes, a, err
}

package client

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// errReload means that a node's changes cannot be applied to a replica, so the prefix must be listed again.
var errReload = errors.New("the cluster's history or the token's permissions have changed")

// prefixReplica holds the keys under a prefix at one revision. It begins as a listing, and then takes lists of changes.
// [Cache] and [Client.Follow] both keep one, so that a change costs them only its own size.
type prefixReplica struct {
	records  recordTree
	revision uint64
	// freshAsOf is a time before which all acknowledged writes are included, or zero if no such time is known.
	freshAsOf time.Time
	cluster   string
	rules     string // Meta.rules of the listing
	log       keyLog
	last      Meta // of the last response that the replica has taken; zero after the listing of a stream
}

// changeBatch is one list of changes.
type changeBatch struct {
	responseInfo
	changes []Change
	sent    time.Time // when it was requested
}

// changesAfter fetches the changes that follow the revision of r from a node's replica. It ignores span.From.
func (f *tracker) changesAfter(ctx context.Context, r *prefixReplica, span Span, opts ...ReadOption) (b changeBatch, err error) {
	span.From, b.sent = r.revision+1, time.Now()
	b.changes, b.responseInfo, err = f.c.changes(ctx, "/v1/changes/"+f.prefix, span, read(append(opts, Stale(), asTracker)))
	return b, err
}

// continuesWith reports whether a response is about the same history as r, and was filtered by the same rules.
func (r *prefixReplica) continuesWith(m Meta) bool {
	otherCluster := r.cluster != "" && m.cluster != "" && r.cluster != m.cluster
	// Each node counts the replacements of its history by itself.
	otherHistory := m.Node == r.last.Node && m.history != r.last.history
	return r.rules == m.rules && !otherCluster && !otherHistory
}

// apply advances r by a result of changesAfter. If that does not continue r, it leaves r unchanged and returns errReload.
func (r *prefixReplica) apply(b changeBatch) error {
	if !r.continuesWith(b.meta) {
		return errReload
	}
	for _, ch := range b.changes {
		if ch.Op == OpDelete {
			r.records.Delete(ch.Record.Key)
		} else {
			storeRecord(&r.records, ch.Record)
		}
	}
	r.log.add(b.changes, r.records.Len())
	r.revision, r.last = max(r.revision+1, b.next)-1, b.meta
	// The node's staleness applies to the replica only if that has all that the node had.
	if asOf := b.meta.freshAsOf(b.sent); r.revision >= b.meta.Applied && asOf.After(r.freshAsOf) {
		r.freshAsOf = asOf
	}
	return nil
}

// spoilsReplica reports whether a replica needs a new listing after a failed update. A cluster that was unavailable may
// have been rolled back, and may have reused the replica's revision since. An overloaded cluster is spared the work.
func spoilsReplica(err error) bool {
	apiErr, ok := err.(*Error)
	return !ok || (apiErr.Status != http.StatusTooManyRequests && !errors.Is(err, command.ErrBusy))
}

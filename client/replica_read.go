package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// errReload means that a node's changes cannot be applied to a replica, so the prefix must be listed again.
var errReload = errors.New("the cluster's history or the token's permissions have changed")

// needsReload reports whether err is no failure of the cluster, but calls for a new listing.
func needsReload(err error) bool {
	return errors.Is(err, errReload) || errors.Is(err, command.ErrCompacted)
}

// minChangesLimit is the number of changes that a replica fetches even for a prefix with fewer keys.
const minChangesLimit = 16

// replicaSource says which keys a replica holds.
type replicaSource struct {
	c      *Client
	prefix string
	// selection holds the parameters that select some of the keys. A list of changes cannot do that, so each change calls for a listing.
	selection query
	// whole makes it an error if ACLs may hide a key.
	whole bool
}

// selected is the ReadOption that adds the selection.
func (s replicaSource) selected(o *readOptions) {
	o.query = sortedQuery(string(o.query.and(s.selection)))
}

// firstKey is the ReadOption for the shortest listing that has the Meta of the whole one.
func (s replicaSource) firstKey(o *readOptions) {
	s.selected(o)
	o.query.Set("limit", "1")
}

// list returns a new replica.
func (s replicaSource) list(ctx context.Context, opts ...ReadOption) (*prefixReplica, error) {
	opts = append(slices.Clip(opts), asTracker, s.selected)
	sent := time.Now()
	records, m, err := s.c.List(ctx, s.prefix, opts...)
	switch {
	case err != nil:
		return nil, err
	case !m.statesHistory: // The replica would miss a replaced history.
		return nil, tooOldError(m, "the node does not state its history with a listing")
	case s.whole && m.Restricted():
		return nil, s.forbiddenError(ctx, m)
	}
	r := &prefixReplica{replicaSource: s, revision: m.Applied, log: keyLog{listing: new(byte)}, listed: m, last: m}
	if past := number(read(opts).query.Get("rev")); past > 0 {
		r.revision = past
	} else {
		r.freshAsOf = m.freshAsOf(sent)
	}
	for _, record := range records {
		r.store(record)
	}
	return r, nil
}

func (s replicaSource) forbiddenError(ctx context.Context, m Meta) error {
	who := "the token"
	if secret, err := s.c.Secret(ctx); secret == "" && err == nil {
		who = "a client without a token"
	}
	return &Error{
		Address: m.Address, Status: http.StatusForbidden, Code: command.ErrForbidden.Code, sentinel: command.ErrForbidden,
		Message: fmt.Sprintf("permission denied: %s may not read all keys under %q", who, s.prefix),
		Hint:    "use a token whose rules cover the whole prefix",
	}
}

// changeBatch is one list of changes.
type changeBatch struct {
	responseInfo
	changes []Change
	sent    time.Time // when it was requested
}

// nextChanges fetches the changes that follow r, up to the revision to unless that is 0. It returns errReload if they
// do not continue r, or if a listing is cheaper.
func (r *prefixReplica) nextChanges(ctx context.Context, to uint64, opts ...ReadOption) (b changeBatch, err error) {
	o := read(append(slices.Clip(opts), asTracker))
	o.query.Set("omit", "prev")
	if r.selection.Has("held") {
		o.query.Set("held", "")
	}
	span := Span{From: r.revision + 1, To: to, Limit: max(r.records.Len(), minChangesLimit)}
	b.sent = time.Now()
	b.changes, b.responseInfo, err = r.c.changes(ctx, "/v1/changes/"+r.prefix, span, o)
	if err != nil {
		return b, err
	}
	// A single revision is never worth a listing, because it has arrived already.
	manyMore := len(b.changes) >= span.Limit && b.next <= b.meta.Applied && b.changes[0].Index < b.changes[len(b.changes)-1].Index
	switch {
	case r.whole && b.meta.Restricted():
		return b, r.forbiddenError(ctx, b.meta)
	case !r.continuesWith(b.meta), manyMore, r.selection != "" && len(b.changes) > 0:
		return b, errReload
	}
	return b, nil
}

// refreshed returns a copy of r as a listing with the option, which is AtRevision or Consistent, would give it.
func (r *prefixReplica) refreshed(ctx context.Context, option ReadOption) (*prefixReplica, error) {
	shared := *r // A view may be in use by other goroutines.
	next, mode := shared.clone(), []ReadOption{option}
	to := number(read(mode).query.Get("rev"))
	for unknown := to == 0; unknown || next.revision < to; unknown = false {
		if !unknown {
			mode = []ReadOption{Stale(), MinIndex(to, 0)}
		}
		b, err := next.nextChanges(ctx, to, mode...)
		stalled := err == nil && b.next <= min(next.revision+1, b.meta.Applied)
		if needsReload(err) || errors.Is(err, command.ErrHistoryAway) || stalled {
			return r.list(ctx, option)
		} else if err != nil {
			return nil, err
		}
		next.apply(b)
		next.readExpiry(ctx, expiringKeys(b.changes))
		if unknown {
			to = b.meta.Applied
		}
	}
	if next.listed.Index > to && next.revision > to {
		return r.list(ctx, option)
	}
	next.revision = to
	return next, nil
}

// expiringKeys returns the keys to which the changes give a TTL.
func expiringKeys(changes []Change) (keys []string) {
	for _, ch := range changes {
		if ch.Record.TTL != 0 {
			keys = append(keys, ch.Record.Key)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// maxTxnOps is the largest number of operations in a transaction.
const maxTxnOps = 128

// readExpiry reads the keys again to update their field Expires, which a list of changes lacks. It ignores failures.
// It returns true if the node does not know when keys expire, as an edge does not.
func (r *prefixReplica) readExpiry(ctx context.Context, keys []string) (unavailable bool) {
	for keys := range slices.Chunk(keys, maxTxnOps) {
		var ops []TxnOp
		for _, key := range keys {
			ops = append(ops, TxnOp{Verb: command.VerbGetOrEmpty, Key: key})
		}
		req, _ := txnRequest(ops, writeOptions{query: "stale="}) // Reads can always be encoded.
		req.defaultMode = false
		response, _, err := call[txnResponse](ctx, r.c, req)
		if err != nil {
			return false
		}
		for _, current := range response.result().Records {
			if current.TTL != 0 && current.Expires.IsZero() {
				return true
			}
			if own, ok := r.records.Get(current.Key); ok && own.ModifyRevision == current.ModifyRevision {
				renewed := *own
				renewed.TTL, renewed.Expires = current.TTL, current.Expires
				r.records.Set(own.Key, &renewed)
			}
		}
	}
	return false
}

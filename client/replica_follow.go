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

// errCameBackEmpty means that a cache keeps its keys, because the cluster may have lost them by mistake.
var errCameBackEmpty = errors.New("the cluster was replaced by one that has no keys under the prefix; keeping the last known keys until it has some")

const (
	// maxUnpublished limits the time for which a follower collects a backlog of changes before it shows them.
	maxUnpublished = time.Second
	// pollWait is the longest wait where heartbeats cannot show that a node is alive. It is longer than a node holds back a backlog.
	pollWait = 2 * heartbeat.Interval
	// expiryInterval, times the number of keys with a TTL, is the least time between two reads of their expiry.
	expiryInterval = 10 * time.Millisecond
)

// follower keeps a replica current, for a [Cache] or a call of [Client.Follow]. It waits with blocking requests for lists
// of changes. Unlike a stream, such a response ends at the end of a revision and states the node's staleness.
type follower struct {
	*tracker
	source replicaSource
	opts   []ReadOption // without those of source.selection
	// isCache makes the follower keep its keys if the token is rejected, or if an empty cluster replaces theirs.
	isCache bool

	state   *prefixReplica // nil until the first load is complete
	spoiled bool           // state needs a new listing
	backoff retry.Backoff
	// resume is the earliest time of the next update.
	resume time.Time
	// nextCheck is the time to read again what changes without a revision: the expiry of keys, and an edge's subset.
	nextCheck time.Time
	edge      string // the last node that has lacked the expiry of keys
}

// newFollower returns a follower, which the caller must load and close.
func (c *Client) newFollower(prefix string, opts []ReadOption) *follower {
	o := read(opts)
	f := &follower{tracker: c.newTracker(prefix, o.query), source: replicaSource{c: c, prefix: prefix}}
	for _, name := range []string{"held", "limit", "after", "before", "reverse"} {
		if o.query.Has(name) {
			f.source.selection.Set(name, o.query.Get(name))
			o.query.Del(name)
		}
	}
	f.opts, f.backoff = []ReadOption{func(to *readOptions) { *to = o }}, retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	return f
}

// checkFollowable rejects the options that fix a read to one revision.
func checkFollowable(opts []ReadOption) error {
	if q := read(opts).query; q.Has("rev") || q.Has("index") {
		return errors.New("the options AtRevision and Block cannot be used to follow keys")
	}
	return nil
}

// local returns the options for all reads but the first, which use the node's replica unless the caller has chosen a mode.
func (f *follower) local() []ReadOption {
	if isDefaultMode(read(f.opts).query) {
		return append(slices.Clip(f.opts), Stale())
	}
	return slices.Clip(f.opts)
}

// update makes one attempt to bring the replica up to date, and waits for up to the given time if it already is. It
// paces the attempts itself, so the caller may repeat it at once.
func (f *follower) update(ctx context.Context, wait time.Duration) error {
	retry.Sleep(ctx, time.Until(f.resume))
	began, before := time.Now(), f.state
	revision := before.revision
	err := errReload
	if !f.spoiled {
		err = f.advance(ctx, wait)
	}
	if needsReload(err) {
		err = f.load(ctx)
	}
	f.spoiled = err != nil && (f.spoiled || spoilsReplica(err))
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case IsRejected(err) && !f.isCache: // The caller gives up.
		return err
	case err != nil:
		f.failed(err)
		f.resume = time.Now().Add(f.backoff.Next())
		return err
	case f.state != before || f.state.revision == revision: // A node that is stopping responds at once.
		f.resume = began.Add(min(minRetryDelay, wait))
	}
	f.backoff.Reset()
	f.succeeded(f.state.last)
	return nil
}

// spoilsReplica reports whether a replica needs a new listing after a failed update. A cluster that was unavailable may
// have been rolled back, and may have reused the replica's revision since. An overloaded cluster is spared the work.
func spoilsReplica(err error) bool {
	apiErr, ok := err.(*Error)
	return !ok || (apiErr.Status != http.StatusTooManyRequests && !errors.Is(err, command.ErrBusy))
}

// advance applies the next changes. A backlog may take several lists, and the states between them may have been
// rolled back since, so it collects them all.
func (f *follower) advance(ctx context.Context, wait time.Duration) error {
	r := f.state
	if r.last.noHeartbeats || r.last.stranded { // At a stranded node, short waits let the search for a better one go on.
		wait = min(wait, pollWait)
	}
	var backlog uint64
	for end := (time.Time{}); backlog == 0 || (r.revision < backlog && time.Now().Before(end)); {
		b, err := r.nextChanges(ctx, 0, append(f.local(), Wait(max(wait, time.Millisecond)))...)
		if err != nil {
			return err
		}
		if f.leavesStale(ctx, b.meta) {
			wait = 0
			continue
		}
		r.apply(b)
		f.readExpiry(ctx, expiringKeys(b.changes))
		if len(b.changes) == 0 && backlog == 0 {
			break
		}
		if backlog == 0 {
			backlog, end = max(r.revision, b.meta.Applied), time.Now().Add(maxUnpublished)
		}
		wait = minRetryDelay // The rest of the backlog may not concern the prefix.
	}
	return f.checkIfDue(ctx)
}

func (f *follower) checkIfDue(ctx context.Context) error {
	switch {
	case time.Now().Before(f.nextCheck):
		return nil
	case f.state.selection != "":
		return errReload
	}
	var keys []string
	f.state.records.Scan(func(key string, r *command.Record) bool {
		if r.TTL != 0 {
			keys = append(keys, key)
		}
		return true
	})
	f.readExpiry(ctx, keys)
	f.nextCheck = time.Now().Add(max(checkInterval, time.Duration(len(keys))*expiryInterval))
	return nil
}

func (f *follower) readExpiry(ctx context.Context, keys []string) {
	if node := f.state.last.Node; node != f.edge && f.state.readExpiry(ctx, keys) {
		f.edge = node
	}
}

// load replaces the replica with a new listing.
func (f *follower) load(ctx context.Context) error {
	old, opts := f.state, f.opts
	if old != nil {
		opts = f.local()
		// Only the leader can tell a node that lags from a cluster that was rolled back.
		_, m, err := f.c.Keys(ctx, f.prefix, "", append(opts, f.source.firstKey, asTracker)...)
		if err != nil {
			return err
		}
		if old.isAheadOf(m) {
			opts = []ReadOption{Consistent()}
		}
	} else if f.isCache && !f.findsLeaderInTime(ctx) {
		opts = f.local()
	}
	next, err := f.listFresh(ctx, opts)
	if needsReplica(read(opts).query, err) {
		next, err = f.listFresh(ctx, f.local())
	}
	switch {
	case err != nil:
		return err
	case old == nil:
	case old.isOtherCluster(next.listed):
		if f.isCache && old.records.Len() > 0 && next.records.Len() == 0 {
			return errCameBackEmpty
		}
	case old.revision > next.revision && !read(opts).query.Has("consistent"):
		return command.ErrRevisionNotReached.With("%s is behind the keys that this client has", next.listed.Address)
	case old.revision <= next.revision && old.freshAsOf.After(next.freshAsOf):
		next.freshAsOf = old.freshAsOf
	}
	f.state, f.nextCheck = next, time.Now().Add(checkInterval)
	return nil
}

// findsLeaderInTime reports false if no node can serve a default read well before the deadline of ctx. A voter holds
// such a read while it has no leader, so each node gets only half of the remaining time.
func (f *follower) findsLeaderInTime(ctx context.Context) bool {
	deadline, bounded := ctx.Deadline()
	if !bounded || !isDefaultMode(read(f.opts).query) {
		return true
	}
	for range *f.c.servers.Load() {
		share, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
		_, _, err := f.c.Keys(share, f.prefix, "", f.source.firstKey, asTracker)
		cancel()
		if err != context.DeadlineExceeded {
			return !needsReplica("", err)
		}
	}
	return false
}

// isAheadOf reports whether a response comes from an earlier revision of r's cluster.
func (r *prefixReplica) isAheadOf(m Meta) bool { return !r.isOtherCluster(m) && m.Applied < r.revision }

// listFresh lists the keys. If the response is stale, it lists them again at a fresher server.
func (f *follower) listFresh(ctx context.Context, opts []ReadOption) (*prefixReplica, error) {
	for {
		r, err := f.source.list(ctx, opts...)
		if err != nil || read(opts).query.Has("rev") || !f.leavesStale(ctx, r.listed) {
			return r, err
		}
	}
}

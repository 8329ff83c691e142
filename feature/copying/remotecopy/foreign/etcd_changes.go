package foreign

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

// A mirror follows etcd through one long-lived watch. Starting a watch in the past is expensive,
// because etcd reads every revision of every key and blocks its writers meanwhile.
//
// A silent watch does not prove that nothing has changed. The position advances only on one of
// these:
//
//   - An event. etcd sends events in order, and never splits a revision.
//   - A progress notification. etcd sends it in order with the events once the watch has caught up.
//     Periodic notifications come only every ten minutes by default, so they are also requested, if
//     the etcd version orders requested notifications correctly.
//   - Range requests that show that the prefix is unchanged (see proveUnchanged), if no
//     notification arrives.

const (
	// etcdProgressWait is how long Changes waits for the watch to reach etcd's current revision.
	etcdProgressWait = time.Second
	// etcdProgressRetry is the interval between progress requests. etcd drops those that arrive while a watch catches up.
	etcdProgressRetry = 200 * time.Millisecond
	// etcdProofPause sets the pause between two calls of proveUnchanged, as a multiple of the time
	// that the last call took. This limits the share of etcd's time that those calls use for a
	// large prefix.
	etcdProofPause = 20
	// etcdWatchTimeout is how long a watch that is behind may stay silent before it is replaced.
	etcdWatchTimeout = time.Minute
)

// Changes implements remotecopy.Store. A CountOnly query reads from the watch that regular queries
// have opened, and does not advance it.
func (e *etcd) Changes(ctx context.Context, q remotecopy.ChangeQuery) (remotecopy.Changes, error) {
	unknown, asked := remotecopy.Changes{Reached: q.After, Unconfirmed: true}, time.Now()
	h, err := e.header(ctx, 0)
	if err != nil {
		return unknown, err
	}
	if h.Revision < q.After.Revision {
		e.Close()
		return unknown, command.ErrCompacted.With("etcd has gone back from revision %d to %d", q.After.Revision, h.Revision)
	}
	w := e.watchFor(&q)
	if w == nil {
		return unknown, nil
	}
	if err := e.catchUp(ctx, w, &q, confirmation{h.Revision, asked}); err != nil {
		return unknown, err
	}
	w.wait(ctx, q.Wait-time.Since(asked), func() bool { return w.hasChangesAfter(q.After) })

	changes, err := w.read(&q, h.Revision)
	changes.Interruptions = e.link.Interruptions()
	if err != nil && !q.CountOnly {
		e.Close()
		if errors.Is(err, errWatchEnded) {
			return unknown, nil // the next call opens a new watch
		}
	}
	if err == nil {
		err = ctx.Err()
	}
	return changes, err
}

// watchFor returns a watch that has all changes after the query's position. It opens a watch if
// needed, and discards the buffered changes up to that position. A CountOnly query instead gets the
// existing watch as it is, or nil if there is none. That watch may lack some changes, but only
// changes that regular queries have already delivered.
func (e *etcd) watchFor(q *remotecopy.ChangeQuery) *etcdWatch {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case q.CountOnly:
	case e.watch != nil && e.watch.covers(q.After.Position):
		e.watch.discardThrough(q.After.Position)
	default:
		e.watch.close()
		e.watch = e.openWatch(q.After.Position)
	}
	return e.watch
}

// Close implements Store. It closes the watch; a later call of Changes opens a new one.
func (e *etcd) Close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.watch.close()
	e.watch = nil
}

// catchUp tries to advance the watch to head, etcd's current revision. It returns early if the query has changes to deliver.
func (e *etcd) catchUp(ctx context.Context, w *etcdWatch, q *remotecopy.ChangeQuery, head confirmation) error {
	w.observeHead(head)
	done := func() bool { return w.through >= head.revision || (!q.CountOnly && w.hasChangesAfter(q.After)) }
	if w.wait(ctx, 0, done) {
		return nil
	}
	for range etcdProgressWait / etcdProgressRetry {
		w.requestProgress()
		if w.wait(ctx, etcdProgressRetry, done) {
			return nil
		}
	}
	if from, ok := w.beginProof(); ok {
		began := time.Now()
		unchanged, err := e.proveUnchanged(ctx, from, head.revision)
		w.endProof(head, from, unchanged, etcdProofPause*time.Since(began))
		if err != nil || unchanged {
			return err
		}
	}
	if silence := w.silence(); silence >= etcdWatchTimeout {
		w.fail(e.link.Failed(fmt.Errorf("the watch is behind etcd's revision %d, and has sent nothing for %v", head.revision, silence.Round(time.Second))))
	}
	return nil
}

// proveUnchanged reports whether the prefix has the same contents at two revisions. It makes two
// checks. First, no key at the later revision may have been modified after the earlier revision,
// which rules out new and changed keys. Second, the number of keys must be the same at both
// revisions, which rules out deleted keys.
//
// The checks cannot detect a key that was both created and deleted between the two revisions. The
// caller has already given the watch etcdProgressWait to deliver such changes.
func (e *etcd) proveUnchanged(ctx context.Context, from, to uint64) (bool, error) {
	before, err := e.readRange(ctx, e.withRange(e.names.Prefix, object{"revision": from, "count_only": true}))
	var after etcdRange
	if err == nil {
		after, err = e.readRange(ctx, e.withRange(e.names.Prefix, object{"revision": to, "min_mod_revision": from + 1, "keys_only": true, "limit": 1}))
	}
	if errors.Is(err, command.ErrCompacted) { // not an error: the watch reports the compaction if it is affected
		return false, nil
	}
	return err == nil && len(after.KVs) == 0 && !after.More && after.Count == before.Count, err
}

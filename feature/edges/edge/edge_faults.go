package edge

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// checkPeriod is how often an edge checks its replica and its disk.
const checkPeriod = 2 * time.Second

// checkReplica lets the replica recover from local faults until ctx is done. It needs no upstream,
// so it also runs while the edge is cut off or paused.
func (e *Edge) checkReplica(ctx context.Context) {
	for failed := false; retry.Sleep(ctx, checkPeriod); {
		e.cfg.Replica.Check()
		err := e.cfg.Replica.DiskError()
		if e.status.noteDisk(err) {
			e.rerouted.Notify()
		}
		// Without an upstream, no update arrives whose write could show that the disk has recovered.
		if failed = failed || err != nil; failed && err == nil && e.upstream.Load() == nil {
			failed = false
			e.status.noteWrite(nil)
			e.rerouted.Notify()
		}
	}
}

// endUselessPause ends a stored pause if the edge has lost the data that the pause was to preserve,
// or the tokens that it needs to authorize Resume.
func (e *Edge) endUselessPause() {
	state := e.cfg.Replica.State()
	if !e.Paused() || (!e.cfg.Replica.LastFresh().IsZero() && !state.HasLostEntries()) {
		return
	}
	e.log.Warn("resuming replication, because this edge has lost its replica or its tokens while it was paused")
	if err := e.setPaused(false); err != nil {
		e.log.Warn("cannot store that replication is resumed; it will be paused again after a restart", "error", err)
		e.paused.Store(false)
	}
}

// whyNotReady returns the reason why the edge cannot serve default reads, or "". An edge that has
// lost some of its keys is ready, because it serves the others.
func (e *Edge) whyNotReady() string {
	switch replica := e.cfg.Replica; {
	case replica.LastFresh().IsZero(), replica.Corruptions() != nil && len(replica.State().Served()) == 0:
		return cmp.Or(e.degraded(), "this edge is fetching its keys")
	case !e.cfg.AskLeader:
		return ""
	case !e.KnowsLeader():
		return cmp.Or(e.whyNotCurrent(), "no known leader")
	}
	if u := e.upstream.Load(); u == nil || !u.placed.Load() {
		return cmp.Or(e.degraded(), "this edge is fetching its keys")
	}
	return e.whyNotCurrent()
}

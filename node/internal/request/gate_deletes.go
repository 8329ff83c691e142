package request

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// A delete takes disk space before it frees any, because its record stays until history is
// compacted, and compaction needs a commit of its own. If deletes used up the disk reserve, nothing
// could be committed any more. So the leader accounts for the space that deletes take, and with
// less than half of the reserve free, it admits them in small rounds. A new round begins when the
// space of the previous one has been reclaimed. Destroying a session counts as a delete, because it
// deletes or rewrites every key that the session holds.

// One round of deletes may take 1/deleteRoundShare of the reserve.
const deleteRoundShare = 16

var errDeletesAhead = command.ErrDiskFull.With("the space of earlier deletes is still being reclaimed; retry in a few seconds")

// resultBytes is the approximate disk space for the stored result of a write with an idempotency
// key. Dropping history does not free it.
const resultBytes = 1 << 10

var errNoRoomForResults = command.ErrDiskFull.With("there is no space to store more results; retry the delete without an idempotency key")

// DeleteBudget accounts for the disk space that deletes take.
type DeleteBudget struct {
	mu        sync.Mutex
	unapplied uint64    // bytes of deletes that are admitted and not applied yet
	round     uint64    // bytes of deletes that the current round has admitted
	results   uint64    // bytes of results that were admitted below half of the reserve
	exhausted bool      // a delete is waiting for the next round
	logged    time.Time // when a rejected session expiry was last logged
}

// take reports whether there is space for a delete that needs the given number of bytes. If so, it
// reserves the space, and the caller must later call the done method. The first delete of a round
// is admitted whatever its size; checkRoomToDelete rejects deletes that are too large.
func (b *DeleteBudget) take(need, free, reserve uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.unapplied+need+reserve/2 <= free:
	case b.round == 0 && b.unapplied == 0, b.round+b.unapplied+need <= reserve/deleteRoundShare:
		b.round += need
	default:
		b.exhausted = true
		return false
	}
	b.unapplied += need
	return true
}

// takeResult reports whether there is space to store the result of a delete with an idempotency
// key, and accounts for it if so.
func (b *DeleteBudget) takeResult(free, reserve uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case free >= reserve:
		b.results = 0
	case free >= reserve/2:
	case b.results >= reserve/deleteRoundShare:
		return false
	default:
		b.results += resultBytes
	}
	return true
}

// done records that an admitted delete was applied or has failed.
func (b *DeleteBudget) done(need uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unapplied -= need
}

// NextRound starts a new round. It is called when no more space can be reclaimed from the previous
// one.
func (b *DeleteBudget) NextRound() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.round, b.exhausted = 0, false
}

// IsExhausted reports whether a delete has had to wait for the next round.
func (b *DeleteBudget) IsExhausted() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.exhausted
}

// shouldLogRejection limits the log message for a rejected session expiry to one per minute. The
// expiry is retried until there is space for it.
func (b *DeleteBudget) shouldLogRejection(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.logged) < time.Minute {
		return false
	}
	b.logged = now
	return true
}

// SubmitWithRoom commits a write with which the leader itself expires keys or a session.
func (wg *WriteGate) SubmitWithRoom(ctx context.Context, w groupcommit.Write) error {
	a := admission{WriteGate: wg, ctx: ctx, w: w}
	return a.run(stageCommit, []func() error{a.reserveRoom, a.commit})
}

// reserveRoom waits until the disks have room to record the deletes of the write.
func (a *admission) reserveRoom() error {
	w := &a.w
	if !w.Deletes && w.Ends == "" {
		return nil
	}
	d := a.disk.Disk()
	if d.Reserve == 0 || (w.Adds && d.State == command.DiskFull) || core.HasResultOf(a.state, w.Once) {
		return nil // it takes no space, or is rejected anyway
	}
	if w.Once != "" && a.treeKeys == 0 && !a.Deletes.takeResult(a.disk.UsableFree(), d.Reserve) {
		return errNoRoomForResults
	}

	// A deleted key is stored three times: in the log, in history and in a tombstone.
	need := 3*uint64(len(w.Encoded)) + w.Space
	if a.treeKeys > 0 {
		trees, err := a.state.SpaceToDelete(deletedPrefixes(w.Trees))
		if err != nil {
			return err
		}
		need += trees
	}
	var tooLarge string // advice for a write that is large enough to fill the disks by itself
	if a.treeKeys >= largeTree {
		tooLarge = "delete smaller prefixes"
	}
	if w.Ends != "" {
		bytes, err := a.state.SpaceToEndSession(w.Ends)
		if err != nil {
			return err
		}
		need += bytes
		if bytes > d.Reserve/deleteRoundShare {
			tooLarge = "first delete some of the keys that the session holds"
		}
	}

	if err := a.checkRoomToDelete(need, tooLarge); err != nil {
		return err // fail before using up a round that smaller deletes could use
	}
	for !a.Deletes.take(need, a.disk.UsableFree(), d.Reserve) {
		if a.cluster.Tenure() == nil {
			return command.ErrNotLeader
		}
		if w.HasExpired() || core.AwaitRetry(a.ctx) != nil {
			return errDeletesAhead
		}
	}
	a.room = need
	return a.checkRoomToDelete(need, tooLarge)
}

// deletedPrefixes returns the prefixes under which a command deletes all keys.
func deletedPrefixes(c command.Command) (prefixes []string) {
	for op := range command.Ops(c) {
		if op.Verb == command.VerbDeleteTree {
			prefixes = append(prefixes, op.Key)
		}
	}
	return prefixes
}

// checkRoomToDelete returns command.ErrDiskFull if recording a delete that needs the given number
// of bytes would fill the disks completely. The advice argument tells the user how to make the
// delete smaller. Empty advice means that the delete is too small to need the check.
func (wg *WriteGate) checkRoomToDelete(need uint64, advice string) error {
	if advice == "" {
		return nil
	}
	need -= min(need, wg.state.ReusableBytes())
	d := wg.disk.Disk()
	free := wg.disk.QuorumFree(d)
	if room := free - min(free, d.Reserve/8); need > room {
		return command.ErrDiskFull.With("recording a change to this many keys takes about %d MiB, and %d MiB are available; %s",
			need>>20+1, room>>20, advice)
	}
	return nil
}

// ExpireSession destroys a session whose TTL has run out, if this node still leads in term.
func (wg *WriteGate) ExpireSession(term uint64, id string) error {
	c := &command.SessionDestroy{ID: id, Expired: true}
	w := groupcommit.Write{Term: term, Ends: id, Encoded: command.Append(nil, c)}
	err := wg.SubmitWithRoom(wg.Ctx, w)
	if errors.Is(err, command.ErrDiskFull) && wg.Deletes.shouldLogRejection(time.Now()) {
		wg.Log.Error("an expired session keeps its locks until there is enough disk space to delete it", "session", id, "error", err)
	}
	return err
}

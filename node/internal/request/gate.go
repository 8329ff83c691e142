package request

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// The cost of most writes is proportional to their size. But a write of a few bytes that deletes or
// reads a whole prefix costs as much as the keys under that prefix. The leader estimates this cost
// before it admits such a write to the log. It admits the large ones one at a time, with pauses
// between them. However many are sent, their responses then cannot exhaust memory, and they cannot
// starve other writes.
const (
	// A write that deletes at least largeTree keys must wait for its turn. One that deletes at
	// least hugeTree keys fills the store's buffer, so it also waits until earlier writes have been
	// flushed.
	largeTree, hugeTree = 1024, 100_000
	// largeResponse is the estimated response size, in bytes, at which a write must wait for its
	// turn.
	largeResponse = 1 << 20
)

var errNoTurn = command.ErrBusy.With("large deletes and transactions run one at a time; this one timed out waiting, and nothing was written")

// WriteGate runs on the leader, and admits writes to the log only if the cluster has room for them.
type WriteGate struct {
	*core.Env
	state   core.SpaceState
	group   *groupcommit.Group
	cluster *core.ClusterView
	guard   *storage.StateGuard
	disk    interface {
		Disk() command.Disk
		CheckWrite(w groupcommit.Write) error
		QuorumFree(d command.Disk) uint64
		UsableFree() uint64
	}
	journals  *storage.JournalTracker
	witnesses *WitnessGate

	Steps   Steps
	Deletes DeleteBudget
	heavy   *fair.Semaphore // of size 1, held by the large write whose turn it is

	restricting chan struct{} // semaphore of size 1; see submitInTurn
	restoring   atomic.Bool   // see submitRestore

	// schemaVersion increases whenever this leader may have changed a schema, and is even during a change; see SchemaGate.
	schemaVersion atomic.Uint64
}

// submitUnlessPaused commits a client's write. It waits while a restore is being committed, and enforces a pause of locks.
func (wg *WriteGate) submitUnlessPaused(ctx context.Context, w groupcommit.Write) (command.Result, error) {
	wg.revokeIfForeign(&w)
	for {
		if !wg.restoring.Load() || !mayChangeLocks(w) {
			if res, refused, err := wg.enforceLockPause(ctx, w); refused || err != nil {
				return res, err
			}
			if err := wg.prepareRelease(w.Command); err != nil {
				return command.Result{}, err
			}
			if res, err := wg.submitEvenIfFull(ctx, w); err != errRestoring {
				return res, err
			}
		}
		if !w.Expires.IsZero() && time.Now().After(w.Expires) || core.AwaitRetry(ctx) != nil {
			return command.Result{}, errRestoring
		}
	}
}

// submitByCost commits a write through group.Submit, after waiting for its turn if the write is large. In
// addition to the errors of Submit, it returns command.ErrAnswerTooLarge, command.ErrBusy or
// command.ErrDiskFull, after which nothing was written.
func (wg *WriteGate) submitByCost(ctx context.Context, w groupcommit.Write) (command.Result, error) {
	if w.Restricts || w.Restore != "" {
		return wg.submitInTurn(ctx, w)
	}
	if w.Trees == nil {
		return wg.SubmitWithRoom(ctx, w, 0)
	}
	deletes, answer, err := wg.cost(w.Trees)
	switch {
	case err != nil:
		return command.Result{}, err
	case answer > command.MaxAnswer && !core.HasResultOf(wg.state, w.Once):
		return command.Result{}, command.ErrAnswerTooLarge
	case deletes < largeTree && answer < largeResponse:
		return wg.SubmitWithRoom(ctx, w, deletes)
	}
	turn := ctx
	if !w.Expires.IsZero() {
		var cancel context.CancelFunc
		turn, cancel = context.WithDeadline(ctx, w.Expires)
		defer cancel()
	}
	user := fair.UserOf(w.Author)
	if wg.heavy.Acquire(turn, user, 1) != nil {
		return command.Result{}, errNoTurn
	}
	began := time.Now()
	defer func() { // give other writes as much time as this one has taken
		time.AfterFunc(time.Since(began), func() { wg.heavy.Release(user, 1) })
	}()
	// On a disk that is low on space, the free space must reflect earlier deletes.
	if (deletes >= hugeTree || deletes >= largeTree && storage.IsLow(wg.disk.Disk())) && wg.state.Flush(turn) != nil {
		return command.Result{}, errNoTurn
	}
	return wg.SubmitWithRoom(ctx, w, deletes)
}

// cost estimates, from the current state, how many keys a command deletes and how large its
// response is.
func (wg *WriteGate) cost(c command.Command) (deletes uint64, answer int64, err error) {
	view, err := wg.state.View()
	if err != nil {
		return 0, 0, err
	}
	defer view.Close()
	for op := range command.Ops(c) {
		if op.Verb == command.VerbDeleteTree && deletes < hugeTree {
			keys, _, err := view.TreeSize(op.Key)
			if err != nil {
				return 0, 0, err
			}
			deletes += keys
		}
	}
	if txn, ok := c.(*command.Txn); ok { // only a transaction returns records
		answer, err = txn.Cost(view)
	}
	return deletes, answer, err
}

// AdmitWrite returns an error if this leader must not propose w now: because another site has
// become the home site, its state has diverged, its disk hangs or is full, or the data has reached
// Config.MaxData.
//
// The leader's MaxData applies to all writes, whichever node received them. It is checked before
// the write enters the log, because nodes with different limits must not apply one entry
// differently. At the limit, a put is rejected even if it would replace a larger value; see submitEvenIfFull.
func (wg *WriteGate) AdmitWrite(w groupcommit.Write) error {
	if err := wg.Facts.FencedOff(); err != nil {
		return err
	}
	if wg.Facts.Diverged() != 0 {
		return command.ErrNotLeader.With("%v", wg.guard.StateError())
	}
	if wg.restoring.Load() && mayChangeLocks(w) {
		return errRestoring
	}
	if w.SchemaVersion != 0 && w.SchemaVersion != wg.schemaVersion.Load() {
		return errSchemasChanging
	}
	if w.Grows && wg.state.Revision() == 0 { // undo needs a revision before the first key
		return command.ErrNotLeader.With("the new cluster has not recorded itself yet")
	}
	if err := checkLevel(wg.state, w.Level); err != nil {
		return err
	}
	if err := wg.disk.CheckWrite(w); err != nil {
		return err
	}
	if wg.Cfg.MaxData == 0 || !w.Grows {
		return nil
	}
	if size := wg.state.DataBytes(); size >= wg.Cfg.MaxData && !core.HasResultOf(wg.state, w.Once) {
		return command.ErrDataFull.With("%d of %d bytes", size, wg.Cfg.MaxData)
	}
	return nil
}

// checkLevel returns command.ErrCommandLevel unless all members support a write's level, which may be 0.
// While the members are unknown, it returns command.ErrNotLeader, so that the write is tried again.
func checkLevel(state core.StateReader, level uint32) error {
	if level == 0 {
		return nil
	}
	switch supported := state.Level(); {
	case supported == 0:
		return command.ErrNotLeader.With("the new cluster has not recorded its members yet")
	case supported < level:
		return command.ErrCommandLevel.With("this write requires protocol version %d, but a member supports only version %d", level, supported)
	}
	return nil
}

// SubmitOwn commits a command that the leader itself issues. It is admitted even if the disk is
// full.
func (wg *WriteGate) SubmitOwn(c command.Command) error {
	_, err := wg.commitOwn(c)
	return err
}

// commitOwn is like SubmitOwn, but also returns the result.
func (wg *WriteGate) commitOwn(c command.Command) (command.Result, error) {
	ctx, cancel := context.WithTimeout(wg.Ctx, wg.Cfg.Wait)
	defer cancel()
	return wg.group.Submit(ctx, groupcommit.Write{Command: c, Encoded: command.Append(nil, c)})
}

// SetSessionDeadlines commits a command.SetSessionDeadlines, if this node still leads in term. A full
// disk blocks new deadlines, but not the deletes that renewals need.
func (wg *WriteGate) SetSessionDeadlines(ctx context.Context, term uint64, deadlines ...command.SessionDeadline) error {
	_, err := wg.group.Submit(ctx, groupcommit.Write{
		Term: term, Level: command.LevelFleets, Adds: len(deadlines) > 0 && deadlines[0].At != 0,
		Encoded: command.Append(nil, &command.SetSessionDeadlines{Deadlines: deadlines}),
	})
	return err
}

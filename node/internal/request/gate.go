package request

import (
	"context"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// WriteGate runs on the leader, and admits writes to the log. Its method submit lists the steps.
type WriteGate struct {
	*core.Env
	state   core.SpaceState
	fsm     core.FSM
	group   *groupcommit.Group
	cluster *core.ClusterView
	guard   *storage.StateGuard
	disk    interface {
		Disk() nodestatus.Disk
		CheckWrite(w groupcommit.Write) error
		QuorumFree(d nodestatus.Disk) uint64
		UsableFree() uint64
	}
	journals  *storage.JournalTracker
	witnesses *WitnessGate
	tracer    *WriteTracer

	Steps   Steps
	Deletes DeleteBudget
	heavy   *fair.Semaphore // of size 1, held by the large write whose turn it is

	restricting chan struct{} // semaphore of size 1; see awaitRestrictionsTurn
	restoring   atomic.Bool   // see submitRestore

	// schemaVersion increases whenever this leader may have changed a schema, and is even during a change; see awaitSchemas.
	schemaVersion atomic.Uint64
}

// AdmitWrite returns an error if this leader must not propose w now: because another site has
// become the home site, its state has diverged, its disk hangs or is full, or the data has reached
// Config.MaxData.
//
// The leader's MaxData applies to all writes, whichever node received them. It is checked before
// the write enters the log, because nodes with different limits must not apply one entry
// differently. At the limit, a put is rejected even if it would replace a larger value; see exemptIfFull.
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
	if w.Protocol > command.MinProtocol && w.Protocol > wg.state.Protocol() {
		return command.ErrCommandLevel.With("this write requires protocol version %d, which a member does not support", w.Protocol)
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
		Term: term, Adds: len(deadlines) > 0 && deadlines[0].At != 0,
		Encoded: command.Append(nil, &command.SetSessionDeadlines{Deadlines: deadlines}),
	})
	return err
}

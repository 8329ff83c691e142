package service

import (
	"math"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// These constants set how often the leader moves the compaction point. Steps must be large enough
// to be worth a log entry, and small enough for every node to drop the obsolete records at once.
const (
	// The leader compacts in two cases. The first is when compaction would drop at least
	// 1/compactionParts of the retained revisions. The second is when 1/compactionAgeParts of the
	// retention age has passed since the last compaction.
	compactionParts    = 64
	compactionAgeParts = 16
)

// Compactor runs on the leader, and drops history that is too old or whose space is needed.
type Compactor struct {
	*core.Env
	state    core.CompactionState
	group    *groupcommit.Group
	deletes  *request.DeleteBudget
	cluster  *core.ClusterView
	reports  *core.Reports
	guard    *storage.StateGuard
	gate     *request.WriteGate
	restorer *Restorer
	journals *storage.JournalTracker
	disk     *storage.DiskMonitor
}

// Run advances the compaction point according to Config.History whenever this node is the leader.
// It returns when the node stops.
func (cp *Compactor) Run() {
	moved, logged := cp.Cfg.Clock.Monotonic(), ""
	retry.Every(cp.Ctx, core.CompactionInterval, func() {
		if cp.cluster.Tenure() == nil {
			moved = cp.Cfg.Clock.Monotonic() // not the leader
			return
		}
		due := cp.Cfg.Clock.Monotonic()-moved >= cp.Cfg.History.Age/compactionAgeParts
		did, err := cp.compact(due)
		switch {
		case err == nil:
			logged = ""
		case command.ClassesInterrupted.Has(err):
		case err.Error() != logged:
			logged = err.Error()
			cp.Log.Warn("cannot compact history", "error", err)
		}
		if did {
			moved = cp.Cfg.Clock.Monotonic()
		}
	})
}

// compact proposes the compaction point that Config.History calls for, and reports whether it was
// committed. If the due argument is false, compact skips a step that would drop too few revisions.
func (cp *Compactor) compact(due bool) (did bool, err error) {
	start, err := cp.historyStart()
	if err != nil {
		return false, err
	}
	oldest, newest := cp.state.OldestRevision(), cp.state.Revision()
	if start <= oldest || (!due && (start-oldest)*compactionParts < newest-oldest) {
		return false, nil
	}
	_, err = cp.group.Submit(cp.Ctx, groupcommit.Write{Encoded: command.Append(nil, &command.Compact{Revision: start})})
	return err == nil, err
}

// historyStart returns the compaction point for Config.History. Up to the size limit, it also keeps the
// changes that a working journal has yet to store, as when it catches up over a slow link.
func (cp *Compactor) historyStart() (uint64, error) {
	start, err := cp.state.HistoryStart(cp.Cfg.History)
	if err != nil {
		return 0, err
	}
	needed, err := cp.journals.OldestNeeded(start)
	if err != nil || needed == start {
		return start, err
	}
	limit, err := cp.state.HistoryStart(command.Retention{Changes: math.MaxUint64, Bytes: cp.Cfg.History.Bytes})
	return max(needed, limit), err
}

package node

import (
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/groupcommit"
)

// How often, and from which distance on, a leader moves the compaction point: an
// entry in the log must be worth it, and what becomes superfluous at once is
// dropped in one go on every node.
const (
	compactionInterval = 2 * time.Second
	// A step is due when it forgets one of so many parts of the kept revisions, or
	// when none was made for one of so many parts of the age to be kept.
	compactionParts    = 64
	compactionAgeParts = 16
)

// compactor runs on the leader, and drops history that is too old or whose space is needed.
type compactor struct {
	*env
	state interface {
		CompactionState
		StateReader
	}
	group    *groupcommit.Group
	deletes  *deleteBudget
	cluster  *clusterView
	reports  *reports
	guard    interface{ View() (command.View, error) }
	gate     interface{ submitOwn(c command.Command) error }
	journals interface {
		lateJournals(revision uint64) (late []string, copied bool)
	}
	disk interface {
		Disk() command.Disk
		transferRescues(r Report) bool
		quorumIsFull() bool
	}
}

// run moves the compaction point as Config.History asks for, while this
// node leads.
func (cp *compactor) run() {
	moved, logged := cp.cfg.Clock.Steady(), ""
	retry.Every(cp.ctx, compactionInterval, func() {
		if cp.cluster.tenure() == nil {
			moved = cp.cfg.Clock.Steady() // it does not lead
			return
		}
		due := cp.cfg.Clock.Steady()-moved >= cp.cfg.History.Age/compactionAgeParts
		did, err := cp.compact(due)
		switch {
		case err == nil:
			logged = ""
		case errors.Is(err, command.ErrNotLeader), errors.Is(err, command.ErrOutcomeUnknown), errors.Is(err, command.ErrStopping):
		case err.Error() != logged:
			logged = err.Error()
			cp.log.Warn("history is not compacted", "error", err)
		}
		if did {
			moved = cp.cfg.Clock.Steady()
		}
	})
}

// compact proposes the compaction point that the retention gives, when that
// forgets enough of the kept revisions or, with due, anything at all.
func (cp *compactor) compact(due bool) (did bool, err error) {
	start, err := cp.state.HistoryStart(cp.cfg.History)
	if err != nil {
		return false, err
	}
	oldest, newest := cp.state.OldestRevision(), cp.state.Revision()
	if start <= oldest || !due && (start-oldest)*compactionParts < newest-oldest {
		return false, nil
	}
	_, err = cp.group.Submit(cp.ctx, groupcommit.Write{Encoded: command.Append(nil, &command.Compact{Revision: start})})
	return err == nil, err
}

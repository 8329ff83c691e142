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

// compaction moves the compaction point as Config.History asks for, while this
// node leads.
func (n *Node) compaction() {
	moved, told := n.cfg.Clock.Steady(), ""
	retry.Every(n.ctx, compactionInterval, func() {
		if n.tenure() == nil {
			moved = n.cfg.Clock.Steady() // it does not lead
			return
		}
		due := n.cfg.Clock.Steady()-moved >= n.cfg.History.Age/compactionAgeParts
		did, err := n.compact(due)
		switch {
		case err == nil:
			told = ""
		case errors.Is(err, command.ErrNotLeader), errors.Is(err, command.ErrOutcomeUnknown), errors.Is(err, command.ErrStopping):
		case err.Error() != told:
			told = err.Error()
			n.log.Warn("history is not compacted", "error", err)
		}
		if did {
			moved = n.cfg.Clock.Steady()
		}
	})
}

// compact proposes the compaction point that the retention gives, when that
// forgets enough of the kept revisions or, with due, anything at all.
func (n *Node) compact(due bool) (did bool, err error) {
	start, err := n.parts.State.HistoryStart(n.cfg.History)
	if err != nil {
		return false, err
	}
	oldest, newest := n.parts.State.OldestRevision(), n.parts.State.Revision()
	if start <= oldest || !due && (start-oldest)*compactionParts < newest-oldest {
		return false, nil
	}
	_, err = n.group.Submit(n.ctx, groupcommit.Write{Encoded: command.Append(nil, &command.Compact{Revision: start})})
	return err == nil, err
}

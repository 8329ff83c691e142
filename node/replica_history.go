package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// After a rollback of the voters' disks, a learner may have the only copy of acknowledged writes. Raft
// cannot tell, because the voters use the lost terms and indexes again. After each start of a voter or of
// itself, a learner therefore accepts nothing from the leader until it has compared their histories.
//
// If they differ, the learner's state is still whole. The learner is marked as outdated, and serves
// that state, like a site that is cut off, until it has saved the lost writes and fetched a new copy.

// appendHold is the longest time for which one request of the leader waits for the comparison.
const appendHold = 30 * time.Second

// historyCheck records the circumstances in which checkHistory last succeeded.
type historyCheck struct {
	voterStarts uint64
	leaderRun   string // the leader's incarnation, or "" if it is unknown
}

// historyInDoubt reports whether this node is a learner whose history must be compared with the leader's.
func (vf *verifier) historyInDoubt(leader string) bool {
	if vf.cfg.Self.Role != command.RoleLearner {
		return false
	}
	if c := vf.checked.Load(); c != nil && (c.voterStarts == vf.voterStarts.Load() || c.leaderRun != "" && c.leaderRun == vf.peers.incarnationOf(leader)) {
		return false
	}
	return vf.currentDivergence() == nil && !vf.cluster.isVoter()
}

// BeforeAppend implements [Node.BeforeAppend].
func (vf *verifier) BeforeAppend(leader string) error {
	if !vf.historyInDoubt(leader) {
		return nil
	}
	ctx, cancel := context.WithTimeout(vf.ctx, appendHold)
	defer cancel()
	backoff := retry.Backoff{Min: retryInterval, Max: time.Second}
	for vf.historyInDoubt(leader) {
		check := historyCheck{vf.voterStarts.Load(), vf.peers.incarnationOf(leader)}
		if err := vf.checkHistory(ctx, leader); err == nil {
			vf.checked.Store(&check)
		} else if !backoff.Wait(ctx) {
			return fmt.Errorf("compare the replica with the leader's: %w", err)
		}
	}
	return nil
}

// sharesHistory reports whether this node's state may be taken for the cluster's.
func (vf *verifier) sharesHistory(ctx context.Context) bool {
	leader := vf.cluster.leaderID()
	return !vf.historyInDoubt(leader) || leader != "" && vf.checkHistory(ctx, leader) == nil
}

// checkHistory returns nil if nothing shows that the leader lacks this node's revision. It leaves a
// difference in lineage to the next probe, which asks the voters which node is right.
func (vf *verifier) checkHistory(ctx context.Context, leader string) error {
	revision := vf.state.Revision()
	_, wall := vf.state.Stamp() // no earlier than the revision
	if revision == 0 {
		return nil
	}
	switch c, err := vf.compareAt(ctx, leader, revision); {
	case errors.Is(err, command.ErrDamaged): // the leader cannot read its lineage
	case err != nil, c == equal:
		return err
	case c != unknown:
		return command.ErrDiverged.With("at revision %d", revision)
	}
	lost, err := vf.writtenInOutage(ctx, leader, revision, wall)
	if lost {
		return vf.historyLost(revision)
	}
	return err
}

// writtenInOutage reports whether a revision was made at a time when, according to a member, the cluster
// committed nothing.
func (vf *verifier) writtenInOutage(ctx context.Context, member string, revision uint64, wall time.Time) (bool, error) {
	theirs, err := askMember[origins](ctx, vf.transport, member, methodOrigins, nil)
	return theirs.Outages.LostAfter(revision, wall.UnixNano()) > 0, err
}

// historyLost marks this node as outdated because the cluster lacks its revision, and returns the
// resulting error.
func (vf *verifier) historyLost(revision uint64) error {
	return vf.fence.markAhead(fmt.Sprintf("revision %d of %s is not in the cluster's history", revision, vf.cfg.Self.Name))
}

package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// After a revert of the voters' disks, a learner may have the only copy of acknowledged writes. Raft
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
func (vf *Verifier) historyInDoubt(leader string) bool {
	if vf.Cfg.Self.Role != command.RoleLearner {
		return false
	}
	if c := vf.checked.Load(); c != nil && (c.voterStarts == vf.voterStarts.Load() || (c.leaderRun != "" && c.leaderRun == vf.Facts.IncarnationOf(leader))) {
		return false
	}
	return vf.currentDivergence() == nil && !vf.cluster.Votes()
}

// BeforeAppend returns nil once this node may accept entries from the given leader. A learner first
// makes sure that they do not overwrite writes that the voters have lost.
func (vf *Verifier) BeforeAppend(leader string, term uint64) error {
	// Raft rejects a request of an earlier term, and only that response makes rolled-back voters catch up
	// with this node's term. Until they do, this node knows no leader to which it could report.
	if term < vf.cluster.CurrentTerm() {
		return nil
	}
	return vf.awaitSharedHistory(leader)
}

// awaitSharedHistory returns nil once this node may accept entries or a state transfer from the leader.
func (vf *Verifier) awaitSharedHistory(leader string) error {
	if !vf.historyInDoubt(leader) {
		return nil
	}
	ctx, cancel := context.WithTimeout(vf.Ctx, appendHold)
	defer cancel()
	backoff := retry.Backoff{Min: core.RetryInterval, Max: time.Second}
	for vf.historyInDoubt(leader) {
		check := historyCheck{vf.voterStarts.Load(), vf.Facts.IncarnationOf(leader)}
		if err := vf.checkHistory(ctx, leader); err == nil {
			vf.checked.Store(&check)
		} else if !backoff.Wait(ctx) {
			return fmt.Errorf("compare the replica with the leader's: %w", err)
		}
	}
	return nil
}

// ConnectToVoters opens the connections for the comparison while a restarted learner waits to hear from
// the leader. On a slow link, the leader's first request would otherwise time out during the handshakes.
func (vf *Verifier) ConnectToVoters() {
	revision := vf.state.Revision()
	if revision == 0 || !vf.historyInDoubt("") {
		return
	}
	ctx, cancel := context.WithTimeout(vf.Ctx, appendHold)
	defer cancel()
	var calls sync.WaitGroup
	voters, _ := vf.cluster.Voters()
	for _, id := range voters {
		calls.Go(func() { _, _ = vf.compareAt(ctx, id, revision) }) // only the leader's response will count
	}
	calls.Wait()
}

// SharesHistory reports whether this node's state may be taken for the cluster's.
func (vf *Verifier) SharesHistory(ctx context.Context) bool {
	leader := vf.cluster.LeaderID()
	return !vf.historyInDoubt(leader) || (leader != "" && vf.checkHistory(ctx, leader) == nil)
}

// checkHistory returns nil if nothing shows that the leader lacks this node's revision. It leaves a
// difference in lineage to the next probe, which asks the voters which node is right.
func (vf *Verifier) checkHistory(ctx context.Context, leader string) error {
	revision := vf.state.Revision()
	_, wall := vf.state.Stamp() // no earlier than the revision
	if revision == 0 {
		return nil
	}
	switch c, err := vf.compareAt(ctx, leader, revision); {
	case errors.Is(err, command.ErrCorrupt): // the leader cannot read its lineage
	case err != nil, c == core.Equal:
		return err
	case c != core.Unknown:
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
func (vf *Verifier) writtenInOutage(ctx context.Context, member string, revision uint64, wall time.Time) (bool, error) {
	theirs, err := core.AskMember[core.Origins](ctx, vf.transport, member, peerproto.MethodOrigins, nil)
	return theirs.Outages.LostAfter(revision, wall.UnixNano()) > 0, err
}

// historyLost marks this node as outdated because the cluster lacks its revision, and returns the
// resulting error.
func (vf *Verifier) historyLost(revision uint64) error {
	return vf.fence.MarkAhead(fmt.Sprintf("revision %d of %s is not in the cluster's history", revision, vf.Cfg.Self.Name))
}

// offerPeriod is how often the leader offers its lineage to a learner that sends no probes.
const offerPeriod = 2 * time.Second

// OfferLineages lets a learner follow a leader that it cannot call, as when a firewall admits connections
// in only one direction. It returns when the node stops.
func (vf *Verifier) OfferLineages() {
	retry.Every(vf.Ctx, offerPeriod, func() {
		if !vf.cluster.IsLeader() {
			return
		}
		var offers sync.WaitGroup
		for _, m := range vf.state.Members() {
			r, reported := vf.reports.Get(m.ID)
			if m.Role != command.RoleLearner || (reported && vf.Cfg.Clock.Monotonic()-r.At < offerPeriod) {
				continue
			}
			if link := vf.transport.Link(m.ID); !link.Paused && time.Since(link.LastContact) < offerPeriod {
				offers.Go(func() { vf.offerLineage(m.ID) })
			}
		}
		offers.Wait()
	})
}

// offerLineage asks a learner at which revision it waits for a comparison, and sends it the lineage there.
func (vf *Verifier) offerLineage(learner string) {
	ctx, cancel := context.WithTimeout(vf.Ctx, appendHold)
	defer cancel()
	revision, err := vf.transport.Call(ctx, learner, peerproto.MethodOfferLineage, nil)
	if err != nil || len(revision) == 0 {
		return
	}
	if lineage, err := vf.AnswerLineage(revision); err == nil {
		_, _ = vf.transport.Call(ctx, learner, peerproto.MethodOfferLineage, lineage) // the next offer is the retry
	}
}

// AnswerOffer serves MethodOfferLineage.
func (vf *Verifier) AnswerOffer(leader string, lineage []byte) ([]byte, error) {
	if leader != vf.cluster.LeaderID() || !vf.historyInDoubt(leader) {
		return nil, nil
	}
	check := historyCheck{vf.voterStarts.Load(), vf.Facts.IncarnationOf(leader)}
	view, err := vf.state.View()
	if err != nil {
		return nil, err
	}
	defer view.Close()
	if own := view.Lineage(); slices.Equal(own[:], lineage) {
		vf.checked.Store(&check)
		return nil, nil
	}
	return binary.BigEndian.AppendUint64(nil, view.Revision()), nil
}

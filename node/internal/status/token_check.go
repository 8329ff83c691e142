package status

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/membership"
	"github.com/holdfast-db/holdfast/node/internal/request"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// TokenChecker lets a node whose replica may be out of date ask the leader about tokens.
type TokenChecker struct {
	*core.Env
	state        core.StateReader
	transport    core.MonitoredCaller
	cluster      *core.ClusterView
	router       *core.Router
	disk         *core.DiskStatus
	pauser       *core.Pauser
	availability *core.Availability
	fence        *storage.Fence
	joiner       *membership.Joiner

	// turn selects one of the addresses to try. It advances when a call fails.
	turn atomic.Uint64
}

// CannotApply reports whether a failed, stalled or full disk, corruption or a pause may keep this node from applying entries.
func (tc *TokenChecker) CannotApply() bool {
	cannotWrite := tc.Failure() != nil || tc.disk.DiskProblem() != nil || tc.disk.Disk().State == command.DiskFull
	return cannotWrite || tc.Facts.RepairAwaited.Load() || tc.pauser.Paused()
}

// Trails reports whether this node has been behind the leader, or unable to tell, for a few seconds.
// responds reports whether the leader has responded to the last freshness probe.
func (tc *TokenChecker) Trails() (trails, responds bool) {
	r := tc.availability.Results(time.Now())
	return r.Trails(), r.Failure == nil
}

// CheckTokens passes a request to Config.CheckTokens on the leader, and returns its response. It does
// not wait for a leader, and does not retry. If search is set, a learner that no leader contacts, as after
// autopilot has dropped it, tries one of the voters' addresses. That is slow while the learner is cut off.
func (tc *TokenChecker) CheckTokens(ctx context.Context, req []byte, search bool) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, core.AnySiteTimeout(tc.transport, request.TokenCheckTimeout))
	defer cancel()
	askNext := func(addresses []string) ([]byte, error) {
		turn := tc.turn.Load()
		answer, err := tc.transport.CallNewestEpoch(ctx, addresses[turn%uint64(len(addresses))], peerproto.MethodCheckTokens, req)
		if err != nil {
			tc.turn.CompareAndSwap(turn, turn+1)
		}
		return answer, err
	}
	if addresses := tc.fence.NewHomeAddresses(); len(addresses) > 0 {
		return askNext(addresses)
	}
	for _, id := range tc.possibleLeaders() {
		if answer, err := tc.router.CallMember(ctx, id, peerproto.MethodCheckTokens, req); !errors.Is(err, command.ErrNotLeader) {
			return answer, err
		}
	}
	if search && tc.Cfg.Self.Role == command.RoleLearner && (tc.CannotApply() || tc.Facts.RefusedBecause() != "") {
		if addresses := tc.voterAddresses(); len(addresses) > 0 {
			return askNext(addresses)
		}
	}
	return nil, command.ErrNoLeader
}

// voterAddresses returns the known addresses of the cluster, except those of learners, which must not decide about tokens.
func (tc *TokenChecker) voterAddresses() []string {
	learners := map[string]bool{}
	for _, m := range tc.state.Members() {
		learners[m.RaftAddr] = !m.Role.MayVote()
	}
	return slices.DeleteFunc(tc.joiner.KnownAddresses(), func(addr string) bool { return learners[addr] })
}

// possibleLeaders returns the other members that may be the leader, the most likely first. Raft on a
// paused learner knows no leader, but the leader keeps asking the learner whether it is still paused.
// A learner also forgets the leader when large entries delay the heartbeats on a slow link.
func (tc *TokenChecker) possibleLeaders() (ids []string) {
	if !tc.pauser.Paused() {
		if leader := tc.cluster.LeaderID(); leader != "" && leader != tc.ID {
			return []string{leader}
		}
		if trails, _ := tc.Trails(); !trails || tc.cluster.Votes() {
			return nil
		}
	}
	heard := map[string]time.Time{}
	for _, m := range tc.state.Members() {
		if at := tc.transport.Link(m.ID).LastContact; m.Role.MayVote() && time.Since(at) < core.AnySiteTimeout(tc.transport, nodestatus.SilentAfter) {
			ids, heard[m.ID] = append(ids, m.ID), at
		}
	}
	slices.SortFunc(ids, func(a, b string) int { return heard[b].Compare(heard[a]) })
	return ids
}

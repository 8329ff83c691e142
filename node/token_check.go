package node

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// tokenChecker lets a node whose replica may be out of date ask the leader about tokens.
type tokenChecker struct {
	*env
	state        StateReader
	transport    monitoredCaller
	cluster      *clusterView
	router       *router
	disk         *diskStatus
	pauser       *pauser
	availability *availability
	fence        *fence
	joiner       *joiner

	// turn selects one of the addresses to try. It advances when a call fails.
	turn atomic.Uint64
}

// CannotApply implements [Node.CannotApply].
func (tc *tokenChecker) CannotApply() bool {
	return tc.Failure() != nil || tc.disk.diskProblem() != nil || tc.disk.Disk().State == command.DiskFull || tc.facts.repairAwaited.Load() || tc.pauser.Paused()
}

// Trails implements [Node.Trails].
func (tc *tokenChecker) Trails() (trails, responds bool) {
	r := tc.availability.results(time.Now())
	return r.trails(), r.failure == nil
}

// CheckTokens implements [Node.CheckTokens].
func (tc *tokenChecker) CheckTokens(ctx context.Context, req []byte, search bool) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, anySiteTimeout(tc.transport, tokenCheckTimeout))
	defer cancel()
	askNext := func(addresses []string) ([]byte, error) {
		turn := tc.turn.Load()
		answer, err := tc.transport.CallNewestEpoch(ctx, addresses[turn%uint64(len(addresses))], methodCheckTokens, req)
		if err != nil {
			tc.turn.CompareAndSwap(turn, turn+1)
		}
		return answer, err
	}
	if addresses := tc.fence.newHomeAddresses(); len(addresses) > 0 {
		return askNext(addresses)
	}
	for _, id := range tc.possibleLeaders() {
		if answer, err := tc.router.callMember(ctx, id, methodCheckTokens, req); !errors.Is(err, command.ErrNotLeader) {
			return answer, err
		}
	}
	if search && tc.cfg.Self.Role == command.RoleLearner && (tc.CannotApply() || tc.facts.RefusedBecause() != "") {
		if addresses := tc.voterAddresses(); len(addresses) > 0 {
			return askNext(addresses)
		}
	}
	return nil, command.ErrNoLeader
}

// voterAddresses returns the known addresses of the cluster, except those of learners, which must not decide about tokens.
func (tc *tokenChecker) voterAddresses() []string {
	learners := map[string]bool{}
	for _, m := range tc.state.Members() {
		learners[m.RaftAddr] = !m.Role.MayVote()
	}
	return slices.DeleteFunc(tc.joiner.knownAddresses(), func(addr string) bool { return learners[addr] })
}

// possibleLeaders returns the other members that may be the leader, the most likely first. Raft on a
// paused learner knows no leader, but the leader keeps asking the learner whether it is still paused.
// A learner also forgets the leader when large entries delay the heartbeats on a slow link.
func (tc *tokenChecker) possibleLeaders() (ids []string) {
	if !tc.pauser.Paused() {
		if leader := tc.cluster.leaderID(); leader != "" && leader != tc.id {
			return []string{leader}
		}
		if trails, _ := tc.Trails(); !trails || tc.cluster.isVoter() {
			return nil
		}
	}
	heard := map[string]time.Time{}
	for _, m := range tc.state.Members() {
		if at := tc.transport.Link(m.ID).LastContact; m.Role.MayVote() && time.Since(at) < anySiteTimeout(tc.transport, command.SilentAfter) {
			ids, heard[m.ID] = append(ids, m.ID), at
		}
	}
	slices.SortFunc(ids, func(a, b string) int { return heard[b].Compare(heard[a]) })
	return ids
}

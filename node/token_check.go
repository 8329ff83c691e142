package node

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// tokenCheckTimeout limits a call of CheckTokens at the home site. A client's request may wait for it.
const tokenCheckTimeout = 2 * time.Second

// CannotApply reports whether a failed, stalled or full disk, corruption or a pause may keep this node from applying entries.
func (n *Node) CannotApply() bool {
	return n.Failure() != nil || n.disk.diskProblem() != nil || n.disk.Disk().State == command.DiskFull || n.env.facts.repairAwaited.Load() || n.pauser.Paused()
}

// Trails reports whether this node has been behind the leader, or unable to tell, for a few seconds.
// responds reports whether the leader has responded to the last freshness probe.
func (n *Node) Trails() (trails, responds bool) {
	r := n.availability.results(time.Now())
	return r.trails(), r.failure == nil
}

// CheckTokens passes a request to Config.CheckTokens on the leader, and returns its response. It does
// not wait for a leader, and does not retry. If search is set, a learner that no leader contacts, as after
// autopilot has dropped it, tries one of the voters' addresses. That is slow while the learner is cut off.
func (n *Node) CheckTokens(ctx context.Context, req []byte, search bool) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, anySiteTimeout(n.router.transport, tokenCheckTimeout))
	defer cancel()
	askNext := func(addresses []string) ([]byte, error) {
		turn := n.fence.homeTurn.Load()
		answer, err := n.fence.transport.CallNewestEpoch(ctx, addresses[turn%uint64(len(addresses))], methodCheckTokens, req)
		if err != nil {
			n.fence.homeTurn.CompareAndSwap(turn, turn+1)
		}
		return answer, err
	}
	if addresses := n.fence.newHomeAddresses(); len(addresses) > 0 {
		return askNext(addresses)
	}
	for _, id := range n.possibleLeaders() {
		if answer, err := n.router.callMember(ctx, id, methodCheckTokens, req); !errors.Is(err, command.ErrNotLeader) {
			return answer, err
		}
	}
	if search && n.env.cfg.Self.Role == command.RoleLearner && (n.CannotApply() || n.RefusedBecause() != "") {
		if addresses := n.voterAddresses(); len(addresses) > 0 {
			return askNext(addresses)
		}
	}
	return nil, command.ErrNoLeader
}

// voterAddresses returns the known addresses of the cluster, except those of learners, which must not decide about tokens.
func (n *Node) voterAddresses() []string {
	learners := map[string]bool{}
	for _, m := range n.cluster.state.Members() {
		learners[m.RaftAddr] = !m.Role.MayVote()
	}
	return slices.DeleteFunc(n.joiner.knownAddresses(), func(addr string) bool { return learners[addr] })
}

// newHomeAddresses returns where a learner may reach a promoted site that it cannot follow, because it
// is fenced or read-only. It omits the members at other sites, which must not decide about tokens.
func (fc *fence) newHomeAddresses() []string {
	if fc.cfg.Self.Role != command.RoleLearner || fc.readOnly == nil && fc.facts.fencedOff() == nil {
		return nil
	}
	cluster, members, err := fc.cluster.clusterTable()
	if err != nil {
		return nil
	}
	newest := command.Fork{Epoch: cluster.Epoch}
	for _, f := range fc.knownForks() {
		if f.Epoch > newest.Epoch {
			newest = f
		}
	}
	if newest.Epoch == cluster.Epoch {
		return nil
	}
	return slices.DeleteFunc(fc.reportAddresses(newest.Site), func(addr string) bool {
		return slices.ContainsFunc(members, func(m command.Member) bool { return m.RaftAddr == addr && m.Site != newest.Site })
	})
}

// possibleLeaders returns the other members that may be the leader, the most likely first. Raft on a
// paused learner knows no leader, but the leader keeps asking the learner whether it is still paused.
// A learner also forgets the leader when large entries delay the heartbeats on a slow link.
func (n *Node) possibleLeaders() (ids []string) {
	if !n.pauser.Paused() {
		if leader := n.cluster.leaderID(); leader != "" && leader != n.env.id {
			return []string{leader}
		}
		if trails, _ := n.Trails(); !trails || n.cluster.isVoter() {
			return nil
		}
	}
	heard := map[string]time.Time{}
	for _, m := range n.cluster.state.Members() {
		if at := n.cluster.transport.Link(m.ID).LastContact; m.Role.MayVote() && time.Since(at) < anySiteTimeout(n.router.transport, command.SilentAfter) {
			ids, heard[m.ID] = append(ids, m.ID), at
		}
	}
	slices.SortFunc(ids, func(a, b string) int { return heard[b].Compare(heard[a]) })
	return ids
}

// PausedReport is embedded in the JSON request of [Node.CheckTokens], because a paused learner sends no [Report].
type PausedReport struct {
	// Problem has the same meaning as in command.Server.
	Problem string `json:"problem,omitempty"`
}

// answerCheckTokens serves methodCheckTokens. It also responds to a learner that autopilot has dropped,
// because that learner keeps serving. The transport does not let edges and locked-out nodes call it.
func (az *authorizer) answerCheckTokens(from command.Hello, req []byte) ([]byte, error) {
	_, isMember := az.cluster.member(from.ID)
	if !isMember {
		removed, err := az.cluster.isRemoved(from.ID)
		if removed {
			az.transport.Disconnect(from.ID) // its next handshake tells it of the removal
		}
		if removed || err != nil || from.ClusterID == "" {
			return nil, command.ErrForbidden.With("%s is not a member", from.Name)
		}
	}
	forwards := isMember && from.Starts == 0 || !isMember && az.cluster.isVoter()
	if leader := az.cluster.raftLeader(); forwards && leader != "" && leader != az.id {
		// The caller takes no part in Raft, so the leader may have joined after its last entry.
		ctx, cancel := context.WithTimeout(az.ctx, tokenCheckTimeout)
		defer cancel()
		return az.transport.Call(ctx, leader, methodCheckTokens, req)
	}
	if _, err := az.leaderRules(); err != nil {
		return nil, err
	}
	if r := new(PausedReport); isMember && json.Unmarshal(req, r) == nil {
		az.cluster.pausedProblems.Store(from.ID, r.Problem)
	}
	if az.cfg.CheckTokens == nil {
		return nil, command.ErrNotReady.With("the leader does not check tokens")
	}
	v, err := az.guard.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return az.cfg.CheckTokens(v, req)
}

// Package promoter is Holdfast's policy for raft-autopilot. It decides which members vote, and
// which dead members may be removed.
package promoter

import (
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// Promoter implements autopilot.Promoter. Its decisions depend only on its arguments and the
// current time. It requests one change at a time, so that each decision sees the outcome of the
// previous one.
//
// The members that should vote are those at the home site that have the role voter. A spare is
// promoted to replace a dead voter, and is demoted again once there are enough healthy voters
// without it. Learners, and members at other sites, never vote.
type Promoter struct{}

// minVoters is the number of voters that autopilot keeps unless an operator asks for fewer. With
// fewer than three, the loss of one voter stops all writes.
const minVoters = 3

// NodeSpare and NodeLearner are the autopilot node types of spares and learners. A member with the
// role voter has the type autopilot.NodeVoter, even before it has been promoted.
const (
	NodeSpare   autopilot.NodeType = "spare"
	NodeLearner autopilot.NodeType = "read-replica"
)

// Health holds the facts about a member that the promoter needs and that autopilot does not track.
// It is stored in autopilot.Server.Ext.
type Health struct {
	Role command.Role
	Home bool // whether the member is at the home site
	// Silent is the time since the member's last report or, if it has not reported yet, since this
	// leader took office. It is 0 for the leader itself.
	Silent   time.Duration
	Disk     command.DiskState // as the member last reported it
	CaughtUp bool              // whether the member has nearly the whole log
	// Degraded is true if the member cannot get writes committed or cannot read the current state.
	Degraded bool
	// Reason explains why the member is unhealthy. It is empty for a healthy member.
	Reason string
}

// IsDead reports whether the member has been silent for longer than pilot.DeadServerTime, or its
// disk has failed. A process appends no more entries after a disk failure.
func (st *Health) IsDead(pilot *nodestatus.Autopilot) bool {
	return st.Silent > pilot.DeadServerTime || st.Disk == command.DiskFailed
}

// HealthOf returns the Health stored in s, and reports whether there is one.
func HealthOf(s *autopilot.Server) (Health, bool) {
	st, ok := s.Ext.(Health)
	return st, ok
}

// voterPlan groups the members by whether they can be promoted or demoted. In each list, the
// members that have been healthy longest come first, and those that have been unhealthy longest
// come last.
type voterPlan struct {
	leader  raft.ServerID
	voters  int // current number of voters
	healthy int // number of healthy voters
	wanted  int // desired number of voters
	// ineligible holds the voters that must not vote, for example because their role has changed to
	// learner.
	ineligible         []raft.ServerID
	ready              []raft.ServerID // non-voters with the role voter that can be promoted
	spares             []raft.ServerID // spares that can be promoted
	dead               []raft.ServerID // dead voters, with spares last
	acting             []raft.ServerID // live spares that currently vote
	transferCandidates []raft.ServerID // voters that could take over leadership
}

func newVoterPlan(c *autopilot.Config, s *autopilot.State) voterPlan {
	ids := slices.Collect(maps.Keys(s.Servers))
	autopilot.SortServers(ids, s)
	pilot, _ := c.Ext.(nodestatus.Autopilot)
	e := voterPlan{leader: s.Leader, voters: len(s.Voters)}

	asked := 0
	var deadSpares []raft.ServerID
	for _, id := range ids {
		srv := s.Servers[id]
		st, known := HealthOf(&srv.Server)
		if !known {
			continue
		}
		invited := st.Home && st.Role.MayVote()
		spare := st.Role == command.RoleSpare
		regular := invited && !spare
		if regular {
			asked++
		}
		votes, dead := srv.HasVotingRights(), st.IsDead(&pilot)
		if votes && srv.Health.Healthy {
			e.healthy++
		}

		can := st.CaughtUp && srv.Health.IsStable(time.Now(), c.ServerStabilizationTime)
		switch {
		case !invited && votes:
			e.ineligible = append(e.ineligible, id)
		case !invited:
		case !votes && can && spare:
			e.spares = append(e.spares, id)
		case !votes && can:
			e.ready = append(e.ready, id)
		case votes && dead && spare:
			deadSpares = append(deadSpares, id)
		case votes && dead:
			e.dead = append(e.dead, id)
		case votes && spare:
			e.acting = append(e.acting, id)
		}
		if votes && regular && srv.Health.Healthy && id != s.Leader {
			e.transferCandidates = append(e.transferCandidates, id)
		}
	}

	e.dead = append(e.dead, deadSpares...)
	// Round up to an odd number, because an even number of voters tolerates no more failures than
	// the odd number below it.
	e.wanted = max(minVoters, asked|1)
	return e
}

// CalculatePromotionsAndDemotions implements autopilot.Promoter. It returns at most one change. To
// replace a voter, it first promotes the replacement and then demotes the old voter. Whenever the
// quorum grows, the cluster therefore also gains a voter that can respond.
func (Promoter) CalculatePromotionsAndDemotions(c *autopilot.Config, s *autopilot.State) autopilot.RaftChanges {
	e := newVoterPlan(c, s)
	switch {
	case len(e.ineligible) > 0:
		return e.demote(e.ineligible[0])
	case len(e.ready) > 0:
		return autopilot.RaftChanges{Promotions: e.ready[:1]}
	case e.voters > e.wanted && len(e.dead) > 0:
		return e.demote(e.dead[len(e.dead)-1])
	case len(e.acting) > 0 && e.healthy > e.wanted:
		return e.demote(e.acting[len(e.acting)-1])
	case len(e.dead) > 0 && len(e.spares) > 0:
		return autopilot.RaftChanges{Promotions: e.spares[:1]}
	}
	return autopilot.RaftChanges{}
}

// demote returns the change that demotes a voter. If that voter is the leader, it returns a
// leadership transfer instead, and the next leader does the demotion.
func (e *voterPlan) demote(id raft.ServerID) autopilot.RaftChanges {
	switch {
	case id != e.leader:
		return autopilot.RaftChanges{Demotions: []raft.ServerID{id}}
	case len(e.transferCandidates) > 0:
		return autopilot.RaftChanges{Leader: e.transferCandidates[0]}
	}
	return autopilot.RaftChanges{}
}

// FilterFailedServerRemovals implements autopilot.Promoter. It keeps only the failed servers for
// which Removable is true. It leaves out servers that are in the Raft configuration but not in the
// members table, because package node removes those itself.
func (Promoter) FilterFailedServerRemovals(c *autopilot.Config, s *autopilot.State, failed *autopilot.FailedServers) *autopilot.FailedServers {
	pilot, _ := c.Ext.(nodestatus.Autopilot)
	return &autopilot.FailedServers{
		FailedNonVoters: slices.DeleteFunc(slices.Clone(failed.FailedNonVoters), func(srv *autopilot.Server) bool {
			return !Removable(&pilot, srv, len(s.Voters))
		}),
		FailedVoters: slices.DeleteFunc(slices.Clone(failed.FailedVoters), func(srv *autopilot.Server) bool {
			return !Removable(&pilot, srv, len(s.Voters)-1)
		}),
	}
}

// Removable reports whether a member has been dead for long enough to be removed. A voter or spare
// may be removed only if enough voters remain. The left argument is the number of voters that would
// remain.
func Removable(pilot *nodestatus.Autopilot, srv *autopilot.Server, left int) bool {
	st, known := HealthOf(srv)
	if !known {
		return false
	}
	if !st.Role.MayVote() {
		return st.Silent > pilot.LearnerCleanupTime
	}
	fewest := minVoters
	if pilot.MinQuorum > 0 {
		fewest = int(min(pilot.MinQuorum, 1<<16))
	}
	return st.Silent > pilot.VoterCleanupTime && left >= fewest
}

// IsPotentialVoter implements autopilot.Promoter.
func (Promoter) IsPotentialVoter(t autopilot.NodeType) bool {
	return t == autopilot.NodeVoter || t == NodeSpare
}

// GetServerExt implements autopilot.Promoter. It returns nil, because the application's
// KnownServers already sets Ext.
func (Promoter) GetServerExt(*autopilot.Config, *autopilot.ServerState) any { return nil }

// GetStateExt implements autopilot.Promoter.
func (Promoter) GetStateExt(*autopilot.Config, *autopilot.State) any { return nil }

// GetNodeTypes implements autopilot.Promoter. It returns nil, because the application's
// KnownServers already sets the node types.
func (Promoter) GetNodeTypes(*autopilot.Config, *autopilot.State) map[raft.ServerID]autopilot.NodeType {
	return nil
}

package node

import (
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

// isLeader reports whether Raft is in the leader state. See leads for a stricter check.
func (n *Node) isLeader() bool { return n.raft.State() == raft.Leader }

// leads reports whether this node leads in term and has applied the term's
// first command, so that its state holds all that earlier leaders committed.
func (n *Node) leads(term uint64) bool {
	return term != 0 && n.isLeader() && n.raft.CurrentTerm() == term && n.parts.FSM.Term() == term
}

// winning reports whether this node was elected and has not applied its term's
// first command yet.
func (n *Node) winning() bool {
	return n.isLeader() && n.parts.FSM.Term() != n.raft.CurrentTerm()
}

// servers returns the latest Raft configuration, which may not be committed yet.
func (n *Node) servers() []raft.Server { return n.raft.GetConfiguration().Configuration().Servers }

// server finds a member in the latest Raft configuration.
func (n *Node) server(id string) (raft.Server, bool) {
	for _, s := range n.servers() {
		if string(s.ID) == id {
			return s, true
		}
	}
	return raft.Server{}, false
}

// IsVoter reports whether a member is a voter in the latest Raft configuration.
func (n *Node) IsVoter(id string) bool {
	s, ok := n.server(id)
	return ok && s.Suffrage == raft.Voter
}

// isVoter reports whether this node is a voter in its latest configuration.
func (n *Node) isVoter() bool { return n.IsVoter(n.id) }

// voters lists the other voters of the latest configuration, and 1 when this
// node is one, else 0.
func (n *Node) voters() (others []string, self int) {
	for _, s := range n.servers() {
		switch {
		case s.Suffrage != raft.Voter:
		case string(s.ID) == n.id:
			self = 1
		default:
			others = append(others, string(s.ID))
		}
	}
	return others, self
}

// allVoters returns the voters of the latest configuration. If this node is one, it comes last.
func (n *Node) allVoters() []string {
	voters, self := n.voters()
	if self == 1 {
		voters = append(voters, n.id)
	}
	return voters
}

// Learner reports whether the node is meant to serve reads on the spot: a spare is
// while it does not vote.
func (n *Node) Learner() bool {
	if n.cfg.Self.Role != command.RoleSpare {
		return n.cfg.Self.Role == command.RoleLearner
	}
	return !n.isVoter()
}

// clusterTable is the cluster and its members as this node has them applied.
func (n *Node) clusterTable() (command.Cluster, []command.Member, error) {
	view, err := n.parts.State.View()
	if err != nil {
		return command.Cluster{}, nil, err
	}
	defer view.Close()
	members, err := view.Members()
	return view.Cluster(), members, err
}

func (n *Node) member(id string) (command.Member, bool) {
	members := n.parts.State.Members()
	if i := slices.IndexFunc(members, func(m command.Member) bool { return m.ID == id }); i >= 0 {
		return members[i], true
	}
	return command.Member{}, false
}

// nameOf returns the name of a member, or its id if the name is not known.
func (n *Node) nameOf(id string) string {
	if id == n.id {
		return n.cfg.Self.Name
	}
	if m, ok := n.member(id); ok {
		return m.Name
	}
	return id
}

// barred reports whether a member was removed for good.
func (n *Node) barred(id string) (bool, error) {
	view, err := n.parts.State.View()
	if err != nil {
		return false, err
	}
	defer view.Close()
	return view.Barred(id)
}

// sources lists the other members in the order in which they are asked for
// contents: the leader, voters, the others.
func (n *Node) sources() []string {
	leader := n.leaderID()
	rank := func(s raft.Server) int {
		switch {
		case string(s.ID) == leader:
			return 0
		case s.Suffrage == raft.Voter:
			return 1
		}
		return 2
	}
	servers := slices.Clone(n.servers())
	slices.SortStableFunc(servers, func(a, b raft.Server) int { return rank(a) - rank(b) })
	var ids []string
	for _, s := range servers {
		if string(s.ID) != n.id {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}

// nearest lists the other members, those of this site first: the slow line is not between.
func (n *Node) nearest() []string {
	ids := n.sources()
	_, members, err := n.clusterTable()
	if err != nil {
		return ids
	}
	far := map[string]int{}
	for _, m := range members {
		if m.Site != n.cfg.Self.Site {
			far[m.ID] = 1
		}
	}
	slices.SortStableFunc(ids, func(a, b string) int { return far[a] - far[b] })
	return ids
}

// lastIndex is the last entry of the log, 0 before Raft has started.
func (n *Node) lastIndex() uint64 {
	if !n.running() {
		return 0
	}
	return n.raft.LastIndex()
}

func (n *Node) lastTerm() uint64 {
	term, _ := n.lastEntry()
	return term
}

// lastEntry is the term and index of the last entry Raft has, in the log or in the
// snapshot: what it compares when it grants a vote. Raft tells both in its statistics
// only.
func (n *Node) lastEntry() (term, index uint64) {
	stats := n.raft.Stats()
	number := func(key string) uint64 {
		v, _ := strconv.ParseUint(stats[key], 10, 64) // 0 if it is missing
		return v
	}
	if log, snapshot := number("last_log_index"), number("last_snapshot_index"); snapshot > log {
		return number("last_snapshot_term"), snapshot
	} else {
		return number("last_log_term"), log
	}
}

func (n *Node) startTime() time.Time { return n.began }

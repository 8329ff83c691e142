package core

import (
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// RaftState is the read-only subset of the methods of raft.Raft.
type RaftState interface {
	// Running reports whether Raft has been started. The other methods may be called only then.
	Running() bool
	State() raft.RaftState
	CurrentTerm() uint64
	LastIndex() uint64
	CommitIndex() uint64
	AppliedIndex() uint64
	LastContact() time.Time
	LeaderWithID() (raft.ServerAddress, raft.ServerID)
	GetConfiguration() raft.ConfigurationFuture
	Stats() map[string]string
}

// ClusterView is this node's local knowledge of the cluster: the members, the voters, the leader
// and the links. It never contacts another node.
type ClusterView struct {
	*Env
	RaftState
	state     StateReader
	identity  Identity
	fsm       FSM
	transport LinkMonitor

	began time.Time
	// changed wakes the goroutines that wait for a leader.
	changed       wake.Signal
	homeRoundTrip atomic.Int64                 // nanoseconds, see RoundTrip
	lastLeader    atomic.Pointer[LeaderInTerm] // see rememberedLeader
	// leaderHint is the leader according to other voters, while this node's disk is down and its
	// own Raft instance cannot know.
	leaderHint  atomic.Pointer[LeaderInTerm]
	leaderClock atomic.Pointer[ClusterTime] // nil while not leading
	Service     serviceClock                // confirmed by the leader loop and by freshness probes
	// PossibleVoters maps names to IDs for the peers that have connected to this learner since its disk
	// failed, and whose certificate allows them to vote. The voters that it knows may all have been replaced.
	PossibleVoters sync.Map
	// PausedProblems maps a member's ID to the Report.Problem in its last token check, if there was one.
	PausedProblems sync.Map
}

// IsLeader reports whether Raft is in the leader state. See Leads for a stricter check.
func (cv *ClusterView) IsLeader() bool { return cv.State() == raft.Leader }

// Leads reports whether this node is the leader in the given term and has applied the term's first
// command. Its state then includes everything that earlier leaders committed.
func (cv *ClusterView) Leads(term uint64) bool {
	return term != 0 && cv.IsLeader() && cv.CurrentTerm() == term && cv.fsm.Term() == term
}

// TakingOffice reports whether this node has been elected but has not applied its term's first
// command yet.
func (cv *ClusterView) TakingOffice() bool {
	return cv.IsLeader() && cv.fsm.Term() != cv.CurrentTerm()
}

// Servers returns the latest Raft configuration, which may not be committed yet.
func (cv *ClusterView) Servers() []raft.Server { return cv.GetConfiguration().Configuration().Servers }

// Server finds a member in the latest Raft configuration.
func (cv *ClusterView) Server(id string) (raft.Server, bool) {
	for _, s := range cv.Servers() {
		if string(s.ID) == id {
			return s, true
		}
	}
	return raft.Server{}, false
}

// IsVoter reports whether the member with the given ID is a voter in the latest Raft configuration.
func (cv *ClusterView) IsVoter(id string) bool {
	s, ok := cv.Server(id)
	return ok && s.Suffrage == raft.Voter
}

// Votes reports whether this node is a voter in its latest configuration.
func (cv *ClusterView) Votes() bool { return cv.IsVoter(cv.ID) }

// AwaitsEpoch reports whether this node has entered an epoch whose state it lacks. Its configuration then still names
// the old voters, which must not elect a second leader of the new epoch among themselves.
func (cv *ClusterView) AwaitsEpoch() bool {
	_, epoch := cv.identity.Cluster()
	if epoch <= 1 {
		return false
	}
	cluster, _, err := cv.ClusterTable()
	return err == nil && cluster.Epoch < epoch
}

// Voters returns the IDs of the other voters in the latest configuration. self is 1 if this node is
// a voter, and 0 if not.
func (cv *ClusterView) Voters() (others []string, self int) {
	for _, s := range cv.Servers() {
		switch {
		case s.Suffrage != raft.Voter:
		case string(s.ID) == cv.ID:
			self = 1
		default:
			others = append(others, string(s.ID))
		}
	}
	return others, self
}

// AllVoters returns the voters of the latest configuration. If this node is one, it comes last.
func (cv *ClusterView) AllVoters() []string {
	voters, self := cv.Voters()
	if self == 1 {
		voters = append(voters, cv.ID)
	}
	return voters
}

// Learner reports whether this node acts as a learner, which serves default reads from its local
// state. That is true of a node that was started as a learner, and of a spare while it is not a
// voter.
func (cv *ClusterView) Learner() bool {
	if cv.Cfg.Self.Role != command.RoleSpare {
		return cv.Cfg.Self.Role == command.RoleLearner
	}
	return !cv.Votes()
}

// ClusterTable returns the cluster's record and its members from this node's state.
func (cv *ClusterView) ClusterTable() (command.Cluster, []command.Member, error) {
	view, err := cv.state.View()
	if err != nil {
		return command.Cluster{}, nil, err
	}
	defer view.Close()
	members, err := view.Members()
	return view.Cluster(), members, err
}

// Member finds a member's record in this node's state.
func (cv *ClusterView) Member(id string) (command.Member, bool) {
	members := cv.state.Members()
	if i := slices.IndexFunc(members, func(m command.Member) bool { return m.ID == id }); i >= 0 {
		return members[i], true
	}
	return command.Member{}, false
}

// NameOf returns the name of a member, or its id if the name is not known.
func (cv *ClusterView) NameOf(id string) string {
	if id == cv.ID {
		return cv.Cfg.Self.Name
	}
	if m, ok := cv.Member(id); ok {
		return m.Name
	}
	return id
}

// IsRemoved reports whether a member was permanently removed.
func (cv *ClusterView) IsRemoved(id string) (bool, error) {
	view, err := cv.state.View()
	if err != nil {
		return false, err
	}
	defer view.Close()
	return view.WasRemoved(id)
}

// Sources returns the other members in the order in which to ask them for a state transfer: the
// leader, then the voters, then the rest.
func (cv *ClusterView) Sources() []string {
	leader := cv.LeaderID()
	rank := func(s raft.Server) int {
		switch {
		case string(s.ID) == leader:
			return 0
		case s.Suffrage == raft.Voter:
			return 1
		}
		return 2
	}
	servers := slices.Clone(cv.Servers())
	slices.SortStableFunc(servers, func(a, b raft.Server) int { return rank(a) - rank(b) })
	var ids []string
	for _, s := range servers {
		if string(s.ID) != cv.ID {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}

// Nearest is like Sources, but puts the members of this node's site first, to avoid the slow links
// between sites.
func (cv *ClusterView) Nearest() []string {
	ids := cv.Sources()
	_, members, err := cv.ClusterTable()
	if err != nil {
		return ids
	}
	far := map[string]int{}
	for _, m := range members {
		if m.Site != cv.Cfg.Self.Site {
			far[m.ID] = 1
		}
	}
	slices.SortStableFunc(ids, func(a, b string) int { return far[a] - far[b] })
	return ids
}

// LastIndex returns the index of Raft's last entry, or 0 before Raft has started.
func (cv *ClusterView) LastIndex() uint64 {
	if !cv.Running() {
		return 0
	}
	return cv.RaftState.LastIndex()
}

// LastTerm returns the term of the last entry; see LastEntry.
func (cv *ClusterView) LastTerm() uint64 {
	term, _ := cv.LastEntry()
	return term
}

// LastEntry returns the term and index of the last entry in Raft's log or snapshot. These are the
// values that Raft compares before it grants a vote. hashicorp/raft exposes the pair only through
// Stats.
func (cv *ClusterView) LastEntry() (term, index uint64) {
	stats := cv.Stats()
	number := func(key string) uint64 {
		v, _ := strconv.ParseUint(stats[key], 10, 64) // 0 if it is missing
		return v
	}
	log, snapshot := number("last_log_index"), number("last_snapshot_index")
	if snapshot > log {
		return number("last_snapshot_term"), snapshot
	}
	return number("last_log_term"), log
}

// StartTime returns when this node started.
func (cv *ClusterView) StartTime() time.Time { return cv.began }

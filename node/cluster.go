package node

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

// raftState is the read-only subset of the methods of raft.Raft.
type raftState interface {
	// running reports whether Raft has been started. The other methods may be called only then.
	running() bool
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

// clusterView is this node's local knowledge of the cluster: the members, the voters, the leader
// and the links. It never contacts another node.
type clusterView struct {
	*env
	raftState
	state     StateReader
	fsm       FSM
	transport LinkMonitor

	began time.Time
	// changed wakes the goroutines that wait for a leader.
	changed       wake.Signal
	homeRoundTrip atomic.Int64                 // nanoseconds, see RoundTrip
	lastLeader    atomic.Pointer[leaderInTerm] // see rememberedLeader
	// leaderHint is the leader according to other voters, while this node's disk is down and its
	// own Raft instance cannot know.
	leaderHint  atomic.Pointer[leaderInTerm]
	leaderClock atomic.Pointer[clusterTime] // nil while not leading
	service     serviceClock
	// possibleVoters maps names to IDs for the peers that have connected to this learner since its disk
	// failed, and whose certificate allows them to vote. The voters that it knows may all have been replaced.
	possibleVoters sync.Map
	// pausedProblems maps a member's ID to the Report.Problem in its last token check, if there was one.
	pausedProblems sync.Map
}

// isLeader reports whether Raft is in the leader state. See leads for a stricter check.
func (cv *clusterView) isLeader() bool { return cv.State() == raft.Leader }

// leads reports whether this node is the leader in the given term and has applied the term's first
// command. Its state then includes everything that earlier leaders committed.
func (cv *clusterView) leads(term uint64) bool {
	return term != 0 && cv.isLeader() && cv.CurrentTerm() == term && cv.fsm.Term() == term
}

// takingOffice reports whether this node has been elected but has not applied its term's first
// command yet.
func (cv *clusterView) takingOffice() bool {
	return cv.isLeader() && cv.fsm.Term() != cv.CurrentTerm()
}

// servers returns the latest Raft configuration, which may not be committed yet.
func (cv *clusterView) servers() []raft.Server { return cv.GetConfiguration().Configuration().Servers }

// server finds a member in the latest Raft configuration.
func (cv *clusterView) server(id string) (raft.Server, bool) {
	for _, s := range cv.servers() {
		if string(s.ID) == id {
			return s, true
		}
	}
	return raft.Server{}, false
}

// IsVoter implements [Node.IsVoter].
func (cv *clusterView) IsVoter(id string) bool {
	s, ok := cv.server(id)
	return ok && s.Suffrage == raft.Voter
}

// isVoter reports whether this node is a voter in its latest configuration.
func (cv *clusterView) isVoter() bool { return cv.IsVoter(cv.id) }

// voters returns the IDs of the other voters in the latest configuration. self is 1 if this node is
// a voter, and 0 if not.
func (cv *clusterView) voters() (others []string, self int) {
	for _, s := range cv.servers() {
		switch {
		case s.Suffrage != raft.Voter:
		case string(s.ID) == cv.id:
			self = 1
		default:
			others = append(others, string(s.ID))
		}
	}
	return others, self
}

// allVoters returns the voters of the latest configuration. If this node is one, it comes last.
func (cv *clusterView) allVoters() []string {
	voters, self := cv.voters()
	if self == 1 {
		voters = append(voters, cv.id)
	}
	return voters
}

// Learner implements [Node.Learner].
func (cv *clusterView) Learner() bool {
	if cv.cfg.Self.Role != command.RoleSpare {
		return cv.cfg.Self.Role == command.RoleLearner
	}
	return !cv.isVoter()
}

// clusterTable returns the cluster's record and its members from this node's state.
func (cv *clusterView) clusterTable() (command.Cluster, []command.Member, error) {
	view, err := cv.state.View()
	if err != nil {
		return command.Cluster{}, nil, err
	}
	defer view.Close()
	members, err := view.Members()
	return view.Cluster(), members, err
}

func (cv *clusterView) member(id string) (command.Member, bool) {
	members := cv.state.Members()
	if i := slices.IndexFunc(members, func(m command.Member) bool { return m.ID == id }); i >= 0 {
		return members[i], true
	}
	return command.Member{}, false
}

// nameOf returns the name of a member, or its id if the name is not known.
func (cv *clusterView) nameOf(id string) string {
	if id == cv.id {
		return cv.cfg.Self.Name
	}
	if m, ok := cv.member(id); ok {
		return m.Name
	}
	return id
}

// isRemoved reports whether a member was permanently removed.
func (cv *clusterView) isRemoved(id string) (bool, error) {
	view, err := cv.state.View()
	if err != nil {
		return false, err
	}
	defer view.Close()
	return view.Barred(id)
}

// sources returns the other members in the order in which to ask them for a state transfer: the
// leader, then the voters, then the rest.
func (cv *clusterView) sources() []string {
	leader := cv.leaderID()
	rank := func(s raft.Server) int {
		switch {
		case string(s.ID) == leader:
			return 0
		case s.Suffrage == raft.Voter:
			return 1
		}
		return 2
	}
	servers := slices.Clone(cv.servers())
	slices.SortStableFunc(servers, func(a, b raft.Server) int { return rank(a) - rank(b) })
	var ids []string
	for _, s := range servers {
		if string(s.ID) != cv.id {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}

// nearest is like sources, but puts the members of this node's site first, to avoid the slow links
// between sites.
func (cv *clusterView) nearest() []string {
	ids := cv.sources()
	_, members, err := cv.clusterTable()
	if err != nil {
		return ids
	}
	far := map[string]int{}
	for _, m := range members {
		if m.Site != cv.cfg.Self.Site {
			far[m.ID] = 1
		}
	}
	slices.SortStableFunc(ids, func(a, b string) int { return far[a] - far[b] })
	return ids
}

// lastIndex returns the index of Raft's last entry, or 0 before Raft has started.
func (cv *clusterView) lastIndex() uint64 {
	if !cv.running() {
		return 0
	}
	return cv.LastIndex()
}

func (cv *clusterView) lastTerm() uint64 {
	term, _ := cv.lastEntry()
	return term
}

// lastEntry returns the term and index of the last entry in Raft's log or snapshot. These are the
// values that Raft compares before it grants a vote. hashicorp/raft exposes the pair only through
// Stats.
func (cv *clusterView) lastEntry() (term, index uint64) {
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

func (cv *clusterView) startTime() time.Time { return cv.began }

package failover

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
	"github.com/holdfast-db/holdfast/node/internal/linkmap"
)

// The voters detect a failed leader themselves, much sooner than Raft's timers would. Each voter
// monitors the leader that it follows, and polls the other voters when it considers that leader
// failed. If a majority of all voters (the failed leader counts toward the total) agrees that a
// term has no leader, the voter with the most complete log becomes the candidate. Priority breaks
// ties. The candidate asks the others to reserve the term for it, and then tells its own Raft
// instance to start an election (election.go).
//
// A voter considers the leader failed in any of these cases:
//
//   - The connection is lost, and the leader's port refuses new connections.
//   - A different process responds at the leader's address.
//   - The leader misses silentBeats pings.
//   - The leader reports that it has stepped down, or that it must not lead.
//   - The leader's links do not carry full-size messages (links.go).
//
// The view of one voter proves nothing, because only its own link may be down.
//
// Raft's safety does not depend on any of this. A false alarm causes at most one unnecessary
// election, and Raft's timers handle any failure that the detector misses.

const (
	// silentBeats is the number of beats without a response after which the leader counts as
	// failed. A process that has just started waits equally long to hear from its first leader.
	silentBeats = 6
	// graceBeats is the number of beats that a voter waits for the outcome of an election.
	graceBeats = 2
)

// FailureDetector detects a failed leader sooner than Raft's timers would, and starts an election.
type FailureDetector struct {
	*core.Env
	transport interface {
		core.MonitoredCaller
		core.RaftControl
	}
	cluster  *core.ClusterView
	watchdog *Watchdog
	handover *handover.Handover

	wake chan struct{} // capacity 1; wakes the run loop

	mu              sync.Mutex // guards the fields below
	term            uint64
	pace            electionPace
	leader          string // the leader seen in term, or "" if there was none
	leaderSince     time.Time
	liveness        peerproto.Liveness
	linkFault       string                // describes the link fault that disqualifies the leader, if any
	leaderlessBeats int                   // number of beats for which Raft has known no leader
	sawLeader       bool                  // whether any leader has been known since the process started
	views           map[string]LeaderView // the views that other voters have sent in this term, by ID
	hasNews         bool                  // whether another voter has reported a lost leader since the last poll
	polledAt        time.Time             // time of the last poll in this term, or zero
	polls           int                   // number of polls that were not prompted by news
	lastStood       uint64                // the last term in which this node forced an election
	reservation     termReservation

	forced, changes uint64 // numbers of elections forced and of leaders seen
}

// Run monitors the leader until the node stops, and forces an election when there is no leader.
func (fd *FailureDetector) Run() {
	type subject struct {
		term   uint64
		leader string
	}
	var watched subject
	unwatch := func() {}
	defer func() { unwatch() }()
	counted := time.Now()
	for {
		changed := fd.cluster.Changes()
		var now subject
		now.term, now.leader = fd.observeTerm()
		if !fd.cluster.Votes() {
			now.leader = "" // only voters monitor the leader
		}
		if now != watched {
			unwatch()
			watched, unwatch = now, fd.watchLeader(now.term, now.leader)
		}
		pause := fd.Beat()
		if settled := fd.cluster.KnowsLeader() && (fd.cluster.Votes() || fd.cluster.Learner()); fd.checkLeader() && settled {
			pause = fd.Cfg.Heartbeat // check again in case a notification was missed
		}
		select {
		case <-changed:
		case <-fd.wake:
		case <-time.After(pause):
		case <-fd.Ctx.Done():
			return
		}
		if time.Since(counted) >= fd.Beat() {
			counted = time.Now()
			fd.countLeaderlessBeat()
		}
	}
}

// observeTerm records Raft's current term and leader, and returns both. The returned leader is ""
// if this node has seen no leader in the term, or is the leader itself.
func (fd *FailureDetector) observeTerm() (term uint64, leader string) {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	term, known := fd.cluster.RaftTerm() // read under mu, so that an older term cannot be recorded later
	if term != fd.term {
		fd.pace.next(time.Now(), fd.Beat())
		fd.term, fd.leader, fd.liveness, fd.leaderlessBeats = term, "", peerproto.Liveness{}, 0
		fd.views, fd.polledAt, fd.polls = nil, time.Time{}, 0
	}
	if known != "" {
		fd.leaderlessBeats, fd.sawLeader = 0, true
		if fd.leader != known {
			fd.leader, fd.leaderSince, fd.liveness, fd.linkFault = known, time.Now(), peerproto.Liveness{}, ""
			fd.changes++
		}
	}
	if fd.leader == fd.ID {
		return fd.term, ""
	}
	return fd.term, fd.leader
}

// countLeaderlessBeat increments leaderlessBeats if Raft knows no leader.
func (fd *FailureDetector) countLeaderlessBeat() {
	_, known := fd.cluster.RaftTerm()
	fd.mu.Lock()
	defer fd.mu.Unlock()
	if known == "" {
		fd.leaderlessBeats++
	}
}

// watchLeader pings the leader of a term and records its liveness reports until stop is called. It
// does nothing if leader is "".
func (fd *FailureDetector) watchLeader(term uint64, leader string) (stop func()) {
	if leader == "" {
		return func() {}
	}
	ctx, cancel := context.WithCancel(fd.Ctx)
	fd.Spawn(func() {
		fd.transport.Watch(ctx, leader, fd.Beat(), func(p peerproto.Liveness) {
			fd.mu.Lock()
			current := fd.term == term && fd.leader == leader
			if current {
				fd.liveness = p
			}
			fd.mu.Unlock()
			if current {
				fd.wakeDetector()
			}
		})
	})
	return cancel
}

// wakeDetector makes the run loop check the leader without waiting for its timer.
func (fd *FailureDetector) wakeDetector() {
	wake.TrySend(fd.wake, struct{}{})
}

// assessLeader returns this node's view of its current term and, if it considers the term
// leaderless, the reason. A node never considers a term leaderless if it is not a voter, if it
// leads, or if its Raft instance has shut down.
func (fd *FailureDetector) assessLeader() (f LeaderView, why string) {
	f.Term, _ = fd.observeTerm()
	if state := fd.cluster.State(); !fd.cluster.Votes() || (state != raft.Follower && state != raft.Candidate) {
		return f, ""
	}
	fd.mu.Lock()
	if fd.term == f.Term {
		why = fd.whyLeaderless()
	}
	stood := fd.lastStood >= f.Term
	fd.mu.Unlock()
	if why == "" {
		return f, ""
	}
	f.Leaderless, f.Priority, f.Isolated = true, fd.Cfg.LeaderPriority, fd.cluster.Links().Isolated(fd.ID) || fd.watchdog.losesRequests()
	f.Eligible = !stood && fd.handover.MayLead() && fd.cluster.State() == raft.Follower
	f.LastTerm, f.LastIndex = fd.cluster.LastEntry()
	return f, why
}

// whyLeaderless returns the reason why the current term has no working leader, or "" if it may have
// one. The caller must hold fd.mu.
func (fd *FailureDetector) whyLeaderless() string {
	timeout := graceBeats
	if !fd.sawLeader {
		timeout = silentBeats
	}
	switch p := fd.liveness; {
	case fd.leader == fd.ID:
	case fd.leader != "" && p.Refused:
		return "the connection to the leader was lost, and new connections are refused"
	case fd.leader != "" && p.Replaced:
		return "the leader has restarted"
	case fd.leader != "" && p.Missed >= silentBeats:
		return "the leader does not respond"
	case fd.leader != "" && p.Reported.Unfit != "":
		return "the leader is not eligible to lead: " + p.Reported.Unfit
	case fd.leader != "" && p.Reported.Term == fd.term && !p.Reported.Leads:
		return "the leader has stepped down"
	case fd.leader != "" && fd.linkFault != "":
		return fd.linkFault
	case fd.leaderlessBeats >= timeout:
		return noLeaderKnown
	}
	return ""
}

// checkLeader reports whether the current term appears to have a working leader. If it does not,
// checkLeader polls the other voters, and forces an election if a majority agrees and this node is
// the best candidate.
func (fd *FailureDetector) checkLeader() (hasLeader bool) {
	mine, why := fd.assessLeader()
	if why == "" {
		fd.stopPolling()
		return true
	}
	if !fd.mayPoll() {
		return false
	}
	others, need := fd.otherVoters()
	found, later := fd.pollVoters(mine, others, need)
	if countLeaderless(found) < need {
		fd.enterTerm(mine, later)
		return false
	}
	fd.resetPolling()
	if chooseCandidate(found) == fd.ID && fd.electionAllowed() && !fd.forceElection(mine, why, others, need) {
		fd.releaseTerm(mine.Term)
	}
	return false
}

// enterTerm advances this node's Raft instance to a later term that another voter has reported as
// leaderless. Voters can agree on a candidate only if they are in the same term.
func (fd *FailureDetector) enterTerm(mine LeaderView, later pollResponse) {
	if later.Term <= mine.Term {
		return
	}
	ctx, cancel := context.WithTimeout(fd.Ctx, silentBeats*fd.Beat())
	defer cancel()
	if err := fd.transport.InjectTerm(ctx, later.id, later.Term); err != nil {
		fd.Log.Warn("cannot advance Raft to a later term", "term", later.Term, "error", err)
		return
	}
	fd.resetPolling()
}

// resetPolling resets the backoff between polls. It is called when an election is imminent, so that
// the voters poll again soon if that election fails.
func (fd *FailureDetector) resetPolling() {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	fd.polls = 0
}

// otherVoters returns the voters to poll, and the size of a majority of all voters, including this
// node. The failed leader is not polled, but it counts toward the total.
func (fd *FailureDetector) otherVoters() (others []string, need int) {
	others, self := fd.cluster.Voters()
	need = (len(others)+self)/2 + 1
	fd.mu.Lock()
	defer fd.mu.Unlock()
	return slices.DeleteFunc(others, func(id string) bool { return id == fd.leader }), need
}

// stopPolling clears the polling state, so that the next suspected failure causes a poll at once.
func (fd *FailureDetector) stopPolling() {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	fd.views, fd.hasNews, fd.polledAt, fd.polls = nil, false, time.Time{}, 0
}

// mayPoll reports whether it is time to poll the other voters, and if so records the poll. A poll
// is due at once after news from another voter. Otherwise the interval between polls doubles, up to
// Config.Heartbeat.
func (fd *FailureDetector) mayPoll() bool {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	pause := min(graceBeats*fd.Beat()<<min(fd.polls, 10), fd.Cfg.Heartbeat)
	if !fd.hasNews && !fd.polledAt.IsZero() && time.Since(fd.polledAt) < pause {
		return false
	}
	if !fd.hasNews {
		fd.polls++
	}
	fd.polledAt, fd.hasNews = time.Now(), false
	return true
}

// pollResponse is one voter's response to a poll.
type pollResponse struct {
	id string
	LeaderView
	err error
}

// pollVoters sends this node's view of the term to the other voters, and collects their views. The
// first result holds the views of all voters in the same term, including this node. If any voters
// report a later term that is leaderless, the second result is the response with the highest such
// term. pollVoters waits for all responses, except that once a majority considers the term
// leaderless, it waits at most half a ping interval longer.
func (fd *FailureDetector) pollVoters(mine LeaderView, others []string, need int) (found map[string]LeaderView, later pollResponse) {
	ctx, cancel := context.WithTimeout(fd.Ctx, silentBeats*fd.Beat())
	defer cancel()
	answers := core.FanOut(others, func(id string) pollResponse {
		view, err := core.AskMember[LeaderView](ctx, fd.transport, id, peerproto.MethodAssessLeader, mine)
		return pollResponse{id, view, err}
	})
	found = map[string]LeaderView{fd.ID: mine}
	var enough <-chan time.Time
	for range others {
		select {
		case s := <-answers:
			switch {
			case s.err != nil:
			case s.Term == mine.Term:
				found[s.id] = s.LeaderView
			case s.Leaderless && s.Term > max(mine.Term, later.Term):
				later = s
			}
		case <-enough:
			return found, later
		case <-ctx.Done():
			return found, later
		}
		if enough == nil && countLeaderless(found) >= need {
			enough = time.After(fd.Beat() / 2)
		}
	}
	return found, later
}

// AnswerAssessLeader serves MethodAssessLeader. It records the sender's view and returns this
// node's view. If the sender has just lost its leader, AnswerAssessLeader wakes the run loop, which
// polls the voters at once if this node has lost the leader too.
func (fd *FailureDetector) AnswerAssessLeader(from string, theirs LeaderView) (LeaderView, error) {
	if err := fd.checkVoter(from); err != nil {
		return LeaderView{}, err
	}
	mine, _ := fd.assessLeader()
	fd.mu.Lock()
	defer fd.mu.Unlock()
	// A report about a later term also counts as news, because this node may have to enter that
	// term.
	if known := fd.views[from]; theirs.Leaderless && theirs.Term >= fd.term && (!known.Leaderless || known.Term < theirs.Term) {
		fd.hasNews = true
		fd.wakeDetector()
	}
	if fd.views == nil {
		fd.views = map[string]LeaderView{}
	}
	fd.views[from] = theirs
	return mine, nil
}

// checkVoter returns an error if the node with the given ID is not a voter.
func (fd *FailureDetector) checkVoter(id string) error {
	if !fd.cluster.IsVoter(id) {
		return errors.New("only voters may send this request, and " + id + " is not a voter")
	}
	return nil
}

// Condition returns the status that this node reports to the peers that ping it: its term, whether
// it is the leader, and the reason why it must not lead, if there is one.
func (fd *FailureDetector) Condition() peerproto.Condition {
	c := peerproto.Condition{Term: fd.cluster.CurrentTerm()}
	c.Leads = fd.cluster.IsLeader() // read after the term, so that the leader of that term never denies leading it
	if err := fd.handover.Ineligible(); err != nil {
		c.Unfit = cmp.Or(err.Error(), "no reason given")
	}
	return c
}

// checkLeaderLinks records whether a link fault disqualifies the current leader, and wakes the run
// loop when that changes.
func (fd *FailureDetector) checkLeaderLinks(links linkmap.Map) {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	was := fd.linkFault
	fd.linkFault = ""
	if fd.leader != "" && fd.leader != fd.ID {
		if fault, against := links.AgainstLeader(fd.ID, fd.leader, fd.leaderSince); against {
			fd.linkFault = fault.Describe(fd.cluster.NameOf).Problem
		}
	}
	if (was == "") != (fd.linkFault == "") {
		fd.wakeDetector()
	}
}

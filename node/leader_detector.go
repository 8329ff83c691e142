package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/linkmap"
)

// The voters find a dead leader themselves, far sooner than Raft's timers would:
// each watches the leader it follows. One that finds it dead asks the other voters.
// When a majority of all voters, the dead one included in the count, finds in one
// term that nobody leads, the one of them with the most complete log has the others
// promise to leave it to that one, and tells its own Raft to stand for election.
//
// A voter finds the leader dead when the connection is lost and a new one refused, when
// another process answers, after silentBeats missed pings, when the leader says that it
// does not lead, or must not, or when its links do not carry full-size messages
// (link_watch.go). One voter's view proves nothing: just its line may be cut.
// Among equally complete logs the highest priority decides.
//
// None of this bears on what Raft guarantees: an election more is all that a
// mistake here can cause, and where nothing is found Raft's timers do it.

const (
	// beatsPerHeartbeat is how often a voter pings the leader in Config.Heartbeat.
	beatsPerHeartbeat = 20
	// silentBeats is after how many beats of silence a leader is found dead. A process
	// that just started gives as many to a leader to show itself.
	silentBeats = 6
	// graceBeats is how long the outcome of an election is waited for.
	graceBeats = 2
)

// failureDetector detects a failed leader sooner than Raft's timers would, and starts an election.
type failureDetector struct {
	*env
	transport interface {
		Caller
		LinkMonitor
		RaftControl
	}
	cluster  *clusterView
	watchdog interface{ losesRequests() bool }
	handover interface {
		MayLead() bool
		Unfit() error
	}

	wake chan struct{} // holds one: there is something to look at

	mu              sync.Mutex // guards what follows
	term            uint64
	pace            electionPace
	leader          string // who was seen to lead the term, "" for nobody
	leaderSince     time.Time
	liveness        peerproto.Pulse
	linkFault       string                // the fault of the leader's links that speaks against it
	leaderlessBeats int                   // beats for which Raft has known no leader
	metLeader       bool                  // a leader was known since the process started
	findings        map[string]leaderView // what other voters said of this term, by id
	hasNews         bool                  // one of them has come to find it leaderless since this node asked last
	askedAt         time.Time             // when this node asked last, having found this term leaderless; zero for not
	asks            int                   // how often it has, without news
	lastStood       uint64                // the last term in which this node had itself elected
	reservation     termReservation

	forced, changes uint64 // elections forced by this node, and leaders seen
}

// run watches the leader, and acts when there is none.
func (fd *failureDetector) run() {
	type subject struct {
		term   uint64
		leader string
	}
	var watched subject
	unwatch := func() {}
	defer func() { unwatch() }()
	counted := time.Now()
	for {
		changed := fd.cluster.changes()
		var now subject
		if now.term, now.leader = fd.observeTerm(); !fd.cluster.isVoter() {
			now.leader = "" // and nobody to watch
		}
		if now != watched {
			unwatch()
			watched, unwatch = now, fd.watchLeader(now.term, now.leader)
		}
		pause := fd.beat()
		if settled := fd.cluster.KnowsLeader() && (fd.cluster.isVoter() || fd.cluster.Learner()); fd.checkLeader() && settled {
			pause = fd.cfg.Heartbeat // a notice may have been missed
		}
		select {
		case <-changed:
		case <-fd.wake:
		case <-time.After(pause):
		case <-fd.ctx.Done():
			return
		}
		if time.Since(counted) >= fd.beat() {
			counted = time.Now()
			fd.countLeaderlessBeat()
		}
	}
}

// observeTerm takes in Raft's term and leader, and returns the term and who was seen to
// lead it, "" if that is nobody or this node itself.
func (fd *failureDetector) observeTerm() (term uint64, leader string) {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	term, known := fd.cluster.raftTerm() // with mu held, so that no older one is noted after it
	if term != fd.term {
		fd.pace.next(time.Now(), fd.beat())
		fd.term, fd.leader, fd.liveness, fd.leaderlessBeats = term, "", peerproto.Pulse{}, 0
		fd.findings, fd.askedAt, fd.asks = nil, time.Time{}, 0
	}
	if known != "" {
		fd.leaderlessBeats, fd.metLeader = 0, true
		if fd.leader != known {
			fd.leader, fd.leaderSince, fd.liveness, fd.linkFault = known, time.Now(), peerproto.Pulse{}, ""
			fd.changes++
		}
	}
	if fd.leader == fd.id {
		return fd.term, ""
	}
	return fd.term, fd.leader
}

// countLeaderlessBeat counts a beat without a leader.
func (fd *failureDetector) countLeaderlessBeat() {
	_, known := fd.cluster.raftTerm()
	fd.mu.Lock()
	defer fd.mu.Unlock()
	if known == "" {
		fd.leaderlessBeats++
	}
}

// watchLeader watches the leader of a term, if there is one to watch, until the
// function it returns is called.
func (fd *failureDetector) watchLeader(term uint64, leader string) (stop func()) {
	if leader == "" {
		return func() {}
	}
	ctx, cancel := context.WithCancel(fd.ctx)
	fd.spawn(func() {
		fd.transport.Watch(ctx, leader, fd.beat(), func(p peerproto.Pulse) {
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

// wakeDetector makes the detector look soon.
func (fd *failureDetector) wakeDetector() {
	select {
	case fd.wake <- struct{}{}:
	default:
	}
}

// assessLeader says what this node finds of its present term, and why it finds that nobody
// leads it, if so. A node without a vote, or with a Raft that ended, finds nothing.
func (fd *failureDetector) assessLeader() (f leaderView, why string) {
	f.Term, _ = fd.observeTerm()
	if state := fd.cluster.State(); !fd.cluster.isVoter() || state != raft.Follower && state != raft.Candidate {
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
	f.Leaderless, f.Priority, f.Isolated = true, fd.cfg.LeaderPriority, fd.cluster.links().Isolated(fd.id) || fd.watchdog.losesRequests()
	f.Eligible = !stood && fd.handover.MayLead() && fd.cluster.State() == raft.Follower
	f.LastTerm, f.LastIndex = fd.cluster.lastEntry()
	return f, why
}

// whyLeaderless says why nobody leads the present term; empty when somebody may.
// Called with detector.mu held.
func (fd *failureDetector) whyLeaderless() string {
	timeout := graceBeats
	if !fd.metLeader {
		timeout = silentBeats
	}
	switch p := fd.liveness; {
	case fd.leader == fd.id:
	case fd.leader != "" && p.Refused:
		return "the leader's connection is lost, and its port refuses new ones"
	case fd.leader != "" && p.Replaced:
		return "the leader's process was replaced by another"
	case fd.leader != "" && p.Missed >= silentBeats:
		return "the leader is silent"
	case fd.leader != "" && p.Said.Unfit != "":
		return "the leader must not lead: " + p.Said.Unfit
	case fd.leader != "" && p.Said.Term == fd.term && !p.Said.Leads:
		return "the leader has stepped down"
	case fd.leader != "" && fd.linkFault != "":
		return fd.linkFault
	case fd.leaderlessBeats >= timeout:
		return "no leader is known"
	}
	return ""
}

// checkLeader acts if the present term is found leaderless. calm: it is not.
func (fd *failureDetector) checkLeader() (calm bool) {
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
	if chooseCandidate(found) == fd.id && fd.electionAllowed() && !fd.forceElection(mine, why, others, need) {
		fd.releaseTerm(mine.Term)
	}
	return false
}

// enterTerm has this voter follow another one, which finds a later term leaderless, into
// that: only voters of one term can agree on who is to lead next.
func (fd *failureDetector) enterTerm(mine leaderView, later pollAnswer) {
	if later.Term <= mine.Term {
		return
	}
	ctx, cancel := context.WithTimeout(fd.ctx, silentBeats*fd.beat())
	defer cancel()
	if err := fd.transport.InjectTerm(ctx, later.id, later.Term); err != nil {
		fd.log.Warn("Raft did not enter a later term", "term", later.Term, "error", err)
		return
	}
	fd.resetPolling()
}

// resetPolling notes that a majority finds the term leaderless: somebody is to stand, and if
// that fails it is tried again soon.
func (fd *failureDetector) resetPolling() {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	fd.asks = 0
}

// otherVoters lists the voters to ask, and how many voters, with this one, are a
// majority of all. The leader that is found dead is not asked, but counts.
func (fd *failureDetector) otherVoters() (others []string, need int) {
	others, self := fd.cluster.voters()
	need = (len(others)+self)/2 + 1
	fd.mu.Lock()
	defer fd.mu.Unlock()
	return slices.DeleteFunc(others, func(id string) bool { return id == fd.leader }), need
}

// stopPolling notes that there is nothing to ask, so that the next time there is it is
// asked at once.
func (fd *failureDetector) stopPolling() {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	fd.findings, fd.hasNews, fd.askedAt, fd.asks = nil, false, time.Time{}, 0
}

// mayPoll reports whether the other voters are to be asked now, and notes it: at once
// when there is something new, and else less and less often.
func (fd *failureDetector) mayPoll() bool {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	pause := min(graceBeats*fd.beat()<<min(fd.asks, 10), fd.cfg.Heartbeat)
	if !fd.hasNews && !fd.askedAt.IsZero() && time.Since(fd.askedAt) < pause {
		return false
	}
	if !fd.hasNews {
		fd.asks++
	}
	fd.askedAt, fd.hasNews = time.Now(), false
	return true
}

// pollAnswer is what another voter finds.
type pollAnswer struct {
	id string
	leaderView
	err error
}

// pollVoters tells the other voters what this one finds, and returns what each of them
// and this one find of the same term, and the latest finding of a later term without a
// leader. It waits for all, but once a majority finds the term leaderless no longer than
// half a beat.
func (fd *failureDetector) pollVoters(mine leaderView, others []string, need int) (found map[string]leaderView, later pollAnswer) {
	ctx, cancel := context.WithTimeout(fd.ctx, silentBeats*fd.beat())
	defer cancel()
	answers := fanOut(others, func(id string) pollAnswer {
		view, err := askMember[leaderView](ctx, fd.transport, id, methodAssessLeader, mine)
		return pollAnswer{id, view, err}
	})
	found = map[string]leaderView{fd.id: mine}
	var enough <-chan time.Time
	for range others {
		select {
		case s := <-answers:
			switch {
			case s.err != nil:
			case s.Term == mine.Term:
				found[s.id] = s.leaderView
			case s.Leaderless && s.Term > max(mine.Term, later.Term):
				later = s
			}
		case <-enough:
			return found, later
		case <-ctx.Done():
			return found, later
		}
		if enough == nil && countLeaderless(found) >= need {
			enough = time.After(fd.beat() / 2)
		}
	}
	return found, later
}

// answerAssessLeader serves methodAssessLeader: it takes in what another voter finds, and says what
// this one does. What it hears makes it ask, if it finds the same.
func (fd *failureDetector) answerAssessLeader(from string, theirs leaderView) (leaderView, error) {
	if err := fd.checkVoter(from); err != nil {
		return leaderView{}, err
	}
	mine, _ := fd.assessLeader()
	fd.mu.Lock()
	defer fd.mu.Unlock()
	// Also that of a later term, which this one may enter then.
	if known := fd.findings[from]; theirs.Leaderless && theirs.Term >= fd.term && (!known.Leaderless || known.Term < theirs.Term) {
		fd.hasNews = true
		fd.wakeDetector()
	}
	if fd.findings == nil {
		fd.findings = map[string]leaderView{}
	}
	fd.findings[from] = theirs
	return mine, nil
}

// checkVoter reports as an error that a node is no voter.
func (fd *failureDetector) checkVoter(id string) error {
	if !fd.cluster.IsVoter(id) {
		return errors.New("only voters may ask that, and " + id + " is none")
	}
	return nil
}

// Condition implements [Node.Condition].
func (fd *failureDetector) Condition() peerproto.Condition {
	c := peerproto.Condition{Term: fd.cluster.CurrentTerm()}
	c.Leads = fd.cluster.isLeader() // after the term: who leads it says so
	if err := fd.handover.Unfit(); err != nil {
		c.Unfit = cmp.Or(err.Error(), "no reason given")
	}
	return c
}

// checkLeaderLinks tells the failure detector whether the leader's links speak against it.
func (fd *failureDetector) checkLeaderLinks(links linkmap.Map) {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	was := fd.linkFault
	fd.linkFault = ""
	if fd.leader != "" && fd.leader != fd.id {
		if fault, against := links.AgainstLeader(fd.id, fd.leader, fd.leaderSince); against {
			fd.linkFault = fault.Describe(fd.cluster.nameOf).Problem
		}
	}
	if (was == "") != (fd.linkFault == "") {
		fd.wakeDetector()
	}
}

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

// failureDetector is what a node knows of whether its present term has a leader.
type failureDetector struct {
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

// detectFailures watches the leader, and acts when there is none.
func (n *Node) detectFailures() {
	v := &n.detector
	type subject struct {
		term   uint64
		leader string
	}
	var watched subject
	unwatch := func() {}
	defer func() { unwatch() }()
	counted := time.Now()
	for {
		changed := n.changes()
		var now subject
		if now.term, now.leader = n.observeTerm(); !n.isVoter() {
			now.leader = "" // and nobody to watch
		}
		if now != watched {
			unwatch()
			watched, unwatch = now, n.watchLeader(now.term, now.leader)
		}
		pause := n.beat()
		if settled := n.KnowsLeader() && (n.isVoter() || n.Learner()); n.checkLeader() && settled {
			pause = n.cfg.Heartbeat // a notice may have been missed
		}
		select {
		case <-changed:
		case <-v.wake:
		case <-time.After(pause):
		case <-n.ctx.Done():
			return
		}
		if time.Since(counted) >= n.beat() {
			counted = time.Now()
			n.countLeaderlessBeat()
		}
	}
}

// observeTerm takes in Raft's term and leader, and returns the term and who was seen to
// lead it, "" if that is nobody or this node itself.
func (n *Node) observeTerm() (term uint64, leader string) {
	v := &n.detector
	v.mu.Lock()
	defer v.mu.Unlock()
	term, known := n.raftTerm() // with mu held, so that no older one is noted after it
	if term != v.term {
		v.pace.next(time.Now(), n.beat())
		v.term, v.leader, v.liveness, v.leaderlessBeats = term, "", peerproto.Pulse{}, 0
		v.findings, v.askedAt, v.asks = nil, time.Time{}, 0
	}
	if known != "" {
		v.leaderlessBeats, v.metLeader = 0, true
		if v.leader != known {
			v.leader, v.leaderSince, v.liveness, v.linkFault = known, time.Now(), peerproto.Pulse{}, ""
			v.changes++
		}
	}
	if v.leader == n.id {
		return v.term, ""
	}
	return v.term, v.leader
}

// countLeaderlessBeat counts a beat without a leader.
func (n *Node) countLeaderlessBeat() {
	_, known := n.raftTerm()
	v := &n.detector
	v.mu.Lock()
	defer v.mu.Unlock()
	if known == "" {
		v.leaderlessBeats++
	}
}

// watchLeader watches the leader of a term, if there is one to watch, until the
// function it returns is called.
func (n *Node) watchLeader(term uint64, leader string) (stop func()) {
	if leader == "" {
		return func() {}
	}
	v := &n.detector
	ctx, cancel := context.WithCancel(n.ctx)
	n.loop(func() {
		n.parts.Transport.Watch(ctx, leader, n.beat(), func(p peerproto.Pulse) {
			v.mu.Lock()
			current := v.term == term && v.leader == leader
			if current {
				v.liveness = p
			}
			v.mu.Unlock()
			if current {
				n.wakeDetector()
			}
		})
	})
	return cancel
}

// wakeDetector makes the detector look soon.
func (n *Node) wakeDetector() {
	select {
	case n.detector.wake <- struct{}{}:
	default:
	}
}

// assessLeader says what this node finds of its present term, and why it finds that nobody
// leads it, if so. A node without a vote, or with a Raft that ended, finds nothing.
func (n *Node) assessLeader() (f leaderView, why string) {
	f.Term, _ = n.observeTerm()
	if state := n.raft.State(); !n.isVoter() || state != raft.Follower && state != raft.Candidate {
		return f, ""
	}
	v := &n.detector
	v.mu.Lock()
	if v.term == f.Term {
		why = n.whyLeaderless()
	}
	stood := v.lastStood >= f.Term
	v.mu.Unlock()
	if why == "" {
		return f, ""
	}
	f.Leaderless, f.Priority, f.Isolated = true, n.cfg.LeaderPriority, n.links().Isolated(n.id) || n.watchdog.losesRequests()
	f.Eligible = !stood && n.MayLead() && n.raft.State() == raft.Follower
	f.LastTerm, f.LastIndex = n.lastEntry()
	return f, why
}

// whyLeaderless says why nobody leads the present term; empty when somebody may.
// Called with detector.mu held.
func (n *Node) whyLeaderless() string {
	v := &n.detector
	patience := graceBeats
	if !v.metLeader {
		patience = silentBeats
	}
	switch p := v.liveness; {
	case v.leader == n.id:
	case v.leader != "" && p.Refused:
		return "the leader's connection is lost, and its port refuses new ones"
	case v.leader != "" && p.Replaced:
		return "the leader's process was replaced by another"
	case v.leader != "" && p.Missed >= silentBeats:
		return "the leader is silent"
	case v.leader != "" && p.Said.Unfit != "":
		return "the leader must not lead: " + p.Said.Unfit
	case v.leader != "" && p.Said.Term == v.term && !p.Said.Leads:
		return "the leader has stepped down"
	case v.leader != "" && v.linkFault != "":
		return v.linkFault
	case v.leaderlessBeats >= patience:
		return "no leader is known"
	}
	return ""
}

// checkLeader acts if the present term is found leaderless. calm: it is not.
func (n *Node) checkLeader() (calm bool) {
	mine, why := n.assessLeader()
	if why == "" {
		n.stopPolling()
		return true
	}
	if !n.mayPoll() {
		return false
	}
	others, need := n.otherVoters()
	found, later := n.pollVoters(mine, others, need)
	if countLeaderless(found) < need {
		n.enterTerm(mine, later)
		return false
	}
	n.resetPolling()
	if chooseCandidate(found) == n.id && n.electionAllowed() && !n.forceElection(mine, why, others, need) {
		n.releaseTerm(mine.Term)
	}
	return false
}

// enterTerm has this voter follow another one, which finds a later term leaderless, into
// that: only voters of one term can agree on who is to lead next.
func (n *Node) enterTerm(mine leaderView, later pollAnswer) {
	if later.Term <= mine.Term {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, silentBeats*n.beat())
	defer cancel()
	if err := n.parts.Transport.InjectTerm(ctx, later.id, later.Term); err != nil {
		n.log.Warn("Raft did not enter a later term", "term", later.Term, "error", err)
		return
	}
	n.resetPolling()
}

// resetPolling notes that a majority finds the term leaderless: somebody is to stand, and if
// that fails it is tried again soon.
func (n *Node) resetPolling() {
	n.detector.mu.Lock()
	defer n.detector.mu.Unlock()
	n.detector.asks = 0
}

// otherVoters lists the voters to ask, and how many voters, with this one, are a
// majority of all. The leader that is found dead is not asked, but counts.
func (n *Node) otherVoters() (others []string, need int) {
	others, self := n.voters()
	need = (len(others)+self)/2 + 1
	n.detector.mu.Lock()
	defer n.detector.mu.Unlock()
	return slices.DeleteFunc(others, func(id string) bool { return id == n.detector.leader }), need
}

// stopPolling notes that there is nothing to ask, so that the next time there is it is
// asked at once.
func (n *Node) stopPolling() {
	v := &n.detector
	v.mu.Lock()
	defer v.mu.Unlock()
	v.findings, v.hasNews, v.askedAt, v.asks = nil, false, time.Time{}, 0
}

// mayPoll reports whether the other voters are to be asked now, and notes it: at once
// when there is something new, and else less and less often.
func (n *Node) mayPoll() bool {
	v := &n.detector
	v.mu.Lock()
	defer v.mu.Unlock()
	pause := min(graceBeats*n.beat()<<min(v.asks, 10), n.cfg.Heartbeat)
	if !v.hasNews && !v.askedAt.IsZero() && time.Since(v.askedAt) < pause {
		return false
	}
	if !v.hasNews {
		v.asks++
	}
	v.askedAt, v.hasNews = time.Now(), false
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
func (n *Node) pollVoters(mine leaderView, others []string, need int) (found map[string]leaderView, later pollAnswer) {
	ctx, cancel := context.WithTimeout(n.ctx, silentBeats*n.beat())
	defer cancel()
	answers := fanOut(others, func(id string) pollAnswer {
		view, err := askMember[leaderView](ctx, n.parts.Transport, id, methodAssessLeader, mine)
		return pollAnswer{id, view, err}
	})
	found = map[string]leaderView{n.id: mine}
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
			enough = time.After(n.beat() / 2)
		}
	}
	return found, later
}

// answerAssessLeader serves methodAssessLeader: it takes in what another voter finds, and says what
// this one does. What it hears makes it ask, if it finds the same.
func (n *Node) answerAssessLeader(from string, theirs leaderView) (leaderView, error) {
	if err := n.checkVoter(from); err != nil {
		return leaderView{}, err
	}
	mine, _ := n.assessLeader()
	v := &n.detector
	v.mu.Lock()
	defer v.mu.Unlock()
	// Also that of a later term, which this one may enter then.
	if known := v.findings[from]; theirs.Leaderless && theirs.Term >= v.term && (!known.Leaderless || known.Term < theirs.Term) {
		v.hasNews = true
		n.wakeDetector()
	}
	if v.findings == nil {
		v.findings = map[string]leaderView{}
	}
	v.findings[from] = theirs
	return mine, nil
}

// checkVoter reports as an error that a node is no voter.
func (n *Node) checkVoter(id string) error {
	if !n.IsVoter(id) {
		return errors.New("only voters may ask that, and " + id + " is none")
	}
	return nil
}

// Condition is what this node tells those who watch it.
func (n *Node) Condition() peerproto.Condition {
	c := peerproto.Condition{Term: n.raft.CurrentTerm()}
	c.Leads = n.isLeader() // after the term: who leads it says so
	if err := n.Unfit(); err != nil {
		c.Unfit = cmp.Or(err.Error(), "no reason given")
	}
	return c
}

// judgeLeaderLinks tells the failure detector whether the leader's links speak against it.
func (n *Node) judgeLeaderLinks(links linkmap.Map) {
	v := &n.detector
	v.mu.Lock()
	defer v.mu.Unlock()
	was := v.linkFault
	v.linkFault = ""
	if v.leader != "" && v.leader != n.id {
		if fault, against := links.AgainstLeader(n.id, v.leader, v.leaderSince); against {
			v.linkFault = fault.Describe(n.nameOf).Problem
		}
	}
	if (was == "") != (v.linkFault == "") {
		n.wakeDetector()
	}
}

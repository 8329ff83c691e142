package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// The watchdog looks at what the leader's Raft achieves, not at what it believes. A member
// that answers must come further with the log, and a leader whom a majority answers must
// commit what it is given. Where that stands still nothing else would notice: heartbeats go
// on, so nobody holds an election. What it does about it goes one step further each time:
//
//  1. the connections are closed, and Raft begins anew on others;
//  2. the Raft instance is replaced: a member takes what it lacks as a copy and starts
//     again, and so does a leader, once another voter was told to lead;
//  3. where a member still comes no further, another voter leads. For one member no voter
//     gives leadership up twice within an hour.

// A leader whose requests are lost, on links that pass their probes, has another voter elected. The
// entries that did not get through are dropped then, so they hold up no later write.
//
// A leader may also commit entries and fail to apply them, so that no write gets its result. If
// another voter has applied more, leadership is transferred to that voter.

// watchdogPatience is how many election timeouts a member may make no progress before each step.
// The leader itself gets leaderPatience, since all writes wait for it.
const watchdogPatience, leaderPatience = 3, 2

// watchdogMaxPause bounds the pause between two steps that change nothing, which doubles
// behind the last one.
const watchdogMaxPause = 5 * time.Minute

const yieldAgain = time.Hour

// watchdog is what the leader remembers of those who stand still.
type watchdog struct {
	steps atomic.Uint64 // that were taken
	// applyStalled is set while leadership is transferred because this node applies nothing.
	applyStalled atomic.Bool
	// lostAt is when leadership was last given up because requests were lost.
	lostAt atomic.Pointer[time.Time]

	mu      sync.Mutex
	stalls  map[string]*stall    // guarded by mu; by member, and this node's own id where nothing is committed
	yielded map[string]time.Time // guarded by mu; when leadership was last given up for a member
}

// stall is a time in which something has come no further.
type stall struct {
	term, index uint64    // where it stands
	since       time.Time // it stands there
	steps       int       // taken since then
	next        time.Time // not before this the next one
	busy        bool      // a step is under way
}

// watchReplication looks after the members' progress, and the leader's own, until the node
// stops.
func (n *Node) watchReplication() {
	retry.Every(n.ctx, n.cfg.Heartbeat/4, func() {
		if term := n.raft.CurrentTerm(); n.isLeader() && !n.Disk().State.Down() {
			n.judgeProgress(term)
		} else {
			n.watchdog.forget()
		}
	})
}

func (w *watchdog) forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stalls = nil
}

// judgeProgress looks at all members once, as the leader of a term. While the leader itself
// commits nothing that comes first: what is done for members moves what it is judged by.
func (n *Node) judgeProgress(term uint64) {
	now, commit, last := time.Now(), n.raft.CommitIndex(), n.raft.LastIndex()
	answering, voters, moving, losing := 1, 1, false, false
	var behind []member
	links := n.links()
	for _, s := range n.servers() {
		id := string(s.ID)
		if id == n.id {
			continue
		}
		_, faulty := links.Fault(n.id, id) // no restart would repair that
		answers := n.answersWell(id, now) && !faulty
		r := n.parts.Transport.Replication(id)
		if r.Term != term {
			r.Index = 0
		}
		// A request on its way may take its time, unless earlier ones were rejected again and again.
		// While requests are lost, no restart would help.
		moves := r.Busy && r.Refusals < 3 || r.Failure != ""
		if answers && s.Suffrage == raft.Voter && r.Failure != "" && r.Index <= commit {
			losing = true
		}
		if s.Suffrage == raft.Voter {
			voters++
			moving = moving || moves
			if answers {
				answering++
			}
		}
		behind = append(behind, member{id, r.Index, answers && r.Index < last && !moves})
	}
	losing = losing && n.results(now).stalled > leaderPatience*n.cfg.Heartbeat && !n.raftLog.IsWriting(commit+1)
	n.watchdog.observe(lossStall, term, commit, losing && n.lostMajority(term, commit), now, 0, n.yieldForLoss)
	moving = moving || n.raftLog.IsWriting(commit+1) // who watches the disk knows what is too long
	stands := answering > voters/2 && !moving && (commit < last || n.group.FailedWithin(n.cfg.Heartbeat))
	n.watchdog.observe(n.id, term, commit, stands, now, leaderPatience*n.cfg.Heartbeat, n.renewLeader)
	applied, _ := n.parts.State.Applied()
	overtaken := applied < commit && n.voterAhead(applied) != ""
	n.watchdog.observe(applyStall, term, applied, overtaken, now, leaderPatience*n.cfg.Heartbeat, n.transferForApply)
	if n.watchdog.withoutProgress(n.id) > n.cfg.Heartbeat {
		return
	}
	for _, m := range behind {
		n.watchdog.observe(m.id, term, m.index, m.stands, now, n.patience()+4*n.parts.Transport.RoundTrip(m.id), n.unblockMember)
	}
}

// These are the keys in watchdog.stalls for a leader that applies nothing, and for one whose
// requests are lost. No member has such an id.
const applyStall, lossStall = "", " "

// lossMemory is for how long a node whose requests were lost stands back in elections.
const lossMemory = time.Minute

// lostMajority reports whether requests are lost on their way to so many voters that the others
// are no majority.
func (n *Node) lostMajority(term, commit uint64) bool {
	links := n.links()
	lost := 0
	for _, id := range links.Voters {
		r := n.parts.Transport.Replication(id)
		if _, faulty := links.Fault(n.id, id); faulty || r.Failure != "" && (r.Term != term || r.Index <= commit) {
			lost++
		}
	}
	return len(links.Voters)-lost < links.Majority()
}

// yieldForLoss tells the voter with the longest log to stand for election.
func (n *Node) yieldForLoss(string, int) {
	candidates := n.transferCandidates()
	slices.SortStableFunc(candidates, func(a, b string) int {
		return cmp.Compare(n.parts.Transport.Replication(b).Index, n.parts.Transport.Replication(a).Index)
	})
	links := n.links()
	for _, id := range candidates {
		if links.Isolated(id) {
			continue
		}
		n.log.Warn("another voter is to lead, because replication from this node fails", "to", n.nameOf(id), "error", n.parts.Transport.Replication(id).Failure)
		now := time.Now()
		n.watchdog.lostAt.Store(&now)
		if n.sendTimeoutNow(id) == nil {
			break
		}
	}
	retry.Sleep(n.ctx, n.cfg.Heartbeat) // the election takes a moment
}

// losesRequests reports whether this node has lately given up leadership for lost requests.
func (w *watchdog) losesRequests() bool {
	at := w.lostAt.Load()
	return at != nil && time.Since(*at) < lossMemory
}

// voterAhead returns a voter that could lead and has applied more than the given index, if any.
func (n *Node) voterAhead(applied uint64) string {
	for _, v := range n.fitVoters() {
		if r, ok := n.reports.get(v.id); ok && r.Applied > applied {
			return v.id
		}
	}
	return ""
}

// transferForApply transfers leadership because this node's state machine is stalled.
func (n *Node) transferForApply(string, int) {
	applied, _ := n.parts.State.Applied()
	to := n.voterAhead(applied)
	if to == "" {
		return
	}
	n.log.Warn("transferring leadership because this node does not apply committed entries", "to", n.nameOf(to), "applied", applied)
	n.watchdog.applyStalled.Store(true)
	defer n.watchdog.applyStalled.Store(false)
	ctx, cancel := context.WithTimeout(n.ctx, transferPatience)
	defer cancel()
	if err := n.transferLeadership(ctx, to); err != nil {
		n.log.Warn("leadership was not transferred", "to", n.nameOf(to), "error", err)
	}
}

// member is where the log of one ends, and whether that is to be further.
type member struct {
	id     string
	index  uint64
	stands bool
}

func (n *Node) patience() time.Duration { return watchdogPatience * n.cfg.Heartbeat }

// answersWell reports whether a member was heard just now, and could take entries.
func (n *Node) answersWell(id string, now time.Time) bool {
	link := n.parts.Transport.Link(id)
	r, ok := n.reports.get(id)
	return now.Sub(link.LastContact) < n.cfg.Heartbeat+n.parts.Transport.RoundTrip(id) && !link.Paused && (!ok || r.Disk != command.DiskFull && !r.Disk.Down())
}

// observe takes in where somebody stands, and whether that is to be further. When it has been
// nowhere else for patience, the next step is taken.
func (w *watchdog) observe(id string, term, index uint64, stands bool, now time.Time, patience time.Duration, step func(id string, step int)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.stalls[id]
	switch {
	case s != nil && s.busy:
	case !stands:
		delete(w.stalls, id)
	case s == nil || s.term != term || s.index != index:
		if w.stalls == nil {
			w.stalls = map[string]*stall{}
		}
		w.stalls[id] = &stall{term: term, index: index, since: now, next: now.Add(patience)}
	case now.After(s.next):
		s.busy = true
		s.steps++
		w.steps.Add(1)
		go func() {
			step(id, s.steps)
			w.mu.Lock()
			defer w.mu.Unlock()
			s.busy = false
			s.next = time.Now().Add(min(patience<<max(s.steps-3, 0), watchdogMaxPause))
		}()
	}
}

// withoutProgress is for how long a member has come no further though it answers.
func (w *watchdog) withoutProgress(id string) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.stalls[id]; s != nil {
		return time.Since(s.since)
	}
	return 0
}

// stalled is that time, 0 when it is not long.
func (n *Node) stalled(id string) time.Duration {
	if t := n.watchdog.withoutProgress(id); t > n.patience()+4*n.parts.Transport.RoundTrip(id) {
		return t
	}
	return 0
}

// unblockMember takes a step for a member that answers and comes no further.
func (n *Node) unblockMember(id string, step int) {
	log := n.log.With("member", id, "for", n.stalled(id).Round(time.Millisecond))
	var err error
	switch step {
	case 1:
		log.Warn("a member answers but comes no further: its connections are made anew")
		n.parts.Transport.CloseStreamsTo(id)
	case 2:
		log.Warn("a member answers but comes no further: it is to start anew")
		_, err = n.parts.Transport.Call(n.ctx, id, methodStartAnew, nil)
	default:
		if !n.watchdog.mayYield(id) {
			n.parts.Transport.CloseStreamsTo(id)
			return
		}
		log.Warn("a member answers but comes no further: another voter is to lead")
		ctx, cancel := context.WithTimeout(n.ctx, n.patience())
		defer cancel()
		err = n.StepDown(ctx)
	}
	if err != nil {
		log.Warn("that was of no use", "error", err)
	}
}

// mayYield reports whether leadership may be given up for a member, and notes that it is.
func (w *watchdog) mayYield(id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if at, before := w.yielded[id]; before && time.Since(at) < yieldAgain {
		return false
	}
	if w.yielded == nil {
		w.yielded = map[string]time.Time{}
	}
	w.yielded[id] = time.Now()
	return true
}

// renewLeader takes a step for this node, which leads and commits nothing.
func (n *Node) renewLeader(_ string, step int) {
	others, _ := n.voters()
	if step == 1 {
		n.log.Error("nothing is committed though a majority answers: connections are made anew")
		for _, id := range others {
			n.parts.Transport.CloseStreamsTo(id)
		}
		return
	}
	n.log.Error("nothing is committed though a majority answers: another voter is to lead, and this node starts anew")
	for _, id := range n.transferCandidates() {
		if n.sendTimeoutNow(id) == nil && pause(n.ctx) == nil && !n.isLeader() {
			break
		}
	}
	n.Restart("it led and committed nothing")
}

// answerStartAnew serves methodStartAnew: the leader's log does not reach this member. It
// takes a copy of what it lacks, and is started again with that.
func (n *Node) answerStartAnew(ctx context.Context, from string) error {
	if from != n.leaderID() {
		return errors.New("only the leader may ask that")
	}
	ctx, end := context.WithCancel(ctx)
	defer end()
	defer context.AfterFunc(n.ctx, end)()
	if err := n.takeMissing(ctx, from); err != nil {
		return fmt.Errorf("take a copy before the start: %w", err)
	}
	n.Restart("the leader's log did not reach it")
	return nil
}

// isApplyStalled reports whether leadership is being transferred because this node applies nothing.
func (w *watchdog) isApplyStalled() bool { return w.applyStalled.Load() }

// prune forgets the nodes for which gone returns true.
func (w *watchdog) prune(gone func(id string) bool) {
	pruneMap(&w.mu, &w.stalls, func(id string) bool { return id != applyStall && id != lossStall && gone(id) })
	pruneMap(&w.mu, &w.yielded, gone)
}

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
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/asynclog"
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

// memberStallHeartbeats is how many election timeouts a member may make no progress before each step.
// The leader itself gets leaderPatience, since all writes wait for it.
const memberStallHeartbeats, leaderStallHeartbeats = 3, 2

// watchdogMaxPause bounds the pause between two steps that change nothing, which doubles
// behind the last one.
const watchdogMaxPause = 5 * time.Minute

const yieldAgain = time.Hour

// watchdog runs on the leader, and acts when replication, commits or the state machine stall
// although the members respond.
type watchdog struct {
	*env
	state     StateReader
	transport interface {
		Caller
		LinkMonitor
		RaftControl
	}
	group     *groupcommit.Group
	raftLog   *asynclog.Log
	cluster   *clusterView
	reports   *reports
	transfers interface {
		fetchMissing(ctx context.Context, from string) error
	}
	disk         interface{ Disk() command.Disk }
	availability interface{ results(now time.Time) results }
	handover     interface {
		StepDown(ctx context.Context) error
		eligibleVoters() []transferCandidate
		sendTimeoutNow(id string) error
		transferCandidates() []string
		transferLeadership(ctx context.Context, to string) error
	}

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

// run looks after the members' progress, and the leader's own, until the node
// stops.
func (wd *watchdog) run() {
	retry.Every(wd.ctx, wd.cfg.Heartbeat/4, func() {
		if term := wd.cluster.CurrentTerm(); wd.cluster.isLeader() && !wd.disk.Disk().State.Down() {
			wd.checkProgress(term)
		} else {
			wd.forget()
		}
	})
}

func (wd *watchdog) forget() {
	wd.mu.Lock()
	defer wd.mu.Unlock()
	wd.stalls = nil
}

// checkProgress looks at all members once, as the leader of a term. While the leader itself
// commits nothing that comes first: what is done for members moves what it is judged by.
func (wd *watchdog) checkProgress(term uint64) {
	now, commit, last := time.Now(), wd.cluster.CommitIndex(), wd.cluster.LastIndex()
	answering, voters, moving, losing := 1, 1, false, false
	var behind []memberProgress
	links := wd.cluster.links()
	for _, s := range wd.cluster.servers() {
		id := string(s.ID)
		if id == wd.id {
			continue
		}
		_, faulty := links.Fault(wd.id, id) // no restart would repair that
		answers := wd.isResponsive(id, now) && !faulty
		r := wd.transport.Replication(id)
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
		behind = append(behind, memberProgress{id, r.Index, answers && r.Index < last && !moves})
	}
	losing = losing && wd.availability.results(now).stalled > leaderStallHeartbeats*wd.cfg.Heartbeat && !wd.raftLog.IsWriting(commit+1)
	wd.observe(lossStall, term, commit, losing && wd.lostMajority(term, commit), now, 0, wd.yieldForLoss)
	moving = moving || wd.raftLog.IsWriting(commit+1) // who watches the disk knows what is too long
	stalled := answering > voters/2 && !moving && (commit < last || wd.group.FailedWithin(wd.cfg.Heartbeat))
	wd.observe(wd.id, term, commit, stalled, now, leaderStallHeartbeats*wd.cfg.Heartbeat, wd.renewLeader)
	applied, _ := wd.state.Applied()
	overtaken := applied < commit && wd.voterAhead(applied) != ""
	wd.observe(applyStall, term, applied, overtaken, now, leaderStallHeartbeats*wd.cfg.Heartbeat, wd.transferForApply)
	if wd.withoutProgress(wd.id) > wd.cfg.Heartbeat {
		return
	}
	for _, m := range behind {
		wd.observe(m.id, term, m.index, m.stalled, now, wd.stallTimeout()+4*wd.transport.RoundTrip(m.id), wd.unblockMember)
	}
}

// These are the keys in watchdog.stalls for a leader that applies nothing, and for one whose
// requests are lost. No member has such an id.
const applyStall, lossStall = "", " "

// lossMemory is for how long a node whose requests were lost stands back in elections.
const lossMemory = time.Minute

// lostMajority reports whether requests are lost on their way to so many voters that the others
// are no majority.
func (wd *watchdog) lostMajority(term, commit uint64) bool {
	links := wd.cluster.links()
	lost := 0
	for _, id := range links.Voters {
		r := wd.transport.Replication(id)
		if _, faulty := links.Fault(wd.id, id); faulty || r.Failure != "" && (r.Term != term || r.Index <= commit) {
			lost++
		}
	}
	return len(links.Voters)-lost < links.Majority()
}

// yieldForLoss tells the voter with the longest log to stand for election.
func (wd *watchdog) yieldForLoss(string, int) {
	candidates := wd.handover.transferCandidates()
	slices.SortStableFunc(candidates, func(a, b string) int {
		return cmp.Compare(wd.transport.Replication(b).Index, wd.transport.Replication(a).Index)
	})
	links := wd.cluster.links()
	for _, id := range candidates {
		if links.Isolated(id) {
			continue
		}
		wd.log.Warn("another voter is to lead, because replication from this node fails", "to", wd.cluster.nameOf(id), "error", wd.transport.Replication(id).Failure)
		now := time.Now()
		wd.lostAt.Store(&now)
		if wd.handover.sendTimeoutNow(id) == nil {
			break
		}
	}
	retry.Sleep(wd.ctx, wd.cfg.Heartbeat) // the election takes a moment
}

// losesRequests reports whether this node has lately given up leadership for lost requests.
func (wd *watchdog) losesRequests() bool {
	at := wd.lostAt.Load()
	return at != nil && time.Since(*at) < lossMemory
}

// voterAhead returns a voter that could lead and has applied more than the given index, if any.
func (wd *watchdog) voterAhead(applied uint64) string {
	for _, v := range wd.handover.eligibleVoters() {
		if r, ok := wd.reports.get(v.id); ok && r.Applied > applied {
			return v.id
		}
	}
	return ""
}

// transferForApply transfers leadership because this node's state machine is stalled.
func (wd *watchdog) transferForApply(string, int) {
	applied, _ := wd.state.Applied()
	to := wd.voterAhead(applied)
	if to == "" {
		return
	}
	wd.log.Warn("transferring leadership because this node does not apply committed entries", "to", wd.cluster.nameOf(to), "applied", applied)
	wd.applyStalled.Store(true)
	defer wd.applyStalled.Store(false)
	ctx, cancel := context.WithTimeout(wd.ctx, briefTransferTimeout)
	defer cancel()
	if err := wd.handover.transferLeadership(ctx, to); err != nil {
		wd.log.Warn("leadership was not transferred", "to", wd.cluster.nameOf(to), "error", err)
	}
}

// memberProgress is where the log of one ends, and whether that is to be further.
type memberProgress struct {
	id      string
	index   uint64
	stalled bool
}

func (wd *watchdog) stallTimeout() time.Duration { return memberStallHeartbeats * wd.cfg.Heartbeat }

// isResponsive reports whether a member was heard just now, and could take entries.
func (wd *watchdog) isResponsive(id string, now time.Time) bool {
	link := wd.transport.Link(id)
	r, ok := wd.reports.get(id)
	return now.Sub(link.LastContact) < wd.cfg.Heartbeat+wd.transport.RoundTrip(id) && !link.Paused && (!ok || r.Disk != command.DiskFull && !r.Disk.Down())
}

// observe takes in where somebody stands, and whether that is to be further. When it has been
// nowhere else for patience, the next step is taken.
func (wd *watchdog) observe(id string, term, index uint64, stalled bool, now time.Time, timeout time.Duration, step func(id string, step int)) {
	wd.mu.Lock()
	defer wd.mu.Unlock()
	s := wd.stalls[id]
	switch {
	case s != nil && s.busy:
	case !stalled:
		delete(wd.stalls, id)
	case s == nil || s.term != term || s.index != index:
		if wd.stalls == nil {
			wd.stalls = map[string]*stall{}
		}
		wd.stalls[id] = &stall{term: term, index: index, since: now, next: now.Add(timeout)}
	case now.After(s.next):
		s.busy = true
		s.steps++
		wd.steps.Add(1)
		go func() {
			step(id, s.steps)
			wd.mu.Lock()
			defer wd.mu.Unlock()
			s.busy = false
			s.next = time.Now().Add(min(timeout<<max(s.steps-3, 0), watchdogMaxPause))
		}()
	}
}

// withoutProgress is for how long a member has come no further though it answers.
func (wd *watchdog) withoutProgress(id string) time.Duration {
	wd.mu.Lock()
	defer wd.mu.Unlock()
	if s := wd.stalls[id]; s != nil {
		return time.Since(s.since)
	}
	return 0
}

// stalled is that time, 0 when it is not long.
func (wd *watchdog) stalled(id string) time.Duration {
	if t := wd.withoutProgress(id); t > wd.stallTimeout()+4*wd.transport.RoundTrip(id) {
		return t
	}
	return 0
}

// unblockMember takes a step for a member that answers and comes no further.
func (wd *watchdog) unblockMember(id string, step int) {
	log := wd.log.With("member", id, "for", wd.stalled(id).Round(time.Millisecond))
	var err error
	switch step {
	case 1:
		log.Warn("a member answers but comes no further: its connections are made anew")
		wd.transport.CloseStreamsTo(id)
	case 2:
		log.Warn("a member answers but comes no further: it is to start anew")
		_, err = wd.transport.Call(wd.ctx, id, methodRestart, nil)
	default:
		if !wd.mayYield(id) {
			wd.transport.CloseStreamsTo(id)
			return
		}
		log.Warn("a member answers but comes no further: another voter is to lead")
		ctx, cancel := context.WithTimeout(wd.ctx, wd.stallTimeout())
		defer cancel()
		err = wd.handover.StepDown(ctx)
	}
	if err != nil {
		log.Warn("that was of no use", "error", err)
	}
}

// mayYield reports whether leadership may be given up for a member, and notes that it is.
func (wd *watchdog) mayYield(id string) bool {
	wd.mu.Lock()
	defer wd.mu.Unlock()
	if at, before := wd.yielded[id]; before && time.Since(at) < yieldAgain {
		return false
	}
	if wd.yielded == nil {
		wd.yielded = map[string]time.Time{}
	}
	wd.yielded[id] = time.Now()
	return true
}

// renewLeader takes a step for this node, which leads and commits nothing.
func (wd *watchdog) renewLeader(_ string, step int) {
	others, _ := wd.cluster.voters()
	if step == 1 {
		wd.log.Error("nothing is committed though a majority answers: connections are made anew")
		for _, id := range others {
			wd.transport.CloseStreamsTo(id)
		}
		return
	}
	wd.log.Error("nothing is committed though a majority answers: another voter is to lead, and this node starts anew")
	for _, id := range wd.handover.transferCandidates() {
		if wd.handover.sendTimeoutNow(id) == nil && pause(wd.ctx) == nil && !wd.cluster.isLeader() {
			break
		}
	}
	wd.Restart("it led and committed nothing")
}

// answerRestart serves methodStartAnew: the leader's log does not reach this member. It
// takes a copy of what it lacks, and is started again with that.
func (wd *watchdog) answerRestart(ctx context.Context, from string) error {
	if from != wd.cluster.leaderID() {
		return errors.New("only the leader may ask that")
	}
	ctx, end := context.WithCancel(ctx)
	defer end()
	defer context.AfterFunc(wd.ctx, end)()
	if err := wd.transfers.fetchMissing(ctx, from); err != nil {
		return fmt.Errorf("take a copy before the start: %w", err)
	}
	wd.Restart("the leader's log did not reach it")
	return nil
}

// isApplyStalled reports whether leadership is being transferred because this node applies nothing.
func (wd *watchdog) isApplyStalled() bool { return wd.applyStalled.Load() }

// prune forgets the nodes for which gone returns true.
func (wd *watchdog) prune(gone func(id string) bool) {
	pruneMap(&wd.mu, &wd.stalls, func(id string) bool { return id != applyStall && id != lossStall && gone(id) })
	pruneMap(&wd.mu, &wd.yielded, gone)
}

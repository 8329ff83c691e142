package failover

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
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/asynclog"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
	"github.com/holdfast-db/holdfast/node/internal/replica"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// The watchdog checks that the leader's Raft instance actually makes progress. The log of a member
// that responds must advance, and a leader to which a majority responds must commit its entries.
// Nothing else would notice such a stall: heartbeats continue, so no election takes place. The
// watchdog escalates in steps for as long as the stall lasts:
//
//  1. It closes the connections, so that Raft opens new ones.
//  2. It has the Raft instance replaced. A stalled member fetches the missing data by state
//     transfer and restarts. A stalled leader tells another voter to start an election and
//     restarts.
//  3. If a member still makes no progress, it transfers leadership. A voter gives up leadership at
//     most once an hour for the same member.
//
// If the leader's requests are lost on links that pass their probes, the watchdog has another voter
// elected. The entries that did not get through are then discarded, so they do not block later
// writes.
//
// A leader may also commit entries but fail to apply them, so that no write gets its result. If
// another voter has applied more, the watchdog transfers leadership to that voter.

// memberStallHeartbeats is the number of heartbeat timeouts for which a member may make no progress
// before each step of the watchdog. leaderStallHeartbeats is the same limit for the leader. It is
// lower because all writes wait for the leader.
const memberStallHeartbeats, leaderStallHeartbeats = 3, 2

// maxStepDelay is the longest delay between two steps for the same stall. After the third step, the
// delay doubles each time.
const maxStepDelay = 5 * time.Minute

// minYieldInterval is the minimum time between two leadership transfers for the same member.
const minYieldInterval = time.Hour

// Watchdog runs on the leader, and acts when replication, commits or the state machine stall
// although the members respond.
type Watchdog struct {
	*core.Env
	state     core.StateReader
	transport interface {
		core.MonitoredCaller
		core.RaftControl
	}
	group        *groupcommit.Group
	raftLog      *asynclog.Log
	cluster      *core.ClusterView
	reports      *core.Reports
	transfers    *replica.StateTransfer
	disk         *storage.DiskMonitor
	availability *core.Availability
	handover     *handover.Handover

	Steps atomic.Uint64 // number of steps taken
	// lostAt is when this node last gave up leadership because its requests were lost.
	lostAt atomic.Pointer[time.Time]

	mu sync.Mutex
	// stalls is keyed by member ID. A leader that commits nothing is recorded under its own ID; see
	// also applyStall and lossStall. Guarded by mu.
	stalls map[string]*stall
	// yielded holds when leadership was last given up because of each member. Guarded by mu.
	yielded map[string]time.Time
}

// stall describes a period in which a member or the leader has made no progress.
type stall struct {
	term, index uint64    // the position that does not advance
	since       time.Time // when the stall began
	steps       int       // number of steps taken so far
	next        time.Time // the earliest time for the next step
	busy        bool      // whether a step is running
}

// Run checks the progress of the members and of this node while it leads, until the node stops.
func (wd *Watchdog) Run() {
	retry.Every(wd.Ctx, wd.Cfg.Heartbeat/4, func() {
		term := wd.cluster.CurrentTerm()
		if wd.cluster.IsLeader() && !wd.disk.Disk().State.Down() {
			wd.checkProgress(term)
		} else {
			wd.forget()
		}
	})
}

func (wd *Watchdog) forget() {
	wd.mu.Lock()
	defer wd.mu.Unlock()
	clear(wd.stalls)
}

// checkProgress checks this node, which leads in term, and all members once. While the leader
// itself commits nothing, no step is taken for a member, because such a step would disturb the
// signals by which the leader's stall is detected.
func (wd *Watchdog) checkProgress(term uint64) {
	now, commit, last := time.Now(), wd.cluster.CommitIndex(), wd.cluster.LastIndex()
	answering, voters, moving, losing := 1, 1, false, false
	var behind []memberPosition
	links := wd.cluster.Links()
	for _, s := range wd.cluster.Servers() {
		id := string(s.ID)
		if id == wd.ID {
			continue
		}
		_, faulty := links.Fault(wd.ID, id) // a restart would not repair a faulty link
		answers := wd.isResponsive(id, now) && !faulty
		r := wd.transport.Replication(id)
		if r.Term != term {
			r.Index = 0
		}

		// The member does not count as stalled while a request to it is in flight, which may take a
		// long time, unless it has repeatedly rejected earlier requests. Nor does it count as
		// stalled while requests to it fail, because restarting the member does not help if
		// requests are lost.
		moves := (r.Busy && r.Refusals < 3) || r.Failure != ""
		if answers && s.Suffrage == raft.Voter && r.Failure != "" && r.Index <= commit {
			losing = true
		}
		if s.Suffrage == raft.Voter {
			voters++
			// Slow or lost requests explain uncommitted entries, but not why the leader rejects new ones.
			moving = moving || (moves && commit < last)
			if answers {
				answering++
			}
		}
		behind = append(behind, memberPosition{id, r.Index, answers && r.Index < last && !moves})
	}

	losing = losing && wd.availability.Results(now).Stalled > leaderStallHeartbeats*wd.Cfg.Heartbeat && !wd.raftLog.IsWriting(commit+1)
	wd.observe(lossStall, term, commit, losing && wd.lostMajority(term, commit), now, 0, wd.yieldForLoss)

	moving = moving || wd.raftLog.IsWriting(commit+1) // the disk monitor handles a slow append
	stalled := answering > voters/2 && !moving && (commit < last || wd.group.FailedWithin(wd.Cfg.Heartbeat))
	wd.observe(wd.ID, term, commit, stalled, now, leaderStallHeartbeats*wd.Cfg.Heartbeat, wd.unblockLeader)

	applied, _ := wd.state.Applied()
	overtaken := applied < commit && wd.voterAhead(applied) != ""
	wd.observe(applyStall, term, applied, overtaken, now, leaderStallHeartbeats*wd.Cfg.Heartbeat, wd.yieldForApply)

	if wd.withoutProgress(wd.ID) > wd.Cfg.Heartbeat {
		return
	}
	for _, m := range behind {
		wd.observe(m.id, term, m.index, m.stalled, now, wd.stallTimeout()+4*wd.transport.RoundTrip(m.id), wd.unblockMember)
	}
}

// applyStall and lossStall are the keys in Watchdog.stalls for a leader that applies nothing, and
// for a leader whose requests are lost. Neither can be a member's ID.
const applyStall, lossStall = "", " "

// lossMemory is how long a node stays the last choice in forced elections, after it has given up
// leadership because its requests were lost.
const lossMemory = time.Minute

// lostMajority reports whether requests to so many voters are lost that the remaining voters are
// not a majority.
func (wd *Watchdog) lostMajority(term, commit uint64) bool {
	links := wd.cluster.Links()
	lost := 0
	for _, id := range links.Voters {
		r := wd.transport.Replication(id)
		if _, faulty := links.Fault(wd.ID, id); faulty || (r.Failure != "" && (r.Term != term || r.Index <= commit)) {
			lost++
		}
	}
	return len(links.Voters)-lost < links.Majority()
}

// yieldForLoss tells the voter with the longest log to start an election. It skips voters that are
// isolated by faulty links.
func (wd *Watchdog) yieldForLoss(string, int) {
	candidates := wd.handover.Candidates()
	slices.SortStableFunc(candidates, func(a, b string) int {
		return cmp.Compare(wd.transport.Replication(b).Index, wd.transport.Replication(a).Index)
	})
	links := wd.cluster.Links()
	for _, id := range candidates {
		if links.Isolated(id) {
			continue
		}
		wd.Log.Warn("transferring leadership because replication from this node fails",
			"to", wd.cluster.NameOf(id), "error", wd.transport.Replication(id).Failure)
		now := time.Now()
		wd.lostAt.Store(&now)
		if wd.handover.SendTimeoutNow(id) == nil {
			break
		}
	}
	retry.Sleep(wd.Ctx, wd.Cfg.Heartbeat) // give the election time to finish
}

// losesRequests reports whether this node has given up leadership within lossMemory because its
// requests were lost.
func (wd *Watchdog) losesRequests() bool {
	at := wd.lostAt.Load()
	return at != nil && time.Since(*at) < lossMemory
}

// voterAhead returns a voter that is eligible to lead and has applied more than the given index, or
// "" if there is none.
func (wd *Watchdog) voterAhead(applied uint64) string {
	for _, v := range wd.handover.EligibleVoters() {
		if r, ok := wd.reports.Get(v.ID); ok && r.Applied > applied {
			return v.ID
		}
	}
	return ""
}

// yieldForApply transfers leadership because this node's state machine is stalled.
func (wd *Watchdog) yieldForApply(string, int) {
	applied, _ := wd.state.Applied()
	to := wd.voterAhead(applied)
	if to == "" {
		return
	}
	wd.Log.Warn("transferring leadership because this node does not apply committed entries", "to", wd.cluster.NameOf(to), "applied", applied)
	wd.Facts.ApplyStalled.Store(true)
	defer wd.Facts.ApplyStalled.Store(false)
	if err := wd.handover.YieldWithin(handover.BriefTimeout, to); err != nil {
		wd.Log.Warn("cannot transfer leadership", "to", wd.cluster.NameOf(to), "error", err)
	}
}

// memberPosition holds the last index that a member has acknowledged, and whether the member is
// stalled there.
type memberPosition struct {
	id      string
	index   uint64
	stalled bool
}

func (wd *Watchdog) stallTimeout() time.Duration { return memberStallHeartbeats * wd.Cfg.Heartbeat }

// isResponsive reports whether a member has been heard from recently and is able to accept entries.
func (wd *Watchdog) isResponsive(id string, now time.Time) bool {
	link := wd.transport.Link(id)
	r, ok := wd.reports.Get(id)
	diskAccepts := !ok || (r.Disk != command.DiskFull && !r.Disk.Down())
	return now.Sub(link.LastContact) < wd.Cfg.Heartbeat+wd.transport.RoundTrip(id) && !link.Paused && diskAccepts
}

// observe records the log position of a member or of the leader, and whether it is stalled there.
// The id argument is its key in wd.stalls. Once a stall has lasted for the timeout at the same term
// and index, observe calls the function step in a new goroutine. It passes the number of the
// recovery step, starting at 1.
func (wd *Watchdog) observe(id string, term, index uint64, stalled bool, now time.Time, timeout time.Duration, step func(id string, step int)) {
	wd.mu.Lock()
	defer wd.mu.Unlock()
	s := wd.stalls[id]
	switch {
	case s != nil && s.busy:
	case !stalled:
		delete(wd.stalls, id)
	case s == nil || s.term != term || s.index != index:
		wd.stalls[id] = &stall{term: term, index: index, since: now, next: now.Add(timeout)}
	case now.After(s.next):
		s.busy = true
		s.steps++
		wd.Steps.Add(1)
		go func() {
			step(id, s.steps)
			wd.mu.Lock()
			defer wd.mu.Unlock()
			s.busy = false
			s.next = time.Now().Add(min(timeout<<min(max(s.steps-3, 0), 16), maxStepDelay))
		}()
	}
}

// withoutProgress returns how long a responsive member has made no progress, or 0 if it is not
// stalled.
func (wd *Watchdog) withoutProgress(id string) time.Duration {
	wd.mu.Lock()
	defer wd.mu.Unlock()
	if s := wd.stalls[id]; s != nil {
		return time.Since(s.since)
	}
	return 0
}

// Stalled is like withoutProgress, but returns 0 until the stall has lasted longer than the timeout
// for members.
func (wd *Watchdog) Stalled(id string) time.Duration {
	if t := wd.withoutProgress(id); t > wd.stallTimeout()+4*wd.transport.RoundTrip(id) {
		return t
	}
	return 0
}

// unblockMember takes the given step for a member that responds but makes no progress.
func (wd *Watchdog) unblockMember(id string, step int) {
	log := wd.Log.With("member", id, "for", wd.Stalled(id).Round(time.Millisecond))
	var err error
	switch step {
	case 1:
		log.Warn("replication to a reachable member is stalled; reconnecting")
		wd.transport.CloseStreamsTo(id)
	case 2:
		log.Warn("replication to a reachable member is stalled; asking it to restart")
		_, err = wd.transport.Call(wd.Ctx, id, peerproto.MethodRestart, nil)
	default:
		if !wd.mayYield(id) {
			wd.transport.CloseStreamsTo(id)
			return
		}
		log.Warn("replication to a reachable member is stalled; transferring leadership")
		ctx, cancel := context.WithTimeout(wd.Ctx, wd.stallTimeout())
		defer cancel()
		err = wd.handover.StepDown(ctx)
	}
	if err != nil {
		log.Warn("cannot resume stalled replication", "error", err)
	}
}

// mayYield reports whether this node may give up leadership because of the given member, and if so
// records that it does.
func (wd *Watchdog) mayYield(id string) bool {
	wd.mu.Lock()
	defer wd.mu.Unlock()
	if at, before := wd.yielded[id]; before && time.Since(at) < minYieldInterval {
		return false
	}
	wd.yielded[id] = time.Now()
	return true
}

// unblockLeader takes the given step for this node, which leads but commits nothing.
func (wd *Watchdog) unblockLeader(_ string, step int) {
	others, _ := wd.cluster.Voters()
	if step == 1 {
		wd.Log.Error("commits are stalled although a majority of the voters responds; reconnecting")
		for _, id := range others {
			wd.transport.CloseStreamsTo(id)
		}
		return
	}
	wd.Log.Error("commits are stalled although a majority of the voters responds; transferring leadership and restarting")
	for _, id := range wd.handover.Candidates() {
		if wd.handover.SendTimeoutNow(id) == nil && core.AwaitRetry(wd.Ctx) == nil && !wd.cluster.IsLeader() {
			break
		}
	}
	wd.Restart("commits were stalled while this node was the leader")
}

// AnswerRestart serves MethodRestart, which the leader sends when replication to this member is
// stalled. The member fetches the missing data by state transfer, and then restarts.
func (wd *Watchdog) AnswerRestart(ctx context.Context, from string) error {
	if from != wd.cluster.LeaderID() {
		return errors.New("only the leader may request a restart")
	}
	ctx, end := context.WithCancel(ctx)
	defer end()
	defer context.AfterFunc(wd.Ctx, end)()
	if err := wd.transfers.FetchMissing(ctx, from); err != nil {
		return fmt.Errorf("state transfer before the restart: %w", err)
	}
	wd.Restart("replication from the leader was stalled")
	return nil
}

// Prune forgets the nodes for which gone returns true.
func (wd *Watchdog) Prune(gone func(id string) bool) {
	core.PruneMap(&wd.mu, wd.stalls, func(id string) bool { return id != applyStall && id != lossStall && gone(id) })
	core.PruneMap(&wd.mu, wd.yielded, gone)
}

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/linkmap"
)

// A node is available if it can get a write committed and can serve a read of the current state.
// Otherwise it is degraded. The node decides that from observed results: whether the leader
// responds to its freshness probes, whether it applies the index that the leader returns, whether
// the leader commits its entries, and whether full-size messages pass between it and the leader.

// These limits are the numbers of heartbeat timeouts for which each kind of problem may last before
// the node counts as degraded. A normal failover takes less time.
const (
	silentLeaderLimit = 3
	commitStallLimit  = 3 // if the cause is known; otherwise Config.Wait applies
	behindLimit       = 5
)

// maxAwaited limits the number of commit indexes that availability tracks while the node is behind.
const maxAwaited = 64

// availability decides from the results of probes and writes whether this node is degraded.
type availability struct {
	*env
	state     StateReader
	transport LinkMonitor
	cluster   *clusterView
	reports   *reports
	pauser    interface{ Paused() bool }
	disk      interface{ Disk() command.Disk }

	// rejecting is set while writes are rejected early; see awaitAvailability.
	rejecting atomic.Bool
	// lostWrite is the last large write that failed on its way to the leader. It is cleared when a
	// write of at least that size succeeds. Probes alone would miss such a failure, because some
	// links fail only on messages that are larger than a probe.
	lostWrite atomic.Pointer[lostWrite]

	mu           sync.Mutex // guards the fields below
	failingSince time.Time  // start of the first of the failed freshness probes; zero after a success
	failure      error      // the error of the last probe
	silent       bool       // whether probes have failed past the limit, with no success since
	leaderSays   string     // why the leader commits nothing, according to its last response
	awaited      []awaitedIndex
	caughtUp     bool // whether an awaited index has been applied since the start

	commit uint64 // the commit index, while this node leads
	// stalledSince is the time since which the commit index has been stuck below the log's last
	// index. It is zero if commits are not stalled.
	stalledSince time.Time
}

// lostWrite is a forwarded write that failed after its connection had broken.
type lostWrite struct {
	leader string
	term   uint64
	bytes  int
	at     time.Time
}

const (
	// largeWrite is the minimum size in bytes of a lost write that makes the node degraded.
	// Freshness probes detect the faults that affect smaller writes.
	largeWrite = 10 << 10
	// lostWriteMemory is the number of heartbeat timeouts for which a lost write keeps the node
	// degraded.
	lostWriteMemory = 20
)

// recordWrite records the outcome of a write of the given size. lost is nil unless the write's connection
// broke.
func (av *availability) recordWrite(bytes int, lost *lostWrite, err error) {
	switch last := av.lostWrite.Load(); {
	case err == nil && last != nil && bytes >= last.bytes:
		av.lostWrite.CompareAndSwap(last, nil)
	case err != nil && lost != nil && bytes >= largeWrite:
		lost.at = time.Now()
		av.lostWrite.Store(lost)
	}
}

// awaitedIndex is a commit index that the leader has returned to a probe, and that this node has
// not applied yet.
type awaitedIndex struct {
	index uint64
	since time.Time
	// outage is the start of the failed probes that came right before this one, if there were any.
	// afterSilence is set if they failed for long enough to make the node degraded.
	outage       time.Time
	afterSilence bool
}

// recordProbe records the result of a freshness probe.
func (av *availability) recordProbe(began time.Time, index uint64, leaderSays string, err error) {
	av.mu.Lock()
	defer av.mu.Unlock()
	if av.failure, av.leaderSays = err, leaderSays; err != nil {
		av.failingSince = cmp.Or(av.failingSince, began)
		return
	}
	for i := range av.awaited { // the leader's index goes down if all voters are rolled back
		av.awaited[i].index = min(av.awaited[i].index, index)
	}
	if len(av.awaited) == maxAwaited {
		av.awaited[maxAwaited-1].index = index // keep the older time, so that the lag is never understated
	} else {
		av.awaited = append(av.awaited, awaitedIndex{index, time.Now(), av.failingSince, av.silent})
	}
	av.failingSince, av.silent = time.Time{}, false
}

// silentFor reports whether freshness probes have been failing for longer than limit. Once it has
// returned true, it keeps doing so until a probe succeeds. Otherwise the node would appear to
// recover when limit grows, which happens when a long round trip is first measured.
func (av *availability) silentFor(limit time.Duration, now time.Time) bool {
	av.mu.Lock()
	defer av.mu.Unlock()
	av.silent = av.silent || !av.failingSince.IsZero() && now.Sub(av.failingSince) > limit
	return av.silent
}

// recordCommit records the leader's commit index and last index, to detect when commits stall.
func (av *availability) recordCommit(leads bool, commit, last uint64, now time.Time) {
	av.mu.Lock()
	defer av.mu.Unlock()
	switch {
	case !leads || commit >= last:
		av.stalledSince = time.Time{}
	case commit != av.commit || av.stalledSince.IsZero():
		av.commit, av.stalledSince = commit, now
	}
}

// results is a snapshot of the observations in availability. It includes three durations: how long
// probes have been failing, how long this node has been behind the leader, and how long commits
// have been stalled.
type results struct {
	failing, behind, stalled time.Duration
	failure                  error
	leaderSays               string
	caughtUp                 bool
	// A response from the leader does not end an outage, because reads succeed only once this node
	// has applied the index in it. Until then, outage is the time since the outage began, and
	// afterSilence is set if the outage has already made the node degraded.
	outage       time.Duration
	afterSilence bool
}

// trailingLimit is how long a node may be behind before it asks the leader for revocations. It does
// not grow with the round-trip time, because a slow link is the usual reason to ask.
const trailingLimit = 3 * time.Second

// trails reports whether this node has not been known to be current for longer than trailingLimit.
// Failed probes count, because probes time out on a link that is busy with large entries.
func (r results) trails() bool { return max(r.behind, r.failing, r.outage) > trailingLimit }

func (av *availability) resultsAt(applied uint64, now time.Time) results {
	av.mu.Lock()
	defer av.mu.Unlock()
	before := len(av.awaited)
	av.awaited = slices.DeleteFunc(av.awaited, func(w awaitedIndex) bool { return w.index <= applied })
	av.caughtUp = av.caughtUp || len(av.awaited) < before
	age := func(since time.Time) time.Duration { return now.Sub(cmp.Or(since, now)) }
	r := results{failing: age(av.failingSince), stalled: age(av.stalledSince), failure: av.failure, leaderSays: av.leaderSays, caughtUp: av.caughtUp}
	if len(av.awaited) > 0 {
		r.behind = age(av.awaited[0].since)
	}
	for _, w := range av.awaited {
		r.outage, r.afterSilence = max(r.outage, age(w.outage)), r.afterSilence || w.afterSilence
	}
	return r
}

func (av *availability) results(now time.Time) results {
	applied, _ := av.state.Applied()
	return av.resultsAt(applied, now)
}

// inTrouble reports whether probes have failed, or this node has lagged, enough to justify a search
// for a faulty link.
func (av *availability) inTrouble(now time.Time) bool {
	r := av.results(now)
	return r.failure != nil && (av.cluster.KnowsLeader() || r.failing > av.cfg.Heartbeat) || r.behind > av.cluster.remoteTimeout(2*av.cfg.Heartbeat, 2)
}

// problemKind classifies the reasons for which a node can be degraded.
type problemKind uint8

const (
	noProblem problemKind = iota
	problemNotJoined
	problemCutOff   // a node at a remote site reaches no voter
	problemNoQuorum // the node reaches fewer than a majority of the voters
	problemNoLeader // the leader is unknown or silent for another reason
	problemNoCommits
	problemLink
	problemBehind
	problemCatchingUp // the leader responds again after an outage, but reads do not succeed yet
)

// problem describes why a node is degraded.
type problem struct {
	kind   problemKind
	text   string
	lasted time.Duration // how long the problem has lasted, if that is known
	// rejectWrites is set if writes have been failing for so long that new writes should fail early
	// instead of waiting.
	rejectWrites bool
}

// err returns the error for a request that has failed because of the problem. The error's hint has
// the remedy.
func (p problem) err() error {
	return command.ErrNoLeader.With("%s", p.text)
}

// problem returns the reason why this node is degraded. Its kind is noProblem if the node is
// available.
func (av *availability) problem(links linkmap.Map, now time.Time) problem {
	if av.pauser.Paused() || av.Failure() != nil {
		return problem{} // these two states are reported separately
	}
	r, leader := av.results(now), av.cluster.leaderID()
	if stall := av.commitStall(links, r); stall != "" {
		return problem{kind: problemNoCommits, text: stall, lasted: r.stalled, rejectWrites: true}
	}
	if r.leaderSays != "" && leader != av.id {
		return problem{kind: problemNoCommits, text: r.leaderSays, rejectWrites: true}
	}
	if r.failure != nil && av.silentFor(av.cluster.remoteTimeout(silentLeaderLimit*av.cfg.Heartbeat, 2), now) {
		p := problem{kind: problemNoLeader}
		if leader == "" {
			p = av.leaderless(links, r)
		} else {
			p.text = av.silentLeader(links, leader, r)
		}
		p.lasted, p.rejectWrites = r.failing, r.failing > av.cluster.remoteTimeout(av.cfg.Wait, 6)
		return p
	}
	if faults := largeMessageFaults(links, av.id, leader); len(faults) > 0 {
		return problem{kind: problemLink, text: "large writes cannot be committed" + av.because(faults)}
	}
	if lost := av.lostWrite.Load(); lost != nil && lost.term == av.cluster.CurrentTerm() && now.Sub(lost.at) < lostWriteMemory*av.cfg.Heartbeat {
		return problem{kind: problemLink, text: fmt.Sprintf("large writes cannot be committed: the connection from %s to %s broke while it carried a write of %d KiB",
			av.cfg.Self.Name, av.cluster.nameOf(lost.leader), lost.bytes>>10)}
	}
	switch limit := av.cluster.remoteTimeout(behindLimit*av.cfg.Heartbeat, 2); {
	case r.behind > limit:
		return problem{kind: problemBehind, text: fmt.Sprintf("this node's replica is at least %v behind the leader%s", r.behind.Truncate(time.Second), av.whyBehind(links, leader))}
	case r.afterSilence || r.outage > limit:
		return problem{kind: problemCatchingUp, text: fmt.Sprintf("this node lost contact with the leader %v ago, and has not caught up since%s", r.outage.Truncate(time.Second), av.whyBehind(links, leader))}
	}
	return problem{}
}

// largeMessageFaults returns the link faults that keep large writes sent to the node self from
// being committed.
func largeMessageFaults(links linkmap.Map, self, leader string) []peerproto.LinkProbe {
	faults := links.Between(self, leader)
	if self == leader && links.Isolated(self) {
		faults = links.Faulty(self)
	}
	return slices.DeleteFunc(faults, func(p peerproto.LinkProbe) bool { return !p.State.LosesLargeMessages() })
}

// commitStall returns the reason why this node, as the leader, commits nothing. It returns "" if
// commits are not stalled.
func (av *availability) commitStall(links linkmap.Map, r results) string {
	if r.stalled <= commitStallLimit*av.cfg.Heartbeat {
		return ""
	}
	var causes, waitedFor []string
	commit, term := av.cluster.CommitIndex(), av.cluster.CurrentTerm()
	for _, id := range links.Voters {
		held := av.transport.Replication(id)
		if id == av.id || held.Term == term && held.Index > commit {
			continue
		}
		waitedFor = append(waitedFor, av.cluster.nameOf(id))
		if fault, faulty := links.Fault(av.id, id); faulty {
			causes = append(causes, fault.Describe(av.cluster.nameOf).Problem)
		} else if report, ok := av.reports.get(id); ok && (report.Disk == command.DiskFull || report.Disk.Down()) {
			causes = append(causes, fmt.Sprintf("the disk of %s is %s", av.cluster.nameOf(id), report.Disk))
		} else if held.Failure != "" {
			causes = append(causes, fmt.Sprintf("replication from %s to %s fails (%s)", av.cfg.Self.Name, av.cluster.nameOf(id), held.Failure))
		}
	}
	// If a majority has no known fault, allow more time: a large entry may still be on its way.
	if len(links.Voters)-len(causes) >= links.Majority() {
		if r.stalled <= av.cfg.Wait {
			return ""
		}
		if len(links.Voters)-len(waitedFor) >= links.Majority() {
			waitedFor = []string{"its own disk"}
		}
		causes = append(causes, "it is waiting for "+strings.Join(waitedFor, ", "))
	}
	return fmt.Sprintf("the leader %s has committed nothing for %v: %s", av.cfg.Self.Name, r.stalled.Truncate(time.Second), strings.Join(causes, "; "))
}

// leaderless explains why this node knows no leader.
func (av *availability) leaderless(links linkmap.Map, r results) problem {
	if why := av.facts.whyOutside(); why != "" && len(links.Voters) == 0 {
		return problem{kind: problemNotJoined, text: why}
	}
	name, took, faults := av.cfg.Self.Name, r.failing.Truncate(time.Second), links.Faulty(av.id)
	noLeader := fmt.Sprintf("%s has had no leader for %v", name, took)
	answered := slices.ContainsFunc(links.Probes, func(p peerproto.LinkProbe) bool {
		return time.Since(p.Latest) < r.failing && (p.State == peerproto.LinkOK || p.State.LosesLargeMessages())
	})
	switch rejected, voter := av.facts.refused(), av.cluster.isVoter(); {
	case rejected != "":
		return problem{kind: problemNoLeader, text: noLeader + rejected}
	case !voter && !av.cfg.Home && !answered:
		return problem{
			kind: problemCutOff,
			text: fmt.Sprintf("%s has been cut off from the home site for %v%s", name, took, av.because(faults[:min(1, len(faults))])),
		}
	case len(faults) > 0 && links.Isolated(av.id):
		return problem{
			kind: problemNoQuorum,
			text: fmt.Sprintf("%s and reaches only %d of %d voters%s", noLeader, links.Reach(av.id), len(links.Voters), av.because(faults)),
		}
	case !voter && answered && len(faults) == 0:
		return problem{kind: problemNoLeader, text: fmt.Sprintf("%s: the voters are reachable, so either they have no leader, or the leader cannot connect to %s at %s",
			noLeader, name, av.cfg.Self.RaftAddr)}
	}
	return problem{kind: problemNoLeader, text: noLeader + cmp.Or(av.because(faults), av.outOfSpace())}
}

// silentLeader returns a message that explains why freshness probes to a known leader fail.
func (av *availability) silentLeader(links linkmap.Map, leader string, r results) string {
	took, faults := r.failing.Truncate(time.Second), links.Faulty(av.id)
	cause := ": " + r.failure.Error()
	if r.failure == error(command.ErrNotLeader) { // the leader has only just become known
		cause = ""
	}
	if leader == av.id {
		return fmt.Sprintf("this node is the leader, but a majority of the voters has not confirmed that for %v%s", took, cmp.Or(av.because(faults), cause))
	}
	if errors.Is(r.failure, context.DeadlineExceeded) {
		cause = ": it does not respond in time"
	}
	faults = slices.DeleteFunc(faults, func(p peerproto.LinkProbe) bool { return p.From != leader && p.To != leader })
	return fmt.Sprintf("requests from %s to the leader %s have failed for %v%s", av.cfg.Self.Name, av.cluster.nameOf(leader), took, cmp.Or(av.because(faults), cause))
}

// outOfSpace returns a message suffix if this voter's disk is too full to append to the log, and ""
// otherwise.
func (av *availability) outOfSpace() string {
	if d := av.disk.Disk(); av.cluster.isVoter() && d.State == command.DiskFull && d.Free < d.Reserve/8 {
		return fmt.Sprintf(": the disk of %s is too full for its Raft log; free some space there", av.cfg.Self.Name)
	}
	return ""
}

// whyBehind returns a message suffix with the cause of this node's lag, or "" if the cause is not
// known.
func (av *availability) whyBehind(links linkmap.Map, leader string) string {
	if av.disk.Disk().State == command.DiskFull {
		return ": its disk is full"
	}
	if fault, faulty := links.Fault(leader, av.id); faulty {
		return av.because([]peerproto.LinkProbe{fault})
	}
	if failed := av.transport.Link(leader).TransferError; failed != "" {
		return fmt.Sprintf(": %s cannot connect to %s for a state transfer (%s)", av.cfg.Self.Name, av.cluster.nameOf(leader), failed)
	}
	if leader == "" || leader == av.id {
		return ""
	}
	return fmt.Sprintf(": replication from %s to %s has not caught up", av.cluster.nameOf(leader), av.cfg.Self.Name)
}

// because returns a message suffix that describes the faulty links, or "" if there are none.
func (av *availability) because(faults []peerproto.LinkProbe) string {
	text, separator := "", ": "
	for _, l := range av.cluster.describeLinks(faults) {
		text += separator + l.Problem
		separator = "; "
	}
	return text
}

// updateAvailability records the leader's progress, and decides whether writes are rejected early.
func (av *availability) updateAvailability(links linkmap.Map, now time.Time) {
	av.recordCommit(av.cluster.isLeader(), av.cluster.CommitIndex(), av.cluster.LastIndex(), now)
	av.rejecting.Store(av.problem(links, now).rejectWrites)
}

// awaitAvailability returns nil at once, unless writes at this node have been failing for a long
// time. In that case it waits up to Config.Heartbeat for the node to recover, and otherwise returns
// command.ErrNoLeader. Without this, such writes would pile up while each waits for all of
// Config.Wait.
func (av *availability) awaitAvailability(ctx context.Context) error {
	if !av.rejecting.Load() {
		return nil
	}
	for until := time.Now().Add(av.cfg.Heartbeat); av.rejecting.Load(); {
		if err := pause(ctx); err != nil {
			return err
		}
		if now := time.Now(); now.After(until) {
			if p := av.problem(av.cluster.links(), now); p.rejectWrites {
				return p.err()
			}
			break
		}
	}
	return nil
}

// stallReason returns the reason why this leader commits nothing, if it is rejecting writes early.
// Otherwise it returns "".
func (av *availability) stallReason() string {
	if !av.rejecting.Load() {
		return ""
	}
	return av.commitStall(av.cluster.links(), av.results(time.Now()))
}

// currentProblem returns the reason why this node is degraded right now.
func (av *availability) currentProblem() problem { return av.problem(av.cluster.links(), time.Now()) }

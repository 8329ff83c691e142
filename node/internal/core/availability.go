package core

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

// maxAwaited limits the number of commit indexes that Availability tracks while the node is behind.
const maxAwaited = 64

// Availability decides from the results of probes and writes whether this node is degraded.
type Availability struct {
	*Env
	state     StateReader
	transport LinkMonitor
	cluster   *ClusterView
	reports   *Reports
	pauser    *Pauser
	disk      *DiskStatus

	// rejecting is set while writes are rejected early; see Await.
	rejecting atomic.Bool
	// lostWrite is the last large write that failed on its way to the leader. It is cleared when a
	// write of at least that size succeeds. Probes alone would miss such a failure, because some
	// links fail only on messages that are larger than a probe.
	lostWrite atomic.Pointer[LostWrite]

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

// LostWrite is a forwarded write that failed after its connection had broken.
type LostWrite struct {
	Leader string
	Term   uint64
	Bytes  int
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

// RecordWrite records the outcome of a write of the given size. lost is nil unless the write's connection
// broke.
func (av *Availability) RecordWrite(bytes int, lost *LostWrite, err error) {
	switch last := av.lostWrite.Load(); {
	case err == nil && last != nil && bytes >= last.Bytes:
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

// RecordProbe records the result of a freshness probe.
func (av *Availability) RecordProbe(began time.Time, index uint64, leaderSays string, err error) {
	av.mu.Lock()
	defer av.mu.Unlock()
	av.failure, av.leaderSays = err, leaderSays
	if err != nil {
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
func (av *Availability) silentFor(limit time.Duration, now time.Time) bool {
	av.mu.Lock()
	defer av.mu.Unlock()
	av.silent = av.silent || (!av.failingSince.IsZero() && now.Sub(av.failingSince) > limit)
	return av.silent
}

// recordCommit records the leader's commit index and last index, to detect when commits stall.
func (av *Availability) recordCommit(leads bool, commit, last uint64, now time.Time) {
	av.mu.Lock()
	defer av.mu.Unlock()
	switch {
	case !leads || commit >= last:
		av.stalledSince = time.Time{}
	case commit != av.commit || av.stalledSince.IsZero():
		av.commit, av.stalledSince = commit, now
	}
}

// Results is a snapshot of the observations in Availability. It includes three durations: how long
// probes have been failing, how long this node has been behind the leader, and how long commits
// have been stalled.
type Results struct {
	failing, Behind, Stalled time.Duration
	Failure                  error
	leaderSays               string
	CaughtUp                 bool
	// A response from the leader does not end an outage, because reads succeed only once this node
	// has applied the index in it. Until then, outage is the time since the outage began, and
	// afterSilence is set if the outage has already made the node degraded.
	outage       time.Duration
	afterSilence bool
}

// TrailingLimit is how long a node may be behind before it asks the leader for revocations. It does
// not grow with the round-trip time, because a slow link is the usual reason to ask.
const TrailingLimit = 3 * time.Second

// Trails reports whether this node has not been known to be current for longer than TrailingLimit.
// Failed probes count, because probes time out on a link that is busy with large entries.
func (r Results) Trails() bool { return max(r.Behind, r.failing, r.outage) > TrailingLimit }

func (av *Availability) resultsAt(applied uint64, now time.Time) Results {
	av.mu.Lock()
	defer av.mu.Unlock()
	before := len(av.awaited)
	av.awaited = slices.DeleteFunc(av.awaited, func(w awaitedIndex) bool { return w.index <= applied })
	av.caughtUp = av.caughtUp || len(av.awaited) < before
	age := func(since time.Time) time.Duration { return now.Sub(cmp.Or(since, now)) }
	r := Results{failing: age(av.failingSince), Stalled: age(av.stalledSince), Failure: av.failure, leaderSays: av.leaderSays, CaughtUp: av.caughtUp}
	if len(av.awaited) > 0 {
		r.Behind = age(av.awaited[0].since)
	}
	for _, w := range av.awaited {
		r.outage, r.afterSilence = max(r.outage, age(w.outage)), r.afterSilence || w.afterSilence
	}
	return r
}

// Results returns the observations as of now.
func (av *Availability) Results(now time.Time) Results {
	applied, _ := av.state.Applied()
	return av.resultsAt(applied, now)
}

// InTrouble reports whether probes have failed, or this node has lagged, enough to justify a search
// for a faulty link.
func (av *Availability) InTrouble(now time.Time) bool {
	r := av.Results(now)
	return (r.Failure != nil && (av.cluster.KnowsLeader() || r.failing > av.Cfg.Heartbeat)) || r.Behind > av.cluster.RemoteTimeout(2*av.Cfg.Heartbeat, 2)
}

// ProblemKind classifies the reasons for which a node can be degraded.
type ProblemKind uint8

// These are the kinds of problems.
const (
	NoProblem ProblemKind = iota
	ProblemNotJoined
	ProblemCutOff   // a node at a remote site reaches no voter
	ProblemNoQuorum // the node reaches fewer than a majority of the voters
	ProblemNoLeader // the leader is unknown or silent for another reason
	ProblemNoCommits
	ProblemLink
	ProblemBehind
	ProblemCatchingUp // the leader responds again after an outage, but reads do not succeed yet
)

// Problem describes why a node is degraded.
type Problem struct {
	Kind   ProblemKind
	Text   string
	Lasted time.Duration // how long the problem has lasted, if that is known
	// rejectWrites is set if writes have been failing for so long that new writes should fail early
	// instead of waiting.
	rejectWrites bool
}

// err returns the error for a request that has failed because of the problem. The error's hint has
// the remedy.
func (p Problem) err() error {
	err := command.ErrNoLeader.With("%s", p.Text)
	if p.Kind == ProblemCutOff {
		err.Reason = command.ReasonCutOff
	}
	return err
}

// Problem returns the reason why this node is degraded. Its kind is NoProblem if the node is
// available.
func (av *Availability) Problem(links linkmap.Map, now time.Time) Problem {
	if av.pauser.Paused() || av.Failure() != nil {
		return Problem{} // these two states are reported separately
	}

	r, leader := av.Results(now), av.cluster.LeaderID()
	if stall := av.commitStall(links, r); stall != "" {
		return Problem{Kind: ProblemNoCommits, Text: stall, Lasted: r.Stalled, rejectWrites: true}
	}
	if r.leaderSays != "" && leader != av.ID {
		return Problem{Kind: ProblemNoCommits, Text: r.leaderSays, rejectWrites: true}
	}

	if r.Failure != nil && av.silentFor(av.cluster.RemoteTimeout(silentLeaderLimit*av.Cfg.Heartbeat, 2), now) {
		p := Problem{Kind: ProblemNoLeader}
		if leader == "" {
			p = av.leaderless(links, r)
		} else {
			p.Text = av.silentLeader(links, leader, r)
		}
		p.Lasted, p.rejectWrites = r.failing, r.failing > av.cluster.RemoteTimeout(av.Cfg.Wait, 6)
		return p
	}

	if faults := largeMessageFaults(links, av.ID, leader); len(faults) > 0 {
		return Problem{Kind: ProblemLink, Text: "large writes cannot be committed" + av.Because(faults)}
	}
	if lost := av.lostWrite.Load(); lost != nil && lost.Term == av.cluster.CurrentTerm() && now.Sub(lost.at) < lostWriteMemory*av.Cfg.Heartbeat {
		return Problem{Kind: ProblemLink, Text: fmt.Sprintf("large writes cannot be committed: the connection from %s to %s broke while it carried a write of %d KiB",
			av.Cfg.Self.Name, av.cluster.NameOf(lost.Leader), lost.Bytes>>10)}
	}

	switch limit := av.cluster.RemoteTimeout(behindLimit*av.Cfg.Heartbeat, 2); {
	case r.Behind > limit:
		return Problem{
			Kind: ProblemBehind,
			Text: fmt.Sprintf("this node's replica is at least %v behind the leader%s", r.Behind.Truncate(time.Second), av.whyBehind(links, leader)),
		}
	case r.afterSilence || r.outage > limit:
		return Problem{
			Kind: ProblemCatchingUp,
			Text: fmt.Sprintf("this node lost contact with the leader %v ago, and has not caught up since%s",
				r.outage.Truncate(time.Second), av.whyBehind(links, leader)),
		}
	}
	return Problem{}
}

// CurrentProblem returns the reason why this node is degraded right now.
func (av *Availability) CurrentProblem() Problem { return av.Problem(av.cluster.Links(), time.Now()) }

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
func (av *Availability) commitStall(links linkmap.Map, r Results) string {
	if r.Stalled <= commitStallLimit*av.Cfg.Heartbeat {
		return ""
	}
	var causes, waitedFor []string
	commit, term := av.cluster.CommitIndex(), av.cluster.CurrentTerm()
	for _, id := range links.Voters {
		held := av.transport.Replication(id)
		if id == av.ID || (held.Term == term && held.Index > commit) {
			continue
		}
		waitedFor = append(waitedFor, av.cluster.NameOf(id))
		if fault, faulty := links.Fault(av.ID, id); faulty {
			causes = append(causes, fault.Describe(av.cluster.NameOf).Problem)
		} else if report, ok := av.reports.Get(id); ok && (report.Disk == command.DiskFull || report.Disk.Down()) {
			causes = append(causes, fmt.Sprintf("the disk of %s is %s", av.cluster.NameOf(id), report.Disk))
		} else if held.Failure != "" {
			causes = append(causes, fmt.Sprintf("replication from %s to %s fails (%s)", av.Cfg.Self.Name, av.cluster.NameOf(id), held.Failure))
		}
	}
	// If a majority has no known fault, allow more time: a large entry may still be on its way.
	if len(links.Voters)-len(causes) >= links.Majority() {
		if r.Stalled <= av.Cfg.Wait {
			return ""
		}
		if len(links.Voters)-len(waitedFor) >= links.Majority() {
			waitedFor = []string{"its own disk"}
		}
		causes = append(causes, "it is waiting for "+strings.Join(waitedFor, ", "))
	}
	return fmt.Sprintf("the leader %s has committed nothing for %v: %s", av.Cfg.Self.Name, r.Stalled.Truncate(time.Second), strings.Join(causes, "; "))
}

// leaderless explains why this node knows no leader.
func (av *Availability) leaderless(links linkmap.Map, r Results) Problem {
	if why := av.Facts.WhyOutside(); why != "" && len(links.Voters) == 0 {
		return Problem{Kind: ProblemNotJoined, Text: why}
	}
	name, took, faults := av.Cfg.Self.Name, r.failing.Truncate(time.Second), links.Faulty(av.ID)
	noLeader := fmt.Sprintf("%s has had no leader for %v", name, took)
	answered := slices.ContainsFunc(links.Probes, func(p peerproto.LinkProbe) bool {
		return time.Since(p.Latest) < r.failing && (p.State == peerproto.LinkOK || p.State.LosesLargeMessages())
	})
	switch rejected, voter := av.Facts.Refused(), av.cluster.Votes(); {
	case rejected != "":
		return Problem{Kind: ProblemNoLeader, Text: noLeader + rejected}
	case !voter && !av.Cfg.Home && !answered:
		return Problem{
			Kind: ProblemCutOff,
			Text: fmt.Sprintf("%s has been cut off from the home site for %v%s", name, took, av.Because(faults[:min(1, len(faults))])),
		}
	case len(faults) > 0 && links.Isolated(av.ID):
		return Problem{
			Kind: ProblemNoQuorum,
			Text: fmt.Sprintf("%s and reaches only %d of %d voters%s", noLeader, links.Reach(av.ID), len(links.Voters), av.Because(faults)),
		}
	case !voter && answered && len(faults) == 0:
		return Problem{
			Kind: ProblemNoLeader,
			Text: fmt.Sprintf("%s: the voters are reachable, so either they have no leader, or the leader cannot connect to %s at %s",
				noLeader, name, av.Cfg.Self.RaftAddr),
		}
	}
	return Problem{Kind: ProblemNoLeader, Text: noLeader + cmp.Or(av.Because(faults), av.outOfSpace())}
}

// silentLeader returns a message that explains why freshness probes to a known leader fail.
func (av *Availability) silentLeader(links linkmap.Map, leader string, r Results) string {
	took, faults := r.failing.Truncate(time.Second), links.Faulty(av.ID)
	cause := ": " + r.Failure.Error()
	if r.Failure == error(command.ErrNotLeader) { // the leader has only just become known
		cause = ""
	}
	if leader == av.ID {
		return fmt.Sprintf("this node is the leader, but a majority of the voters has not confirmed that for %v%s", took, cmp.Or(av.Because(faults), cause))
	}
	if errors.Is(r.Failure, context.DeadlineExceeded) {
		cause = ": it does not respond in time"
	}
	faults = slices.DeleteFunc(faults, func(p peerproto.LinkProbe) bool { return p.From != leader && p.To != leader })
	return fmt.Sprintf("requests from %s to the leader %s have failed for %v%s",
		av.Cfg.Self.Name, av.cluster.NameOf(leader), took, cmp.Or(av.Because(faults), cause))
}

// outOfSpace returns a message suffix if this voter's disk is too full to append to the log, and ""
// otherwise.
func (av *Availability) outOfSpace() string {
	if d := av.disk.Disk(); av.cluster.Votes() && d.State == command.DiskFull && d.Free < d.Reserve/8 {
		return fmt.Sprintf(": the disk of %s is too full for its Raft log; free some space there", av.Cfg.Self.Name)
	}
	return ""
}

// whyBehind returns a message suffix with the cause of this node's lag, or "" if the cause is not
// known.
func (av *Availability) whyBehind(links linkmap.Map, leader string) string {
	if av.disk.Disk().State == command.DiskFull {
		return ": its disk is full"
	}
	if fault, faulty := links.Fault(leader, av.ID); faulty {
		return av.Because([]peerproto.LinkProbe{fault})
	}
	if failed := av.transport.Link(leader).TransferError; failed != "" {
		return fmt.Sprintf(": %s cannot connect to %s for a state transfer (%s)", av.Cfg.Self.Name, av.cluster.NameOf(leader), failed)
	}
	if leader == "" || leader == av.ID {
		return ""
	}
	return fmt.Sprintf(": replication from %s to %s has not caught up", av.cluster.NameOf(leader), av.Cfg.Self.Name)
}

// Because returns a message suffix that describes the faulty links, or "" if there are none.
func (av *Availability) Because(faults []peerproto.LinkProbe) string {
	text, separator := "", ": "
	for _, l := range av.cluster.DescribeLinks(faults) {
		text += separator + l.Problem
		separator = "; "
	}
	return text
}

// Update records the leader's progress, and decides whether writes are rejected early.
func (av *Availability) Update(links linkmap.Map, now time.Time) {
	av.recordCommit(av.cluster.IsLeader(), av.cluster.CommitIndex(), av.cluster.LastIndex(), now)
	av.rejecting.Store(av.Problem(links, now).rejectWrites)
}

// Await returns nil at once, unless writes at this node have been failing for a long
// time. In that case it waits up to Config.Heartbeat for the node to recover, and otherwise returns
// command.ErrNoLeader. Without this, such writes would pile up while each waits for all of
// Config.Wait.
func (av *Availability) Await(ctx context.Context) error {
	if !av.rejecting.Load() {
		return nil
	}
	for until := time.Now().Add(av.Cfg.Heartbeat); av.rejecting.Load(); {
		if err := AwaitRetry(ctx); err != nil {
			return err
		}
		if now := time.Now(); now.After(until) {
			if p := av.Problem(av.cluster.Links(), now); p.rejectWrites {
				return p.err()
			}
			break
		}
	}
	return nil
}

// StallReason returns the reason why this leader commits nothing, if it is rejecting writes early.
// Otherwise it returns "".
func (av *Availability) StallReason() string {
	if !av.rejecting.Load() {
		return ""
	}
	return av.commitStall(av.cluster.Links(), av.Results(time.Now()))
}

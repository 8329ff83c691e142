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

// A node is available if it can get a write committed and answer a read with the current state. It
// judges that by results: whether the leader responds to its freshness probes, whether it applies
// the index that the leader names, whether the leader commits its entries, and whether full-size
// messages pass between the two.

// How many heartbeats each kind of trouble may last before the node counts as degraded. A failover
// is over sooner.
const (
	silentLeaderLimit = 3
	commitStallLimit  = 3 // if the cause is known; otherwise Config.Wait
	behindLimit       = 5
)

// maxAwaited bounds the commit indexes that availability keeps while the node is behind.
const maxAwaited = 64

// availability records the results by which a node judges itself.
type availability struct {
	// rejecting is set while writes are rejected early.
	rejecting atomic.Bool
	// lostWrite is the last large write that failed on its way to the leader, unless one as large
	// has succeeded since. Some links fail only with more bytes than a probe has.
	lostWrite atomic.Pointer[lostWrite]

	// logged is the last problem that was logged. Only updateAvailability uses it.
	logged problemKind

	mu           sync.Mutex // guards what follows
	failingSince time.Time  // when the first of the failed freshness probes began; zero after a success
	failure      error      // of the last one
	silent       bool       // the failures have passed their limit, and no probe has succeeded since
	leaderSays   string     // why the leader commits nothing, by its last response
	awaited      []awaitedIndex
	caughtUp     bool // an awaited index has been applied since the start

	commit       uint64    // on the leader: its commit index
	stalledSince time.Time // since when that has stayed below the last index; zero if it is not
}

// lostWrite is a forwarded write that failed after its connection had broken.
type lostWrite struct {
	leader string
	term   uint64
	bytes  int
	at     time.Time
}

const (
	// largeWrite is the size from which a lost write counts. Freshness probes cover smaller ones.
	largeWrite = 10 << 10
	// lostWriteMemory is for how many heartbeats a lost write keeps the node degraded.
	lostWriteMemory = 20
)

// wrote records the end of a write of so many bytes. lost is nil unless its connection broke.
func (a *availability) wrote(bytes int, lost *lostWrite, err error) {
	switch last := a.lostWrite.Load(); {
	case err == nil && last != nil && bytes >= last.bytes:
		a.lostWrite.CompareAndSwap(last, nil)
	case err != nil && lost != nil && bytes >= largeWrite:
		lost.at = time.Now()
		a.lostWrite.Store(lost)
	}
}

// awaitedIndex is a commit index that the leader has named and this node has not applied yet.
type awaitedIndex struct {
	index uint64
	since time.Time
}

// probed records the result of a freshness probe.
func (a *availability) probed(began time.Time, index uint64, leaderSays string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.failure, a.leaderSays = err, leaderSays; err != nil {
		a.failingSince = cmp.Or(a.failingSince, began)
		return
	}
	a.failingSince, a.silent = time.Time{}, false
	if len(a.awaited) == maxAwaited {
		a.awaited[maxAwaited-1].index = index // with the older time, so the lag is never understated
	} else {
		a.awaited = append(a.awaited, awaitedIndex{index, time.Now()})
	}
}

// silentFor reports whether freshness probes have failed for longer than limit. After that, only a
// success makes it false again: the limit grows when a long round trip is first measured.
func (a *availability) silentFor(limit time.Duration, now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.silent = a.silent || !a.failingSince.IsZero() && now.Sub(a.failingSince) > limit
	return a.silent
}

// committed records the leader's progress.
func (a *availability) committed(leads bool, commit, last uint64, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !leads || commit >= last:
		a.stalledSince = time.Time{}
	case commit != a.commit || a.stalledSince.IsZero():
		a.commit, a.stalledSince = commit, now
	}
}

// results says for how long each kind of trouble has lasted.
type results struct {
	failing, behind, stalled time.Duration
	failure                  error
	leaderSays               string
	caughtUp                 bool
}

func (a *availability) resultsAt(applied uint64, now time.Time) results {
	a.mu.Lock()
	defer a.mu.Unlock()
	before := len(a.awaited)
	a.awaited = slices.DeleteFunc(a.awaited, func(w awaitedIndex) bool { return w.index <= applied })
	a.caughtUp = a.caughtUp || len(a.awaited) < before
	age := func(since time.Time) time.Duration { return now.Sub(cmp.Or(since, now)) }
	r := results{failing: age(a.failingSince), stalled: age(a.stalledSince), failure: a.failure, leaderSays: a.leaderSays, caughtUp: a.caughtUp}
	if len(a.awaited) > 0 {
		r.behind = age(a.awaited[0].since)
	}
	return r
}

func (n *Node) results(now time.Time) results {
	applied, _ := n.parts.State.Applied()
	return n.availability.resultsAt(applied, now)
}

// inTrouble reports whether results are bad enough to look for a faulty link.
func (n *Node) inTrouble(now time.Time) bool {
	r := n.results(now)
	return r.failure != nil && (n.KnowsLeader() || r.failing > n.cfg.Heartbeat) || r.behind > n.remoteTimeout(2*n.cfg.Heartbeat, 2)
}

// problemKind tells the reasons apart for which a node is degraded.
type problemKind uint8

const (
	noProblem problemKind = iota
	problemNoLeader
	problemNoCommits
	problemLink
	problemBehind
)

// problem is why a node is degraded.
type problem struct {
	kind problemKind
	text string
	// hopeless is set if writes have failed for so long that new ones are not to wait.
	hopeless bool
}

// problem returns why this node is degraded. Its kind is noProblem if the node is not.
func (n *Node) problem(links linkmap.Map, now time.Time) problem {
	if n.Paused() || n.Failure() != nil {
		return problem{} // these are reported as what they are
	}
	r, leader := n.results(now), n.leaderID()
	if stall := n.commitStall(links, r); stall != "" {
		return problem{problemNoCommits, stall, true}
	}
	if r.leaderSays != "" && leader != n.id {
		return problem{problemNoCommits, r.leaderSays, true}
	}
	if r.failure != nil && n.availability.silentFor(n.remoteTimeout(silentLeaderLimit*n.cfg.Heartbeat, 2), now) {
		return problem{problemNoLeader, n.silentLeader(links, leader, r), r.failing > n.remoteTimeout(n.cfg.Wait, 6)}
	}
	if faults := largeMessageFaults(links, n.id, leader); len(faults) > 0 {
		return problem{kind: problemLink, text: "large writes cannot be committed" + n.because(faults)}
	}
	if lost := n.availability.lostWrite.Load(); lost != nil && lost.term == n.raft.CurrentTerm() && now.Sub(lost.at) < lostWriteMemory*n.cfg.Heartbeat {
		return problem{kind: problemLink, text: fmt.Sprintf("large writes cannot be committed: the connection from %s to %s broke while it carried a write of %d KiB",
			n.cfg.Self.Name, n.nameOf(lost.leader), lost.bytes>>10)}
	}
	if r.behind > n.remoteTimeout(behindLimit*n.cfg.Heartbeat, 2) {
		return problem{kind: problemBehind, text: fmt.Sprintf("its replica is at least %v behind the leader%s", r.behind.Truncate(time.Second), n.whyBehind(links, leader))}
	}
	return problem{}
}

// largeMessageFaults returns the faults that keep large writes at self from being committed.
func largeMessageFaults(links linkmap.Map, self, leader string) []peerproto.LinkProbe {
	faults := links.Between(self, leader)
	if self == leader && links.Isolated(self) {
		faults = links.Faulty(self)
	}
	return slices.DeleteFunc(faults, func(p peerproto.LinkProbe) bool { return !p.State.LosesLargeMessages() })
}

// commitStall returns why this node, as the leader, commits nothing. It is empty while it does.
func (n *Node) commitStall(links linkmap.Map, r results) string {
	if r.stalled <= commitStallLimit*n.cfg.Heartbeat {
		return ""
	}
	var causes, waitedFor []string
	commit, term := n.raft.CommitIndex(), n.raft.CurrentTerm()
	for _, id := range links.Voters {
		held := n.parts.Transport.Replication(id)
		if id == n.id || held.Term == term && held.Index > commit {
			continue
		}
		waitedFor = append(waitedFor, n.nameOf(id))
		if fault, faulty := links.Fault(n.id, id); faulty {
			causes = append(causes, fault.Describe(n.nameOf).Problem)
		} else if report, ok := n.reports.get(id); ok && (report.Disk == command.DiskFull || report.Disk.Down()) {
			causes = append(causes, fmt.Sprintf("the disk of %s is %s", n.nameOf(id), report.Disk))
		} else if held.Failure != "" {
			causes = append(causes, fmt.Sprintf("replication from %s to %s fails (%s)", n.cfg.Self.Name, n.nameOf(id), held.Failure))
		}
	}
	// A large entry on its way to a sound majority may take its time.
	if len(links.Voters)-len(causes) >= links.Majority() {
		if r.stalled <= n.cfg.Wait {
			return ""
		}
		if len(links.Voters)-len(waitedFor) >= links.Majority() {
			waitedFor = []string{"its own disk"}
		}
		causes = append(causes, "it is waiting for "+strings.Join(waitedFor, ", "))
	}
	return fmt.Sprintf("the leader %s has committed nothing for %v: %s", n.cfg.Self.Name, r.stalled.Truncate(time.Second), strings.Join(causes, "; "))
}

// silentLeader says why freshness probes fail.
func (n *Node) silentLeader(links linkmap.Map, leader string, r results) string {
	took, faults := r.failing.Truncate(time.Second), links.Faulty(n.id)
	if leader == "" {
		recent := func(p peerproto.LinkProbe) bool { return time.Since(p.Latest) < r.failing }
		if len(faults) == 0 && slices.ContainsFunc(links.Probes, recent) && !n.isVoter() {
			return fmt.Sprintf("no known leader for %v: the voters can be reached from here, so they have no leader, or it cannot connect to %s at %s",
				took, n.cfg.Self.Name, n.cfg.Self.RaftAddr)
		}
		return fmt.Sprintf("no known leader for %v%s", took, cmp.Or(n.refused(), n.because(faults), n.outOfSpace()))
	}
	cause := ": " + r.failure.Error()
	if r.failure == error(command.ErrNotLeader) { // the leader has only just become known
		cause = ""
	}
	if leader == n.id {
		return fmt.Sprintf("it leads, but a majority of the voters has not confirmed that for %v%s", took, cmp.Or(n.because(faults), cause))
	}
	if errors.Is(r.failure, context.DeadlineExceeded) {
		cause = ": it does not respond in time"
	}
	faults = slices.DeleteFunc(faults, func(p peerproto.LinkProbe) bool { return p.From != leader && p.To != leader })
	return fmt.Sprintf("requests from %s to the leader %s have failed for %v%s", n.cfg.Self.Name, n.nameOf(leader), took, cmp.Or(n.because(faults), cause))
}

// outOfSpace says that this voter cannot append to its log, as the end of a sentence. It is empty if it can.
func (n *Node) outOfSpace() string {
	if d := n.Disk(); n.isVoter() && d.State == command.DiskFull && d.Free < d.Reserve/8 {
		return fmt.Sprintf(": the disk of %s is too full for its Raft log; free some space there", n.cfg.Self.Name)
	}
	return ""
}

// whyBehind returns the known cause of a lag, as the end of a sentence.
func (n *Node) whyBehind(links linkmap.Map, leader string) string {
	if n.Disk().State == command.DiskFull {
		return ": its disk is full"
	}
	if fault, faulty := links.Fault(leader, n.id); faulty {
		return n.because([]peerproto.LinkProbe{fault})
	}
	if failed := n.parts.Transport.Link(leader).TransferError; failed != "" {
		return fmt.Sprintf(": %s cannot connect to %s for a state transfer (%s)", n.cfg.Self.Name, n.nameOf(leader), failed)
	}
	if leader == "" || leader == n.id {
		return ""
	}
	return fmt.Sprintf(": replication from %s to %s has not caught up", n.nameOf(leader), n.cfg.Self.Name)
}

// because names faulty links, as the end of a sentence. It is empty if there are none.
func (n *Node) because(faults []peerproto.LinkProbe) string {
	var text string
	for i, l := range n.describeLinks(faults) {
		if i == 0 {
			text = ": " + l.Problem
		} else {
			text += "; " + l.Problem
		}
	}
	return text
}

// updateAvailability records the leader's progress, and logs when the node becomes degraded and
// when it recovers.
func (n *Node) updateAvailability(links linkmap.Map, now time.Time) {
	n.availability.committed(n.isLeader(), n.raft.CommitIndex(), n.raft.LastIndex(), now)
	p := n.problem(links, now)
	n.availability.rejecting.Store(p.hopeless)
	switch {
	case p.kind == n.availability.logged, n.whyOutside() != "" && len(links.Voters) == 0: // it has logged that it is no member yet
		return
	case p.kind != noProblem:
		n.log.Warn("this node is degraded", "because", p.text)
	case !n.Paused() && n.Failure() == nil:
		n.log.Info("this node is no longer degraded")
	}
	n.availability.logged = p.kind
}

// awaitAvailability rejects a write at a node whose writes have been failing for long, unless that
// ends within a heartbeat. Such writes would otherwise pile up for all of Config.Wait.
func (n *Node) awaitAvailability(ctx context.Context) error {
	if !n.availability.rejecting.Load() {
		return nil
	}
	for until := time.Now().Add(n.cfg.Heartbeat); n.availability.rejecting.Load(); {
		if err := pause(ctx); err != nil {
			return err
		}
		if now := time.Now(); now.After(until) {
			if p := n.problem(n.links(), now); p.hopeless {
				return command.ErrNoLeader.With("%s", p.text)
			}
			break
		}
	}
	return nil
}

// stallReason returns why this leader commits nothing while it rejects writes, and otherwise "".
func (n *Node) stallReason() string {
	if !n.availability.rejecting.Load() {
		return ""
	}
	return n.commitStall(n.links(), n.results(time.Now()))
}

// currentProblem returns why this node is degraded right now.
func (n *Node) currentProblem() problem { return n.problem(n.links(), time.Now()) }

package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/groupcommit"
)

// A disk that fails says so. One that hangs does not: Raft's main loop then waits in
// an append and can neither hand over nor hear of an election, while the heartbeats,
// which touch no disk, go on and keep the followers from holding one. So the disk is
// watched from outside. A leader whose disk hangs refuses writes, falls silent as a
// leader and tells the voter that is best off to stand for election, around its own
// Raft. The voter's election is like any other: what makes it safe is in the votes.
//
// Nothing of this is for good. When the call ends Raft finds that it is deposed and
// goes on as a follower.

// diskMonitor watches this node's disk, and moves leadership away when it hangs, fails or fills up.
type diskMonitor struct {
	*env
	state     StateReader
	transport Caller
	device    Disk
	failed    <-chan error
	group     *groupcommit.Group
	cluster   *clusterView
	reports   *reports
	raft      interface{ shutdownRaft() error }
	gate      interface{ hasResultOf(onceKey string) bool }
	handover  interface {
		sendTimeoutNow(id string) error
		transferCandidates() []string
		transferLeadership(ctx context.Context, to string) error
	}

	diskFailure atomic.Bool // the disk is what failed

	now atomic.Pointer[command.Disk]
	// ineligible is why this node must not lead because of its disk, nil while it may.
	ineligible atomic.Pointer[error]
	// unsteady: the disk has hung a short while ago.
	unsteady atomic.Bool
	// mute: this node must not be heard as a leader.
	mute atomic.Bool
	// lastQuorumFull is what quorumIsFull said last while this node leads.
	lastQuorumFull atomic.Bool
	// lastQuorumFree is the same for Node.quorumFree.
	lastQuorumFree atomic.Uint64
	// transferring: leadership is being handed over for the sake of a better disk.
	transferring atomic.Bool
	// led is the term in which this node was last seen to lead, and when.
	led atomic.Pointer[leading]
}

type leading struct {
	term uint64
	at   time.Time
}

const (
	// diskPeriod is how often the disk is looked at.
	diskPeriod = 20 * time.Millisecond
	// shortestProbation is how long a disk that hung must have answered before it counts
	// as well again. Each time that it hangs within stallMemory it is doubled.
	shortestProbation = 2 * time.Second
	longestProbation  = time.Minute
	stallMemory       = 5 * time.Minute
	// ledMemory is how long after it gave up leadership, for a write that failed, a node
	// still has another one take over.
	ledMemory = time.Second
	// electionWait is how long a voter that was told to stand is given to win.
	electionWait = 300 * time.Millisecond
	// transferPause is the least time between two tries to hand over for the sake of a
	// better disk, or the voters would hand leadership round while their disks are busy.
	transferPause = 10 * time.Second
	// fullPause is the same where the disk is full: nobody can add data until another
	// voter leads, and one with a full disk is not handed leadership back.
	fullPause = time.Second
	// briefTransferTimeout is how long such a try holds writes.
	briefTransferTimeout = 2 * time.Second
)

// Disk implements [Node.Disk].
func (dm *diskMonitor) Disk() command.Disk {
	d := command.Disk{State: command.DiskOK}
	if dm.device != nil {
		d = dm.device.Look()
	}
	switch {
	case dm.Failure() != nil && dm.diskFailure.Load():
		d.State = command.DiskFailed
	case d.State == command.DiskOK && dm.unsteady.Load():
		d.State = command.DiskUnsteady
	}
	return d
}

// Muted implements [Node.Muted].
func (dm *diskMonitor) Muted() bool { return dm.mute.Load() }

// run looks at the disk until the node stops.
func (dm *diskMonitor) run() {
	var w diskHistory
	retry.Every(dm.ctx, diskPeriod, func() { dm.checkDisk(&w, dm.Disk(), time.Now()) })
}

// awaitDiskFailure handles the errors of the storage layer until the node stops.
func (dm *diskMonitor) awaitDiskFailure() {
	for {
		select {
		case err := <-dm.failed:
			dm.diskFailed(err)
		case <-dm.ctx.Done():
			return
		}
	}
}

// diskHistory is what judging the disk remembers.
type diskHistory struct {
	stalled   bool
	passed    uint64        // the last term of leadership that was passed on
	stalledAt time.Time     // when it hung last
	probation time.Duration // after that
	until     time.Time     // of the probation
	tried     time.Time     // when handing over for the sake of a better disk was tried last
	sought    time.Time     // when others were last asked who leads
}

// checkDisk draws the consequences of how the disk does.
func (dm *diskMonitor) checkDisk(w *diskHistory, d command.Disk, now time.Time) {
	if dm.cluster.isLeader() {
		dm.led.Store(&leading{dm.cluster.CurrentTerm(), now})
		dm.lastQuorumFull.Store(dm.quorumIsFull())
		dm.lastQuorumFree.Store(dm.quorumFree(d))
	} else {
		dm.lastQuorumFull.Store(false)
		dm.lastQuorumFree.Store(d.Free)
	}
	before := dm.now.Swap(&d)
	if before == nil || before.State != d.State {
		dm.cluster.notify()
	}
	stalled := d.State == command.DiskStalled
	switch {
	case stalled && !w.stalled:
		dm.diskHangs(w, d, now)
	case !stalled && w.stalled:
		dm.diskRecovered(w, now)
	}
	w.stalled = stalled
	if d.State.Down() {
		dm.muteLeader()
		// Whoever hears that this node is unfit holds an election, so the voter chosen here
		// is told before.
		if term := dm.cluster.CurrentTerm(); dm.cluster.isLeader() && w.passed != term {
			w.passed = term
			dm.forceTransfer()
		}
		if dm.ineligible.Load() == nil {
			why := error(command.ErrNotLeader.With("its disk is %s: to %s takes %v by now", d.State, d.Call, d.Stalled.Round(time.Millisecond)))
			dm.ineligible.Store(&why)
		}
		if now.Sub(w.sought) > seekPeriod {
			w.sought = now
			dm.spawn(dm.findLeader)
		}
		return
	}
	dm.mute.Store(false)
	dm.cluster.setLeaderHint(nil)
	dm.ineligible.Store(nil)
	dm.unsteady.Store(now.Before(w.until))
	rest := transferPause
	if d.State == command.DiskFull {
		rest = fullPause
	}
	if dm.cluster.isLeader() && now.Sub(w.tried) > rest && !d.State.Well() {
		if to := dm.betterDiskVoter(d); to != "" {
			w.tried = now
			dm.transferForDisk(to, d)
		}
	}
}

// diskHangs is what follows when a call hangs.
func (dm *diskMonitor) diskHangs(w *diskHistory, d command.Disk, now time.Time) {
	w.setProbation(now)
	dm.log.Error("the disk hangs", "call", d.Call, "since", d.Stalled.Round(time.Millisecond))
	dm.group.RefusePending()
}

// setProbation sets how long the disk must have answered, after it hung at a moment, before
// it counts as well again.
func (w *diskHistory) setProbation(now time.Time) {
	w.probation = min(2*w.probation, longestProbation)
	if now.Sub(w.stalledAt) > stallMemory || w.probation == 0 {
		w.probation = shortestProbation
	}
	w.stalledAt = now
}

// diskRecovered is what follows when the call that hung has ended.
func (dm *diskMonitor) diskRecovered(w *diskHistory, now time.Time) {
	dm.unsteady.Store(true)
	w.until = now.Add(w.probation)
	dm.log.Warn("the disk answers again", "after", now.Sub(w.stalledAt).Round(time.Millisecond), "well again in", w.probation)
	dm.cluster.notify()
}

// muteLeader keeps this node from being heard as a leader while its disk is down,
// unless no other voter is better off: then it is no worse a leader than they are.
func (dm *diskMonitor) muteLeader() {
	dm.mute.Store(dm.cluster.isLeader() && dm.replaceable())
}

// replaceable reports whether there is another voter that is not known to be unable
// to lead.
func (dm *diskMonitor) replaceable() bool {
	others, _ := dm.cluster.voters()
	return slices.ContainsFunc(others, func(id string) bool {
		r, ok := dm.reports.get(id)
		return !ok || !r.Disk.Down()
	})
}

// forceTransfer makes another voter stand for election at once, without this node's Raft,
// which cannot do it any more, if this node leads. It returns when a voter was told.
func (dm *diskMonitor) forceTransfer() {
	led := dm.led.Load()
	// Raft gives leadership up by itself when an append fails.
	if led == nil || time.Since(led.at) > ledMemory || dm.cluster.CurrentTerm() != led.term || !dm.replaceable() {
		return
	}
	dm.mute.Store(true)
	others := dm.handover.transferCandidates()
	logged := make(chan struct{})
	dm.spawn(func() {
		for i, id := range others {
			err := dm.handover.sendTimeoutNow(id)
			if i == 0 {
				close(logged)
			}
			if err != nil {
				dm.log.Warn("another voter does not take over", "id", id, "error", err)
				continue
			}
			dm.log.Warn("leadership is passed on", "to", id)
			for began := time.Now(); time.Since(began) < electionWait; {
				if dm.findLeader(); dm.cluster.hasLeaderHint() || pause(dm.ctx) != nil {
					return
				}
			}
		}
	})
	if len(others) > 0 {
		select {
		case <-logged:
		case <-time.After(electionWait):
		}
	}
}

// seekPeriod is how often others are asked who leads, while this node's own Raft
// cannot tell.
const seekPeriod = 250 * time.Millisecond

// findLeader asks the other voters who leads.
func (dm *diskMonitor) findLeader() {
	others, _ := dm.cluster.voters()
	ctx, cancel := context.WithTimeout(dm.ctx, seekPeriod)
	defer cancel()
	answers := fanOut(others, func(id string) (p pong) {
		if b, err := dm.transport.Call(ctx, id, methodPing, nil); err == nil {
			_ = json.Unmarshal(b, &p) // an unreadable response names no leader
		}
		return p
	})
	var found following
	for range others {
		if p := <-answers; p.Leader != "" && p.Leader != dm.id && p.Term > found.term {
			found = following{p.Leader, p.Term}
		}
	}
	if dm.cluster.CurrentTerm() > found.term || !dm.Disk().State.Down() {
		return // what this node's own Raft knows is newer, or it can be asked again
	}
	dm.cluster.setLeaderHint(&found)
}

// betterDiskVoter is a voter that should lead in place of this node, whose disk is d: one that
// is level and said so just now, with a disk that is clearly better. It is empty when
// there is none.
func (dm *diskMonitor) betterDiskVoter(d command.Disk) string {
	for _, id := range dm.handover.transferCandidates() {
		r, ok := dm.reports.get(id)
		// Writes are held while the target catches up. Only a full disk is worth that.
		if !ok || !dm.reports.caughtUp(id) || r.trails && d.State != command.DiskFull {
			continue
		}
		latency := time.Duration(r.DiskLatencyMS) * time.Millisecond
		switch d.State {
		case command.DiskFull: // then one that is only slow will do
			if r.Disk != command.DiskFull {
				return id
			}
		case command.DiskSlow:
			if r.Disk.Well() && 2*latency < d.Latency {
				return id
			}
		default:
			if r.Disk.Well() {
				return id
			}
		}
	}
	return ""
}

// anyBetterDisk reports whether another voter is to lead since it has the space that this leader
// lacks, whose disk is d. A new leader has not heard from everyone yet, and waits for that.
func (dm *diskMonitor) anyBetterDisk(d command.Disk) bool {
	if dm.betterDiskVoter(d) != "" {
		return true
	}
	leads := dm.cluster.tenure()
	if leads != nil && dm.cfg.Clock.Steady()-leads.since > reportGrace {
		return false
	}
	others, _ := dm.cluster.voters()
	return slices.ContainsFunc(others, func(id string) bool {
		_, heard := dm.reports.get(id)
		return !heard
	})
}

// transferForDisk hands leadership to a voter whose disk is better.
func (dm *diskMonitor) transferForDisk(to string, d command.Disk) {
	if !dm.transferring.CompareAndSwap(false, true) {
		return
	}
	dm.log.Warn("leadership goes to a voter whose disk is better", "to", to, "disk", d.State, "latency", d.Latency.Round(time.Millisecond))
	dm.spawn(func() {
		defer dm.transferring.Store(false)
		ctx, cancel := context.WithTimeout(dm.ctx, briefTransferTimeout)
		defer cancel()
		if err := dm.handover.transferLeadership(ctx, to); err != nil {
			dm.log.Warn("leadership was not handed over", "to", to, "error", err)
		}
	})
}

// diskRefuses says why this leader's disk keeps it from proposing a write, nil when
// it does not.
func (dm *diskMonitor) diskRefuses(w groupcommit.Write) error {
	if dm.device == nil {
		return nil
	}
	switch d := dm.device.Look(); {
	case d.State.Down():
		return command.ErrNotLeader.With("its disk is %s", d.State)
	case !w.Adds || d.State != command.DiskFull && !dm.lastQuorumFull.Load() || dm.gate.hasResultOf(w.Once):
		return nil
	case d.State != command.DiskFull:
		return command.ErrDiskFull.With("too few voters have more free space than the %d MiB kept for votes, deletes and the state (--disk-reserve)", d.Reserve>>20)
	case dm.transferring.Load(), dm.anyBetterDisk(d):
		return command.ErrNotLeader.With("its disk is full")
	default:
		return command.ErrDiskFull.With("%s has %d MiB left, and keeps %d MiB for votes, deletes and the state (--disk-reserve); puts resume at %d to %d MiB",
			dm.cfg.Self.Name, d.Free>>20, d.Reserve>>20, d.Reserve*9/8>>20, d.Reserve*11/8>>20)
	}
}

// diskFailed ends this node's part in Raft because its disk failed. Stale reads go on.
func (dm *diskMonitor) diskFailed(err error) {
	dm.diskFailure.Store(true)
	dm.Fail(err, false)
	dm.group.RefusePending()
	dm.forceTransfer()
	if err := dm.raft.shutdownRaft(); err != nil {
		dm.log.Warn("Raft has not ended", "error", err)
	}
}

// raftStuck reports why Raft cannot be waited for: its disk hangs.
func (dm *diskMonitor) raftStuck() error {
	if d := dm.Disk(); d.State.Down() && d.Stalled > time.Second {
		return fmt.Errorf("its disk hangs: to %s takes %v by now", d.Call, d.Stalled.Round(time.Millisecond))
	}
	return nil
}

// diskProblem returns why this node must not lead because of its disk, or nil.
func (dm *diskMonitor) diskProblem() error {
	if why := dm.ineligible.Load(); why != nil {
		return *why
	}
	return nil
}

// diskProbeTimeout is how long a disk may take to show that it takes writes, and keptLimit how
// long all of the voters may.
const (
	diskProbeTimeout = time.Second
	dataKeptTimeout  = 3 * time.Second
)

// probeDisk says how the disk does, after a write to it: one that nobody has written to since
// it failed still seems well.
func (dm *diskMonitor) probeDisk() command.DiskState {
	if dm.device == nil || dm.Disk().State.Down() {
		return dm.Disk().State
	}
	done := make(chan error, 1)
	go func() { done <- dm.device.Probe() }() // ends with the disk's answer
	select {
	case err := <-done:
		switch {
		case errors.Is(err, command.ErrDiskFull):
			return command.DiskFull
		case err != nil:
			return command.DiskFailed
		}
		return command.DiskOK
	case <-time.After(diskProbeTimeout):
		return command.DiskStalled
	}
}

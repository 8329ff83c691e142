package storage

import (
	"context"
	"encoding/json"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
)

// A disk that fails returns errors, but a disk that hangs does not. Raft's main loop then blocks in
// an append, and can neither transfer leadership nor learn of an election. Heartbeats do not touch
// the disk, so they continue and keep the followers from starting an election.
//
// The disk is therefore monitored from outside Raft. A leader whose disk hangs rejects writes,
// stops sending heartbeats, and tells the best candidate to start an election, bypassing its own
// Raft instance. That election is an ordinary one, and Raft's voting rules keep it safe.
//
// None of this is permanent. When the blocked call returns, Raft finds that it has been deposed,
// and continues as a follower.

const (
	// diskPeriod is how often the disk is checked.
	diskPeriod = 20 * time.Millisecond
	// After a disk has hung, it must respond for a probation period before it counts as healthy
	// again. The period starts at shortestProbation. It doubles, up to longestProbation, each time
	// the disk hangs again within stallMemory.
	shortestProbation = 2 * time.Second
	longestProbation  = time.Minute
	stallMemory       = 5 * time.Minute
	// ledMemory is how long after losing leadership a node may still tell another voter to take
	// over. It is needed because Raft steps down by itself when an append fails.
	ledMemory = time.Second
	// diskHandoverInterval is the minimum time between two attempts to transfer leadership to a
	// voter with a better disk. Without it, the voters would pass leadership around while all their
	// disks are busy.
	diskHandoverInterval = 10 * time.Second
	// fullDiskHandoverInterval replaces diskHandoverInterval when the disk is full. It is shorter
	// because no client can add data until another voter leads, and because leadership is never
	// transferred back to a full disk.
	fullDiskHandoverInterval = time.Second
)

// DiskMonitor monitors this node's disk, and moves leadership away when the disk hangs, fails,
// slows down or fills up.
type DiskMonitor struct {
	*core.DiskStatus
	state     core.StateReader
	transport core.Caller
	failed    <-chan error
	group     *groupcommit.Group
	cluster   *core.ClusterView
	reports   *core.Reports
	raft      *core.RaftRunner
	fence     *Fence
	handover  *handover.Handover

	now atomic.Pointer[nodestatus.Disk]
	// mute is set while this node must not send Raft messages as the leader; see Node.Muted.
	mute atomic.Bool
	// lastQuorumFull is the latest result of QuorumIsFull. It is false while this node does not
	// lead.
	lastQuorumFull atomic.Bool
	// lastQuorumFree is the latest result of QuorumFree. While this node does not lead, it is the
	// free space on its own disk.
	lastQuorumFree atomic.Uint64
	// yielding is set while leadership is being transferred to a voter with a better disk.
	yielding atomic.Bool
	// led records the last term and time at which this node was seen to be the leader.
	led atomic.Pointer[leading]
}

type leading struct {
	term uint64
	at   time.Time
}

// Muted implements node.Node.Muted.
func (dm *DiskMonitor) Muted() bool { return dm.mute.Load() }

// Run checks the disk every diskPeriod, until the node stops.
func (dm *DiskMonitor) Run() {
	var w diskHistory
	retry.Every(dm.Ctx, diskPeriod, func() { dm.checkDisk(&w, dm.Disk(), time.Now()) })
}

// AwaitDiskFailure handles the errors of the storage layer until the node stops.
func (dm *DiskMonitor) AwaitDiskFailure() {
	for {
		select {
		case err := <-dm.failed:
			dm.DiskFailed(err)
		case <-dm.Ctx.Done():
			return
		}
	}
}

// diskHistory is the state that checkDisk keeps between calls.
type diskHistory struct {
	stalled   bool
	passed    uint64        // the last term in which forceHandover was called
	stalledAt time.Time     // when the disk last began to hang
	probation time.Duration // length of the probation period after that hang
	until     time.Time     // end of the probation period
	tried     time.Time     // last attempt to transfer leadership to a better disk
	sought    time.Time     // last call of findLeader
}

// checkDisk reacts to the current state d of the disk. It updates this node's eligibility to lead,
// and gives up leadership if necessary.
func (dm *DiskMonitor) checkDisk(w *diskHistory, d nodestatus.Disk, now time.Time) {
	if dm.cluster.IsLeader() {
		dm.led.Store(&leading{dm.cluster.CurrentTerm(), now})
		dm.lastQuorumFull.Store(dm.QuorumIsFull())
		dm.lastQuorumFree.Store(dm.QuorumFree(d))
	} else {
		dm.lastQuorumFull.Store(false)
		dm.lastQuorumFree.Store(d.Free)
	}

	before := dm.now.Swap(&d)
	if before == nil || before.State != d.State {
		dm.cluster.Notify()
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
		// Voters start an election as soon as they hear that this node must not lead. Notify the
		// chosen successor before that is published.
		if term := dm.cluster.CurrentTerm(); dm.cluster.IsLeader() && w.passed != term {
			w.passed = term
			dm.forceHandover()
		}
		if dm.Ineligible.Load() == nil {
			why := error(command.ErrNotLeader.With("its disk is %s: an attempt to %s has been running for %v",
				d.State, d.Call, d.Stalled.Round(time.Millisecond)))
			dm.Ineligible.Store(&why)
		}
		if now.Sub(w.sought) > findLeaderPeriod {
			w.sought = now
			dm.Spawn(dm.findLeader)
		}
		return
	}

	dm.mute.Store(false)
	dm.cluster.SetLeaderHint(nil)
	dm.Ineligible.Store(nil)
	dm.Unsteady.Store(now.Before(w.until))

	rest := diskHandoverInterval
	if d.State == command.DiskFull {
		rest = fullDiskHandoverInterval
	}
	if dm.cluster.IsLeader() && now.Sub(w.tried) > rest && !d.State.Well() {
		if to := dm.BetterDiskVoter(d); to != "" {
			w.tried = now
			dm.yieldForDisk(to, d)
		}
	}
}

// diskHangs handles the start of a hang. It sets the probation period, and rejects the writes that
// are waiting to be proposed.
func (dm *DiskMonitor) diskHangs(w *diskHistory, d nodestatus.Disk, now time.Time) {
	w.setProbation(now)
	dm.Log.Error("the disk is stalled", "call", d.Call, "since", d.Stalled.Round(time.Millisecond))
	dm.group.RejectPending()
}

// setProbation records that the disk began to hang at the given time, and computes how long it must
// respond afterwards before it counts as healthy again.
func (w *diskHistory) setProbation(now time.Time) {
	w.probation = min(2*w.probation, longestProbation)
	if now.Sub(w.stalledAt) > stallMemory || w.probation == 0 {
		w.probation = shortestProbation
	}
	w.stalledAt = now
}

// diskRecovered starts the probation period after the blocked call has returned.
func (dm *DiskMonitor) diskRecovered(w *diskHistory, now time.Time) {
	dm.Unsteady.Store(true)
	w.until = now.Add(w.probation)
	dm.Log.Warn("the disk responds again", "after", now.Sub(w.stalledAt).Round(time.Millisecond), "probation", w.probation)
	dm.cluster.Notify()
}

// muteLeader suppresses this node's Raft messages if the node leads while its disk is down, so that
// the followers elect another leader. It does not suppress them if the disks of all other voters
// are down too, because none of those voters would be a better leader.
func (dm *DiskMonitor) muteLeader() {
	dm.mute.Store(dm.cluster.IsLeader() && dm.replaceable())
}

// replaceable reports whether there is another voter whose disk is not known to be down.
func (dm *DiskMonitor) replaceable() bool {
	others, _ := dm.cluster.Voters()
	return slices.ContainsFunc(others, func(id string) bool {
		r, ok := dm.reports.Get(id)
		return !ok || !r.Disk.Down()
	})
}

// forceHandover tells another voter to start an election at once, if this node leads or did so a
// moment ago. It bypasses this node's Raft instance, which can no longer transfer leadership. It
// returns after the attempt to notify the first candidate, and tries further candidates in the
// background until a new leader is known.
func (dm *DiskMonitor) forceHandover() {
	led := dm.led.Load()
	// Raft steps down on its own when an append fails, so recent leadership counts too.
	if led == nil || time.Since(led.at) > ledMemory || dm.cluster.CurrentTerm() != led.term || !dm.replaceable() {
		return
	}
	dm.mute.Store(true)
	others := dm.handover.Candidates()
	logged := make(chan struct{})
	dm.Spawn(func() {
		for i, id := range others {
			err := dm.handover.SendTimeoutNow(id)
			if i == 0 {
				close(logged)
			}
			if err != nil {
				dm.Log.Warn("another voter did not take over leadership", "name", dm.cluster.NameOf(id), "id", id, "error", err)
				continue
			}
			dm.Log.Warn("transferred leadership because of a disk fault", "to", dm.cluster.NameOf(id))
			for began := time.Now(); time.Since(began) < handover.ElectionWait; {
				dm.findLeader()
				if dm.cluster.HasLeaderHint() || core.AwaitRetry(dm.Ctx) != nil {
					return
				}
			}
		}
	})
	if len(others) > 0 {
		select {
		case <-logged:
		case <-time.After(handover.ElectionWait):
		}
	}
}

// findLeaderPeriod is how often this node asks the other voters for the leader, while its own Raft
// instance is blocked by the disk.
const findLeaderPeriod = 250 * time.Millisecond

// findLeader asks the other voters which node leads, and stores the response with the highest term
// as the leader hint.
func (dm *DiskMonitor) findLeader() {
	if dm.fence.IsDetached() {
		dm.cluster.SetLeaderHint(&core.LeaderInTerm{})
		return
	}
	others, _ := dm.cluster.Voters()
	for _, id := range dm.cluster.PossibleVoters.Range {
		if !slices.Contains(others, id.(string)) {
			others = append(slices.Clip(others), id.(string))
		}
	}
	ctx, cancel := context.WithTimeout(dm.Ctx, findLeaderPeriod+dm.transport.RoundTrip(""))
	defer cancel()
	answers := core.FanOut(others, func(id string) (p core.Pong) {
		if b, err := dm.transport.Call(ctx, id, peerproto.MethodPing, nil); err == nil {
			_ = json.Unmarshal(b, &p) // an unreadable response names no leader
		}
		return p
	})
	var found core.LeaderInTerm
	for range others {
		if p := <-answers; p.Leader != "" && p.Leader != dm.ID && p.Term > found.Term {
			found = core.LeaderInTerm{ID: p.Leader, Term: p.Term}
		}
	}
	if dm.cluster.CurrentTerm() > found.Term || !dm.Disk().State.Down() {
		return // this node's Raft instance knows a later term, or works again
	}
	if !dm.fence.IsDetached() { // one of these handshakes may have reported a promotion
		dm.cluster.SetLeaderHint(&found)
	}
}

// BetterDiskVoter returns a voter that should lead instead of this node, whose disk is d, or "" if
// there is none. The voter must have recently reported that it is caught up, and must have a
// clearly better disk.
func (dm *DiskMonitor) BetterDiskVoter(d nodestatus.Disk) string {
	for _, id := range dm.handover.Candidates() {
		r, ok := dm.reports.Get(id)
		// Writes are blocked while the target catches up, which is acceptable only if this disk is
		// full.
		if !ok || !dm.reports.CaughtUp(id) || (r.Trails && d.State != command.DiskFull) {
			continue
		}
		latency := time.Duration(r.DiskLatencyMS) * time.Millisecond
		switch d.State {
		case command.DiskFull: // even a slow disk is better than a full one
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

// anyBetterDisk reports whether another voter may have more disk space than this leader, whose disk
// status is d. If so, a write should wait for a leadership transfer instead of failing. Shortly
// after an election, a voter that has not reported yet is assumed to have space.
func (dm *DiskMonitor) anyBetterDisk(d nodestatus.Disk) bool {
	if dm.BetterDiskVoter(d) != "" {
		return true
	}
	leads := dm.cluster.Tenure()
	if leads != nil && dm.Cfg.Clock.Monotonic()-leads.Since > core.ReportGrace {
		return false
	}
	others, _ := dm.cluster.Voters()
	return slices.ContainsFunc(others, func(id string) bool {
		_, heard := dm.reports.Get(id)
		return !heard
	})
}

// yieldForDisk starts a leadership transfer to a voter with a better disk, unless one is already
// running.
func (dm *DiskMonitor) yieldForDisk(to string, d nodestatus.Disk) {
	if !dm.yielding.CompareAndSwap(false, true) {
		return
	}
	dm.Log.Warn("transferring leadership to a voter with a healthier disk",
		"to", dm.cluster.NameOf(to), "disk", d.State, "latency", d.Latency.Round(time.Millisecond))
	dm.Spawn(func() {
		defer dm.yielding.Store(false)
		if err := dm.handover.YieldWithin(handover.BriefTimeout, to); err != nil {
			dm.Log.Warn("cannot transfer leadership", "to", dm.cluster.NameOf(to), "error", err)
		}
	})
}

// CheckWrite returns an error if the state of this leader's disk, or a lack of space on a majority
// of the voters, keeps it from proposing w.
func (dm *DiskMonitor) CheckWrite(w groupcommit.Write) error {
	if dm.Device == nil {
		return nil
	}
	switch d := dm.Device.Look(); {
	case d.State.Down():
		return command.ErrNotLeader.With("its disk is %s", d.State)
	case !w.Adds || (d.State != command.DiskFull && !dm.lastQuorumFull.Load()) || core.HasResultOf(dm.state, w.Once):
		return nil
	case d.State != command.DiskFull:
		return command.ErrDiskFull.With("too few voters have more than the reserved %d MiB of free space (--disk-reserve)", d.Reserve>>20)
	case dm.yielding.Load(), dm.anyBetterDisk(d):
		return command.ErrNotLeader.With("its disk is full")
	default:
		return command.ErrDiskFull.With("%s has %d MiB free and reserves %d MiB (--disk-reserve); writes resume at %d to %d MiB",
			dm.Cfg.Self.Name, d.Free>>20, d.Reserve>>20, d.Reserve*9/8>>20, d.Reserve*11/8>>20)
	}
}

// DiskFailed shuts down this node's Raft instance after a disk error, and has another voter take
// over if this node leads. The node continues to serve stale reads.
func (dm *DiskMonitor) DiskFailed(err error) {
	dm.DiskFailure.Store(true)
	dm.Fail(err, false)
	dm.group.RejectPending()
	dm.forceHandover()
	if err := dm.raft.ShutdownRaft(); err != nil {
		dm.Log.Warn("cannot shut down Raft", "error", err)
	}
}

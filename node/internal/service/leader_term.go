package service

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
	"github.com/holdfast-db/holdfast/node/internal/replica"
	"github.com/holdfast-db/holdfast/node/internal/sessiontimer"
)

// LeaderLoop starts the leader's work when this node is elected, and stops it when the term ends.
type LeaderLoop struct {
	*core.Env
	state     core.StateReader
	fsm       core.FSM
	transport core.RaftControl
	group     *groupcommit.Group
	timers    *sessiontimer.Timers
	cluster   *core.ClusterView
	reports   *core.Reports
	verifier  *replica.Verifier
	keeper    *Timekeeper
	disk      *core.DiskStatus
	raft      interface {
		LeaderCh() <-chan bool
		Apply(entry []byte) raft.ApplyFuture
		Wait(f raft.Future) error
	}
	handover *handover.Handover
	pilots   interface {
		BeginPilot(term uint64)
		EndPilot()
	}

	preference      preference
	raising         atomic.Bool // see raiseProtocol
	applied         uint64      // the applied index when confirmService last saw progress
	transfersBefore uint64      // the number of leadership transfers that had finished when the term began
}

// Run calls beginLeading and endLeading as this node gains and loses leadership, until the node
// stops. Raft's notifications can be dropped or arrive late, so Run uses them only as a signal to
// read Raft's actual state. It also reads that state on a ticker.
func (ld *LeaderLoop) Run() {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	var term uint64 // the term in which this node leads, or 0
	for {
		now := uint64(0)
		if ld.cluster.IsLeader() {
			now = ld.cluster.CurrentTerm()
		}
		if now != term {
			if term != 0 {
				ld.endLeading()
			}
			if now != 0 && !ld.beginLeading(now) {
				now = 0 // leadership was lost again; check again in the next iteration
			}
			term = now
			ld.cluster.Notify()
		}
		if term != 0 {
			ld.confirmService()
			ld.raiseProtocol(term)
			ld.prefer()
		}
		select {
		case <-ld.raft.LeaderCh():
		case <-tick.C:
		case <-ld.Ctx.Done():
			if term != 0 {
				ld.endLeading()
			}
			return
		}
	}
}

// confirmService keeps the cluster time running, unless entries are waiting and none is being applied, or
// the other voters have just become unable to forward renewals.
func (ld *LeaderLoop) confirmService() {
	now, validFor := ld.Cfg.Clock.Monotonic(), core.LeaderServiceTime
	others, _ := ld.cluster.Voters()
	if last, ok := ld.reports.LatestOf(others); ok && now-last < core.BlockedPortTimeout {
		validFor = min(validFor, max(last+core.VoterSilence-now, 0))
	}
	if applied, _ := ld.state.Applied(); applied != ld.applied || applied >= ld.cluster.LastIndex() {
		ld.applied = applied
		ld.cluster.Service.Confirm(now, validFor)
	}
}

// raiseProtocol begins the rules of a protocol version once all members support it, which rules out their downgrade.
// It does not block.
func (ld *LeaderLoop) raiseProtocol(term uint64) {
	protocol := min(ld.state.Protocol(), command.Protocol)
	if protocol <= ld.state.ProtocolUsed() || slices.ContainsFunc(ld.cluster.Servers(), ld.lacksRecord) || !ld.raising.CompareAndSwap(false, true) {
		return
	}
	ld.Spawn(func() {
		defer ld.raising.Store(false)
		w := groupcommit.Write{Term: term, Protocol: protocol, Encoded: command.Append(nil, command.RaiseTo(protocol))}
		if _, err := ld.group.Submit(ld.Ctx, w); err == nil { // otherwise the next tick tries again
			ld.Log.Info("raised the cluster's protocol version, which all members support", "protocol", protocol)
		}
	})
}

// lacksRecord reports whether a server of Raft's configuration is not among the members, so that its version is unknown.
func (ld *LeaderLoop) lacksRecord(s raft.Server) bool {
	_, ok := ld.cluster.Member(string(s.ID))
	return !ok
}

// beginLeading proposes the first command of the term, admits writes after it, and waits until the
// command is applied. It then starts the work that only the leader does. It returns false if
// leadership was lost in the meantime.
func (ld *LeaderLoop) beginLeading(term uint64) bool {
	_, ld.transfersBefore = ld.handover.Progress()
	ld.transport.SetLeading(true)
	ld.reports.Clear() // a late report from an earlier term would make a live member look dead
	ld.verifier.TrustOwnState()
	entry := command.Append(logentry.NewEntry(0), &command.Term{})
	if ld.state.ProtocolUsed() < command.MinProtocol { // every member that gets entries can follow
		entry = command.Append(entry, command.RaiseTo(command.MinProtocol))
	}
	unrecorded := ld.keeper.unrecordedTime()
	stamp, wall := ld.cluster.Stamp()
	logentry.SetTime(entry, stamp+command.Stamp(unrecorded), wall)
	logentry.SetTerm(entry, term)
	f := ld.raft.Apply(entry)
	ld.group.Lead(term)
	ld.cluster.Notify()
	if err := ld.raft.Wait(f); err != nil || ld.fsm.Term() != term {
		ld.group.NoteRejection()
		ld.endLeading()
		return false
	}
	base, _ := ld.state.Stamp()
	ld.cluster.SetTenure(ld.cluster.NewTenure(term, base))
	ld.timers.Begin(term)
	ld.pilots.BeginPilot(term)
	ld.preference.begin(ld.Cfg.Clock.Monotonic(), ld.Cfg.LeaderHoldOff)
	return true
}

// endLeading stops the work that beginLeading started.
func (ld *LeaderLoop) endLeading() {
	ld.group.End()
	if ld.disk.RaftStuck() != nil {
		ld.group.Abandon()
	}
	ld.timers.End()
	ld.pilots.EndPilot()
	ld.cluster.SetTenure(nil)
	ld.transport.SetLeading(false)
	ld.reports.Clear()
	const event = "this node is no longer the leader"
	switch running, finished := ld.handover.Progress(); {
	case running || finished != ld.transfersBefore:
		ld.Log.Info(event, "because", "it is transferring leadership")
	case ld.Ctx.Err() != nil:
		ld.Log.Info(event, "because", "it is stopping")
	case ld.Failure() != nil:
		ld.Log.Warn(event, "because", "it has failed")
	default:
		ld.Log.Warn(event, "because", "a majority of the voters no longer follows it, or it cannot write its Raft log")
	}
}

package node

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

// Raft lets tests do to Raft what no caller of a node can.
func (n *Node) Raft() *raft.Raft { return n.raft.Raft }

// The calls that tests spoil.
const (
	MethodTerm         = methodTerm
	MethodPropose      = methodPropose
	MethodRemove       = methodRemove
	MethodPromise      = methodPromise
	MethodAssessLeader = methodAssessLeader
	MethodReserveTerm  = methodReserveTerm
	MethodHealth       = methodHealth
	MethodReplicas     = methodReplicas
	MethodJournals     = methodJournals
	MethodDuties       = methodTasks
)

// GiveVote and TakeVote do what autopilot would, had it decided so.
func (n *Node) GiveVote(ctx context.Context, id string) error {
	return n.health.pilot.Load().promote(ctx, id)
}
func (n *Node) TakeVote(ctx context.Context, id string) error {
	return n.health.pilot.Load().demote(ctx, id)
}

// ReportLate records a report of a member as one that came in while this node did not
// lead; Reported is whether there is one.
func (n *Node) ReportLate(id string) {
	n.reports.record(id, Report{}, equal, n.env.cfg.Clock.Steady()-time.Minute, 0)
}

func (n *Node) Reported(id string) bool {
	_, ok := n.reports.get(id)
	return ok
}

// Pilots reports whether this node leads, and autopilot looks after the members.
func (n *Node) Pilots() bool { return n.health.pilot.Load() != nil }

// LeaderView is what voters tell each other of a term.
type LeaderView = leaderView

// Probations are how long a disk must answer each time before it counts as well again,
// if it hangs at these moments.
func Probations(at ...time.Time) (all []time.Duration) {
	var w diskHistory
	for _, t := range at {
		w.setProbation(t)
		all = append(all, w.probation)
	}
	return all
}

// WriteWait bounds how long AwaitWrite waits.
const WriteWait = writeWait

// BetterDiskVoter is whom a leader with a disk would hand over to, if all other voters had twice
// reported a good disk and the lack of so many entries.
func (n *Node) BetterDiskVoter(d command.Disk, lacking uint64) string {
	others, _ := n.cluster.voters()
	last := n.raft.LastIndex()
	for _, id := range slices.Concat(others, others) {
		n.reports.record(id, Report{LastIndex: last - lacking, Disk: command.DiskOK}, equal, n.env.cfg.Clock.Steady(), last)
	}
	return n.disk.betterDiskVoter(d)
}

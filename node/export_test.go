package node

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/failover"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// Raft gives tests direct access to the node's Raft instance.
func (n *Node) Raft() *raft.Raft { return n.stack.Raft.Raft }

// MustEncode encodes a request as JSON.
func MustEncode(v any) []byte { return bytesutil.MustJSON(v) }

// GiveVote and TakeVote promote and demote a member in the way that autopilot does.
func (n *Node) GiveVote(ctx context.Context, id string) error {
	return n.stack.Pilots.Pilot.Load().Promote(ctx, id)
}
func (n *Node) TakeVote(ctx context.Context, id string) error {
	return n.stack.Pilots.Pilot.Load().Demote(ctx, id)
}

// ReportLate records a member's report as if it had arrived a minute ago, before this node became
// the leader. Reported reports whether a member's report is stored.
func (n *Node) ReportLate(id string) {
	n.stack.Reports.Record(id, core.Report{}, core.Equal, n.env.Cfg.Clock.Monotonic()-time.Minute, 0)
}

func (n *Node) Reported(id string) bool {
	_, ok := n.stack.Reports.Get(id)
	return ok
}

// Pilots reports whether this node is the leader and is running autopilot.
func (n *Node) Pilots() bool { return n.stack.Pilots.Pilot.Load() != nil }

// LeaderView is the message in which voters exchange their view of a term.
type LeaderView = failover.LeaderView

// WriteWait is the timeout of AwaitWrite.
const WriteWait = request.WriteWait

// BetterDiskVoter returns the voter to which this leader would transfer leadership if its disk had
// status d. It first records two reports from every other voter. The reports show a healthy disk,
// and a log that is behind by the number of entries given as lacking.
func (n *Node) BetterDiskVoter(d nodestatus.Disk, lacking uint64) string {
	others, _ := n.stack.Cluster.Voters()
	last := n.stack.Raft.LastIndex()
	for _, id := range slices.Concat(others, others) {
		n.stack.Reports.Record(id, core.Report{LastIndex: last - lacking, Disk: command.DiskOK}, core.Equal, n.env.Cfg.Clock.Monotonic(), last)
	}
	return n.stack.Disk.BetterDiskVoter(d)
}

func (n *Node) StepDown(ctx context.Context) error { return n.stack.Handover.StepDown(ctx) }

func (n *Node) Ineligible() error { return n.stack.Handover.Ineligible() }

func (n *Node) MayLead() bool { return n.stack.Handover.MayLead() }

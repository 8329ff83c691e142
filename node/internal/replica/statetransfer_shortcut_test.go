package replica

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// bulkyLogs is a log whose entries are far larger than their effect on the state.
type bulkyLogs struct{ core.Logs }

func (bulkyLogs) Bytes(after, last uint64) uint64 { return (last - after) * shortcutMinLog }

func withBulkyLogs(n *coretest.Node) { n.Parts.Logs = bulkyLogs{n.Logs} }

func TestShortcuts_WithholdABulkyLogOnlyForLearners(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		behind := reportOf(n)
		for range 5 {
			n.Put("k", "v")
		}
		coretest.Must(t, n.Store.Flush(t.Context()))
		l.Verifier.RecordReport("n2", behind, 0)
		coretest.Equal(t, "withheld for a voter", l.Shortcuts.WithholdEntry(behind.LastIndex+1), false)
		l.Verifier.RecordReport("l1", behind, 0)
		coretest.Equal(t, "withheld for a learner", l.Shortcuts.WithholdEntry(behind.LastIndex+1), true)
		coretest.Equal(t, "the snapshot's entry is withheld", l.Shortcuts.WithholdEntry(n.Raft.LastIndex()), false)
		n.Follow("n2")
		coretest.Equal(t, "withheld by a follower", l.Shortcuts.WithholdEntry(behind.LastIndex+1), false)
	}, withBulkyLogs)
}

func TestShortcuts_StartOnlyAnEmptyLearnerWithATransfer(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		coretest.Equal(t, "withheld", l.Shortcuts.WithholdEntry(1), true)
		n.Transport.Progress.Set("l1", peerproto.Replication{Term: 1, Index: 1})
		coretest.Equal(t, "withheld once the learner has entries", l.Shortcuts.WithholdEntry(1), false)
	}, withBulkyLogs)
}

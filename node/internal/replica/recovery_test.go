package replica

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// markedState is a state that had reached an entry before the process last exited.
type markedState struct {
	core.StateReader
	marker uint64
}

func (s markedState) Marker() (uint64, bool) { return s.marker, false }

// storePut stores an entry that sets the key k, without applying it.
func storePut(t *testing.T, n *coretest.Node, index uint64, value string) {
	coretest.Must(t, n.Logs.StoreLog(&raft.Log{Index: index, Term: 1, Data: command.Append(logentry.NewEntry(0), &command.Put{Key: "k", Value: []byte(value)})}))
}

func TestRecovery_NeedsAndReplaysTheLogExactlyUpToTheMarker(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		marker := n.Raft.LastIndex() + 1
		l.Recovery.state = markedState{n.Parts.State, marker}
		coretest.Is(t, l.Recovery.ReconcileLog(t.Context()), command.ErrWentBack)

		storePut(t, n, marker, "committed")
		storePut(t, n, marker+1, "uncommitted")
		coretest.Must(t, l.Recovery.ReconcileLog(t.Context()))
		coretest.Must(t, l.Recovery.Replay(t.Context()))
		coretest.Equal(t, "value", string(n.Get("k").Value), "committed")
	})
}

func TestRecovery_FillsAVotersGapFromAPeerAndKeepsTheLog(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		peer, _ := newPeer(t, n)
		peer.Put("gap", "v")
		next := peer.Raft.LastIndex() + 1
		coretest.Must(t, n.Logs.Reset())
		storePut(t, n, next, "acknowledged")
		coretest.Must(t, l.Recovery.ReconcileLog(t.Context()))
		coretest.Equal(t, "value", string(n.Get("gap").Value), "v")
		coretest.Must(t, n.Logs.GetLog(next, new(raft.Log)))
	}, func(n *coretest.Node) { n.Cfg.Join = []string{"n2.test:8300"} })
}

func TestRecovery_DoesNotLetALearnerWaitForAPeer(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, n.Logs.Reset())
		storePut(t, n, n.Raft.LastIndex()+2, "v")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		coretest.Is(t, l.Recovery.ReconcileLog(ctx), command.ErrCorrupt)
	}, coretest.AsLearner)
}

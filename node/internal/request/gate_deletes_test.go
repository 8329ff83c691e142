package request

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestDeleteBudget_BoundsRememberedResults(t *testing.T) {
	const reserve = 16 << 20
	var b DeleteBudget
	admitted := 0
	for admitted < reserve && b.takeResult(reserve/4, reserve) {
		admitted++
	}
	if admitted != 1024 {
		t.Errorf("%d results were admitted below half of the reserve, want 1024", admitted)
	}
	if !b.takeResult(reserve, reserve) || !b.takeResult(reserve/4, reserve) {
		t.Error("results are still refused after the disk has recovered")
	}
}

func TestWriteGate_AdmitsDeletesInRoundsOnAFullDisk(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Disk.Status.Set(nodestatus.Disk{State: command.DiskFull, Reserve: deleteRoundShare})
		coretest.Must(t, propose(t.Context(), l, &command.Delete{Key: "a"}))
		done := coretest.Go(func() error { return propose(t.Context(), l, &command.Delete{Key: "b"}) })
		synctest.Sleep(time.Second)
		coretest.Equal(t, "deletes beyond the round", len(done), 0)
		coretest.Equal(t, "exhausted", l.Gate.Deletes.IsExhausted(), true)
		l.Gate.Deletes.NextRound()
		coretest.Must(t, <-done)
	})
}

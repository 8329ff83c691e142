package agent_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

func TestLearner_ReusesItsIntactStateForANewCopy(t *testing.T) {
	long.Skip(t)
	for _, file := range []string{raftlog.StableFile, raftlog.BoltFile, datadir.IdentityFile} {
		t.Run(file, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				h := w.Add("east-1", "east", command.RoleLearner, n1)
				h.Config.LogStore = raftlog.Bolt
				w.Start(h)
				n1.Fill("data/", 1000, 2000)
				w.AwaitEqual(agenttest.SettleTime, "data/", n1, h)
				agenttest.Stop(h)
				w.Must(os.WriteFile(filepath.Join(h.Config.DataDir, file), make([]byte, 1<<16), 0o600))
				n1.Put("key", "missed")
				before := agenttest.WANBytes(h)
				agenttest.Launch(h)
				w.AwaitValue(time.Minute, "key", "missed", h)
				n1.Put("key", "followed")
				w.AwaitValue(time.Minute, "key", "followed", h)
				if sent := agenttest.WANBytes(h) - before; sent > 200<<10 {
					w.Errorf("%d bytes were sent", sent)
				}
				w.AwaitEqual(agenttest.SettleTime, "data/", n1, h)
			})
		})
	}
}

func TestLearner_FinishesANewCopyDespiteRegularRestarts(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		h := w.StartLearner("east")
		agenttest.Stop(h)
		w.Must(os.WriteFile(filepath.Join(h.Config.DataDir, raftlog.StableFile), make([]byte, 1<<16), 0o600))
		n1.Fill("data/", 2000, 2000)
		n1.Put("key", "missed")
		w.Throttle("east", 100<<10)
		for range 8 {
			agenttest.Launch(h)
			time.Sleep(15 * time.Second)
			agenttest.Stop(h)
		}
		agenttest.Launch(h)
		w.AwaitValue(10*time.Second, "key", "missed", h)
		w.AwaitEqual(agenttest.SettleTime, "data/", n1, h)
	})
}

func TestLearner_FinishesItsFirstCopyDespiteRegularRestarts(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		for i := range 6 { // a long log makes the leader choose a state transfer
			n1.Fill("data/", 1000, 2000)
			n1.Put("key", fmt.Sprint(i))
		}
		h := w.Add("east-1", "east", command.RoleLearner, n1)
		w.Throttle("east", 50<<10)
		for range 8 {
			agenttest.Launch(h)
			time.Sleep(15 * time.Second)
			agenttest.Stop(h)
		}
		agenttest.Launch(h)
		w.AwaitValue(10*time.Second, "key", "5", h)
	})
}

func TestLearner_AndItsEdgeGetCurrentValuesAfterEachBurst(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		learner := w.StartLearner("east")
		e := w.StartEdge("east", learner)
		w.Throttle("east", 32<<10)
		for _, price := range []string{"first", "second"} {
			for range 300 {
				n1.Put("hot", w.Noise(24_000))
			}
			n1.Put("price", price)
			w.AwaitValue(time.Minute, "price", price, learner)
			w.AwaitValue(30*time.Second, "price", price, e)
			agenttest.Throughout(15*time.Second, 100*time.Millisecond, func() {
				if e.Upstream() != n1.Name {
					w.Fatalf("the edge has left the voter for %q", e.Upstream())
				}
			})
		}
		w.Throttle("east", 10<<20)
		w.Within(5*time.Minute, "the edge is back at the learner, and both have all history", func() bool {
			return e.Upstream() == learner.Name && e.Status().HistoryFrom == 0 && learner.Status().HistoryFrom == 0
		})
	})
}

package edge_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

func TestLearner_ReusesItsIntactStateForANewCopy(t *testing.T) {
	long.Skip(t)
	for _, file := range []string{raftlog.StableFile, raftlog.BoltFile, datadir.IdentityFile} {
		t.Run(file, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				h := w.add("east-1", "east", command.RoleLearner, n1)
				h.cfg.LogStore = raftlog.Bolt
				w.start(h)
				n1.fill("data/", 1000, 2000)
				w.awaitEqual(settleTime, "data/", n1, h)
				stop(h)
				w.must(os.WriteFile(filepath.Join(h.cfg.DataDir, file), make([]byte, 1<<16), 0o600))
				n1.put("key", "missed")
				before := wanBytes(h)
				launch(h)
				w.awaitValue(time.Minute, "key", "missed", h)
				n1.put("key", "followed")
				w.awaitValue(time.Minute, "key", "followed", h)
				if sent := wanBytes(h) - before; sent > 200<<10 {
					w.Errorf("%d bytes were sent", sent)
				}
				w.awaitEqual(settleTime, "data/", n1, h)
			})
		})
	}
}

func TestLearner_FinishesANewCopyDespiteRegularRestarts(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		h := w.startLearner("east")
		stop(h)
		w.must(os.WriteFile(filepath.Join(h.cfg.DataDir, raftlog.StableFile), make([]byte, 1<<16), 0o600))
		n1.fill("data/", 2000, 2000)
		n1.put("key", "missed")
		w.throttle("east", 100<<10)
		for range 8 {
			launch(h)
			time.Sleep(15 * time.Second)
			stop(h)
		}
		launch(h)
		w.awaitValue(10*time.Second, "key", "missed", h)
		w.awaitEqual(settleTime, "data/", n1, h)
	})
}

func TestLearner_FinishesItsFirstCopyDespiteRegularRestarts(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		for i := range 6 { // a long log makes the leader choose a state transfer
			n1.fill("data/", 1000, 2000)
			n1.put("key", fmt.Sprint(i))
		}
		h := w.add("east-1", "east", command.RoleLearner, n1)
		w.throttle("east", 50<<10)
		for range 8 {
			launch(h)
			time.Sleep(15 * time.Second)
			stop(h)
		}
		launch(h)
		w.awaitValue(10*time.Second, "key", "5", h)
	})
}

func TestLearner_AndItsEdgeGetCurrentValuesAfterEachBurst(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		learner := w.startLearner("east")
		e := w.startEdge("east", learner)
		w.throttle("east", 32<<10)
		for _, price := range []string{"first", "second"} {
			for range 300 {
				n1.put("hot", w.noise(24_000))
			}
			n1.put("price", price)
			w.awaitValue(time.Minute, "price", price, learner)
			w.awaitValue(30*time.Second, "price", price, e)
			throughout(15*time.Second, 100*time.Millisecond, func() {
				if e.upstream() != n1.name {
					w.Fatalf("the edge has left the voter for %q", e.upstream())
				}
			})
		}
		w.throttle("east", 10<<20)
		w.within(5*time.Minute, "the edge is back at the learner, and both have all history", func() bool {
			return e.upstream() == learner.name && e.status().HistoryFrom == 0 && learner.status().HistoryFrom == 0
		})
	})
}

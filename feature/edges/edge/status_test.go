package edge_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestEdge_RefillsCorruptReplicaFromSiblingWhileCutOff(t *testing.T) {
	simulate(t, func(w *world) {
		w.startHome(1).put("k", "v")
		edges := w.startSite("shop-1", 2)
		w.awaitOneLink(settleTime, edges...)
		w.cutOff("shop-1")
		stop(edges[1])
		w.must(os.WriteFile(filepath.Join(edges[1].cfg.DataDir, "replica.db"), []byte(w.noise(64<<10)), 0o600))
		launch(edges[1])
		w.awaitValue(10*time.Second, "k", "v", edges[1])
	})
}

func TestEdge_ReportsDeletedDataDirectory(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		e := w.startEdge("shop-1")
		w.must(os.RemoveAll(e.cfg.DataDir))
		w.within(10*time.Second, "home knows", func() bool { return strings.Contains(n1.reports()[e.name].Problem, "has been deleted") })
	})
}

func TestEdge_WithWrongDatacenterIsNotRegistered(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		e := w.addEdges("shop-1", 1)[0]
		e.cfg.Datacenter = "dc2"
		launch(e)
		w.within(10*time.Second, "the edge names the remedy", func() bool { return strings.Contains(e.status().Refused, "--datacenter dc1") })
		if edges := n1.reports(); len(edges) > 0 {
			w.Errorf("registered: %v", edges)
		}
	})
}

func TestReports_ListSiblingsThatWaitForTheFirstCopy(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.fill("k/", 1000, 2<<10)
		edges := w.addEdges("shop-1", 3)
		w.throttle("shop-1", 30<<10)
		launch(edges...)
		w.within(20*time.Second, "two edges wait for the third", func() bool {
			waiting := 0
			for _, r := range n1.reports() {
				if r.State == command.EdgeCatchingUp && r.Upstream != n1.name {
					waiting++
				}
			}
			return waiting == 2
		})
		throughout(20*time.Second, time.Second, func() {
			for name, r := range n1.reports() {
				if r.State != command.EdgeCatchingUp {
					w.Fatalf("%s is %s", name, r.State)
				}
			}
		})
	})
}

func TestReports_DoNotCountRevisionsOfAPrefixThatAnEdgeLacks(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.limit("shop-*", "config/")
		written := n1.put("late/x", "1")
		e := w.startEdge("shop-1")
		w.within(settleTime, "the write does not concern the edge", func() bool { return n1.reports()[e.name].Applied >= written })
		e.hang()
		n1.limit("shop-*", "config/", "late/")
		w.within(time.Second, "now it does", func() bool { return n1.reports()[e.name].Applied < written })
	})
}

// A relay that fed both hosts would let one of them fall behind unnoticed, because the cluster waits
// for only one edge of each name.
func TestRelay_FeedsOnlyTheRegisteredHostOfAName(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		relay, first := w.startEdge("shop-1"), w.add("first", "shop-1", command.RoleEdge)
		w.start(first)
		w.awaitOneLink(settleTime, relay, first)

		// Only a site that is cut off admits a second host without asking the leader.
		w.cutOff("shop-1")
		w.within(settleTime, "the site is cut off", func() bool { return relay.status().Status == "cut-off" })
		second := w.add("second", "shop-1", command.RoleEdge, relay)
		second.cfg.Node = first.name
		launch(second)
		w.heal()
		throughout(time.Minute, time.Minute, func() {})
		n1.put("k", "v")
		throughout(10*time.Second, time.Second, func() {
			if first.get("k") == "v" && second.get("k") == "v" {
				w.Fatal("both hosts are fed")
			}
		})
	})
}

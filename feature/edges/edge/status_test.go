package edge_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestEdge_RefillsCorruptReplicaFromSiblingWhileCutOff(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(1).Put("k", "v")
		edges := w.StartSite("shop-1", 2)
		w.AwaitOneLink(agenttest.SettleTime, edges...)
		w.CutOff("shop-1")
		agenttest.Stop(edges[1])
		w.Must(os.WriteFile(filepath.Join(edges[1].Config.DataDir, "replica.db"), []byte(w.Noise(64<<10)), 0o600))
		agenttest.Launch(edges[1])
		w.AwaitValue(10*time.Second, "k", "v", edges[1])
	})
}

func TestEdge_ReportsDeletedDataDirectory(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		e := w.StartEdge("shop-1")
		w.Must(os.RemoveAll(e.Config.DataDir))
		w.Within(10*time.Second, "home knows", func() bool { return strings.Contains(n1.Reports()[e.Name].Problem, "has been deleted") })
	})
}

func TestEdge_WithWrongDatacenterIsNotRegistered(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		e := w.AddEdges("shop-1", 1)[0]
		e.Config.Datacenter = "dc2"
		agenttest.Launch(e)
		w.Within(10*time.Second, "the edge names the remedy", func() bool { return strings.Contains(e.Status().Refused, "--datacenter dc1") })
		if edges := n1.Reports(); len(edges) > 0 {
			w.Errorf("registered: %v", edges)
		}
	})
}

func TestReports_ListSiblingsThatWaitForTheFirstCopy(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Fill("k/", 1000, 2<<10)
		edges := w.AddEdges("shop-1", 3)
		w.Throttle("shop-1", 30<<10)
		agenttest.Launch(edges...)
		w.Within(20*time.Second, "two edges wait for the third", func() bool {
			waiting := 0
			for _, r := range n1.Reports() {
				if r.State == command.EdgeCatchingUp && r.Upstream != n1.Name {
					waiting++
				}
			}
			return waiting == 2
		})
		agenttest.Throughout(20*time.Second, time.Second, func() {
			for name, r := range n1.Reports() {
				if r.State != command.EdgeCatchingUp {
					w.Fatalf("%s is %s", name, r.State)
				}
			}
		})
	})
}

func TestReports_DoNotCountRevisionsOfAPrefixThatAnEdgeLacks(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Limit("shop-*", "config/")
		written := n1.Put("late/x", "1")
		e := w.StartEdge("shop-1")
		w.Within(agenttest.SettleTime, "the write does not concern the edge", func() bool { return n1.Reports()[e.Name].Applied >= written })
		e.Hang()
		n1.Limit("shop-*", "config/", "late/")
		w.Within(time.Second, "now it does", func() bool { return n1.Reports()[e.Name].Applied < written })
	})
}

// A relay that fed both hosts would let one of them fall behind unnoticed, because the cluster waits
// for only one edge of each name.
func TestRelay_FeedsOnlyTheRegisteredHostOfAName(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		relay, first := w.StartEdge("shop-1"), w.Add("first", "shop-1", command.RoleEdge)
		w.Start(first)
		w.AwaitOneLink(agenttest.SettleTime, relay, first)

		// Only a site that is cut off admits a second host without asking the leader.
		w.CutOff("shop-1")
		w.Within(agenttest.SettleTime, "the site is cut off", func() bool { return relay.Status().Status == "cut-off" })
		second := w.Add("second", "shop-1", command.RoleEdge, relay)
		second.Config.Node = first.Name
		agenttest.Launch(second)
		w.Heal()
		agenttest.Throughout(time.Minute, time.Minute, func() {})
		n1.Put("k", "v")
		registered, other := first, second
		if n1.Reports()[first.Name].HTTP == second.Config.HTTP { // The first to reach the leader gets the name.
			registered, other = second, first
		}
		w.AwaitValue(agenttest.SettleTime, "k", "v", registered, relay)
		agenttest.Throughout(10*time.Second, time.Second, func() {
			if other.Get("k") == "v" {
				w.Fatal("the host that is not registered is fed")
			}
		})
	})
}

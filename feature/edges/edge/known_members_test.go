package edge_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// loseReplica stops a learner or an edge, and overwrites its replica with zeros.
func loseReplica(h *agenttest.Host) {
	agenttest.Stop(h)
	for _, name := range []string{"state.db", "replica.db", "replica.spare"} {
		path := filepath.Join(h.Config.DataDir, name)
		if info, err := os.Stat(path); err == nil {
			h.World.Must(os.WriteFile(path, make([]byte, info.Size()), 0o600))
		}
	}
}

func TestLostReplica_FindsVotersThatJoinDoesNotName(t *testing.T) {
	long.Skip(t)
	for _, name := range []string{"promotion", "promotion and lost certificate", "replaced voter"} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				old := w.StartHomeForRecovery("east")
				nodes := []*agenttest.Host{w.StartEdge("shop-1"), w.StartLearner("west")}
				east := w.StartLearner("east")
				time.Sleep(10 * time.Second)
				if name == "replaced voter" {
					w.ReplaceVoter()
				}
				for _, h := range nodes {
					loseReplica(h)
					if name == "promotion and lost certificate" {
						w.Must(os.RemoveAll(filepath.Join(h.Config.DataDir, ".tls")))
					}
				}
				if name != "replaced voter" {
					agenttest.Stop(old)
					w.Promote(east)
				}
				east.Put("key", "new")
				agenttest.Launch(nodes...)
				w.AwaitValue(2*time.Minute, "key", "new", nodes...)
			})
		})
	}
}

func TestLostReplica_EdgeFollowsNeitherTheFormerHomeNorAnotherCluster(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		old := w.StartHome(1)
		e, east, reused := w.StartEdge("shop-1"), w.StartLearner("east"), w.StartLearner("west")
		agenttest.Stop(old)
		w.Promote(east)
		east.Put("key", "new")
		w.AwaitValue(time.Minute, "key", "new", e)
		time.Sleep(10 * time.Second)
		loseReplica(e)
		agenttest.Stop(east, reused)
		c := &reused.Config
		c.DataDir, c.Role, c.Home, c.BootstrapExpect, c.Join = w.TempDir(), command.RoleVoter, true, 1, nil
		w.Cut([]*agenttest.Host{reused}, []*agenttest.Host{old, east})
		w.Start(old, reused)
		agenttest.Launch(e)
		time.Sleep(20 * time.Second)
		if name := e.Upstream(); name != "" || len(reused.Reports()) > 0 {
			w.Fatalf("the edge follows %q, and the other cluster lists %v", name, reused.Reports())
		}
		w.Start(east)
		w.AwaitValue(time.Minute, "key", "new", e)
	})
}

// The old voter and the other learners do not respond, so each attempt to reach them times out.
func TestDamagedLearner_RecoversFromVotersThatMovedDuringTheOutage(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		old := w.StartHomeForRecovery("")
		old.Put("corrupt", "a value to corrupt")
		old.Fill("k/", 20, 1<<10)
		var nodes []*agenttest.Host
		for _, site := range []string{"a", "b", "c", "d", "e"} {
			nodes = append(nodes, w.StartLearner(site))
		}
		time.Sleep(10 * time.Second)
		agenttest.Stop(nodes...)
		next := w.ReplaceVoter()
		next.Put("key", "new")
		nodes[0].CorruptIn("state.db", "a value to corrupt")
		for i, name := range []string{"state.db", "stable.db", "marker", "log.db"} {
			w.Must(os.Remove(filepath.Join(nodes[i+1].Config.DataDir, name)))
		}
		for _, h := range nodes {
			w.CutOff(h.Site)
		}
		agenttest.Launch(nodes...)
		time.Sleep(5 * time.Second)
		nodes[0].Get("corrupt", client.Stale())
		w.Heal()
		for i := range nodes {
			w.Cut(nodes[i:i+1], append([]*agenttest.Host{old}, nodes[:i]...))
		}
		w.AwaitValue(10*time.Second, "corrupt", "a value to corrupt", nodes[0])
		w.AwaitValue(30*time.Second, "key", "new", nodes...)
	})
}

func TestLostCertificate_IsReportedAsTheCause(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHomeForRecovery("").Put("key", "value")
		e := w.StartEdge("shop-1")
		time.Sleep(10 * time.Second)
		agenttest.Stop(e)
		w.CutOff(e.Site)
		w.Must(os.RemoveAll(filepath.Join(e.Config.DataDir, ".tls")))
		agenttest.Launch(e)
		w.AwaitStaleRead(e)
		if got := e.Status().Degraded; !strings.Contains(got, "has no certificate") {
			w.Fatalf("the edge reports %q", got)
		}
	})
}

// This is the remedy that doctor and remove-peer give.
func TestEdge_FindsMovedVotersThroughASpareAtAFormerAddress(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		old := w.StartHomeForRecovery("")
		e := w.StartEdge("shop-1")
		agenttest.Stop(e)
		next := w.ReplaceVoter()
		agenttest.Launch(e)
		if contact := next.Reports()[e.Name].LastContact; contact >= 0 {
			w.Fatalf("the last contact is %v, want none", contact)
		}
		c := &old.Config
		c.DataDir, c.Role, c.BootstrapExpect, c.Join = w.TempDir(), command.RoleSpare, 0, []string{next.Config.Raft}
		w.Start(old)
		next.Put("key", "old")
		w.AwaitValue(time.Minute, "key", "old", e)
		agenttest.Stop(old)
		next.Put("key", "new")
		w.AwaitValue(time.Minute, "key", "new", e)
	})
}

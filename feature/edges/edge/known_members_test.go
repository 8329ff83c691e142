package edge_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// promote makes the site of a learner the home site. The voters must have been stopped.
func (w *world) promote(seed *host) {
	w.Helper()
	time.Sleep(time.Minute)
	plan, _, err := seed.kv().PromoteSite(w.ctx, seed.Site, "", false)
	w.must(err)
	_, _, err = seed.kv().PromoteSite(w.ctx, seed.Site, plan.Confirm, false)
	w.must(err)
	time.Sleep(10 * time.Second)
	w.voters = []*host{seed}
}

// replaceVoter replaces the only voter with one that has another name and address.
func (w *world) replaceVoter() *host {
	w.Helper()
	old, next := w.voters[0], w.add("next", home, command.RoleVoter)
	w.start(next)
	time.Sleep(30 * time.Second)
	w.voters = []*host{next}
	if code, body := next.request("DELETE", "/v1/operator/raft/peer?address="+old.cfg.Raft, "", "", ""); code != 200 {
		w.Fatal(code, body)
	}
	time.Sleep(10 * time.Second)
	stop(old)
	return next
}

// loseReplica stops a learner or an edge, and overwrites its replica with zeros.
func (h *host) loseReplica() {
	stop(h)
	for _, name := range []string{"state.db", "replica.db", "replica.spare"} {
		path := filepath.Join(h.cfg.DataDir, name)
		if info, err := os.Stat(path); err == nil {
			h.w.must(os.WriteFile(path, make([]byte, info.Size()), 0o600))
		}
	}
}

func TestLostReplica_FindsVotersThatJoinDoesNotName(t *testing.T) {
	long.Skip(t)
	for _, name := range []string{"promotion", "promotion and lost certificate", "replaced voter"} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				old := w.startHomeForRecovery("east")
				nodes := []*host{w.startEdge("shop-1"), w.startLearner("west")}
				east := w.startLearner("east")
				time.Sleep(10 * time.Second)
				if name == "replaced voter" {
					w.replaceVoter()
				}
				for _, h := range nodes {
					h.loseReplica()
					if name == "promotion and lost certificate" {
						w.must(os.RemoveAll(filepath.Join(h.cfg.DataDir, ".tls")))
					}
				}
				if name != "replaced voter" {
					stop(old)
					w.promote(east)
				}
				east.put("key", "new")
				launch(nodes...)
				w.awaitValue(2*time.Minute, "key", "new", nodes...)
			})
		})
	}
}

func TestLostReplica_EdgeFollowsNeitherTheFormerHomeNorAnotherCluster(t *testing.T) {
	simulate(t, func(w *world) {
		old := w.startHome(1)
		e, east, reused := w.startEdge("shop-1"), w.startLearner("east"), w.startLearner("west")
		stop(old)
		w.promote(east)
		east.put("key", "new")
		w.awaitValue(time.Minute, "key", "new", e)
		time.Sleep(10 * time.Second)
		e.loseReplica()
		stop(east, reused)
		c := &reused.cfg
		c.DataDir, c.Role, c.Home, c.BootstrapExpect, c.Join = w.TempDir(), command.RoleVoter, true, 1, nil
		w.cut([]*host{reused}, []*host{old, east})
		w.start(old, reused)
		launch(e)
		time.Sleep(20 * time.Second)
		if name := e.upstream(); name != "" || len(reused.reports()) > 0 {
			w.Fatalf("the edge follows %q, and the other cluster lists %v", name, reused.reports())
		}
		w.start(east)
		w.awaitValue(time.Minute, "key", "new", e)
	})
}

// The old voter and the other learners do not respond, so each attempt to reach them times out.
func TestDamagedLearner_RecoversFromVotersThatMovedDuringTheOutage(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		old := w.startHomeForRecovery("")
		old.put("corrupt", "a value to corrupt")
		old.fill("k/", 20, 1<<10)
		var nodes []*host
		for _, site := range []string{"a", "b", "c", "d", "e"} {
			nodes = append(nodes, w.startLearner(site))
		}
		time.Sleep(10 * time.Second)
		stop(nodes...)
		next := w.replaceVoter()
		next.put("key", "new")
		nodes[0].corruptIn("state.db", "a value to corrupt")
		for i, name := range []string{"state.db", "stable.db", "marker", "log.db"} {
			w.must(os.Remove(filepath.Join(nodes[i+1].cfg.DataDir, name)))
		}
		for _, h := range nodes {
			w.cutOff(h.Site)
		}
		launch(nodes...)
		time.Sleep(5 * time.Second)
		nodes[0].get("corrupt", client.Stale())
		w.heal()
		for i := range nodes {
			w.cut(nodes[i:i+1], append([]*host{old}, nodes[:i]...))
		}
		w.awaitValue(10*time.Second, "corrupt", "a value to corrupt", nodes[0])
		w.awaitValue(30*time.Second, "key", "new", nodes...)
	})
}

func TestLostCertificate_IsReportedAsTheCause(t *testing.T) {
	simulate(t, func(w *world) {
		w.startHomeForRecovery("").put("key", "value")
		e := w.startEdge("shop-1")
		time.Sleep(10 * time.Second)
		stop(e)
		w.cutOff(e.Site)
		w.must(os.RemoveAll(filepath.Join(e.cfg.DataDir, ".tls")))
		launch(e)
		w.awaitStaleRead(e)
		if got := e.status().Degraded; !strings.Contains(got, "has no certificate") {
			w.Fatalf("the edge reports %q", got)
		}
	})
}

// This is the remedy that doctor and remove-peer give.
func TestEdge_FindsMovedVotersThroughASpareAtAFormerAddress(t *testing.T) {
	simulate(t, func(w *world) {
		old := w.startHomeForRecovery("")
		e := w.startEdge("shop-1")
		stop(e)
		next := w.replaceVoter()
		launch(e)
		if contact := next.reports()[e.name].LastContact; contact >= 0 {
			w.Fatalf("the last contact is %v, want none", contact)
		}
		c := &old.cfg
		c.DataDir, c.Role, c.BootstrapExpect, c.Join = w.TempDir(), command.RoleSpare, 0, []string{next.cfg.Raft}
		w.start(old)
		next.put("key", "old")
		w.awaitValue(time.Minute, "key", "old", e)
		stop(old)
		next.put("key", "new")
		w.awaitValue(time.Minute, "key", "new", e)
	})
}

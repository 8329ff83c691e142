package edge_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// replaceCluster starts the only voter again as a cluster with a new ID.
func (w *world) replaceCluster(voter *host) {
	stop(voter)
	voter.cfg.DataDir = w.TempDir()
	w.start(voter)
}

func TestLearner_ServesAfterARestartAlthoughAnotherClusterRejectsIt(t *testing.T) {
	for name, change := range map[string]func(w *world, n1, learner *host){
		"unchanged": func(*world, *host, *host) {},
		"upgraded":  func(_ *world, _, learner *host) { learner.cfg.Version = "next" },
		"locked out there": func(w *world, n1, _ *host) {
			_, _, err := n1.kv().LockOut(w.ctx, command.LockoutRequest{Site: "east", Force: true})
			w.must(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.useTLS()
				n1 := w.startHome(1)
				learner := w.startLearner("east")
				learner.put("key", "first cluster")
				stop(learner)
				w.replaceCluster(n1)
				change(w, n1, learner)
				w.expectServesRejected(learner, "first cluster", command.ErrWrongCluster)
			})
		})
	}
}

func TestLearner_ServesAfterARestartAlthoughItCannotRejoinAfterCleanup(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		learner := w.startLearner("east")
		learner.put("key", "value")
		stop(learner)
		autopilot, _, err := n1.kv().Autopilot(w.ctx)
		w.must(err)
		autopilot.CleanupDeadServers, autopilot.LearnerCleanupTime = true, client.Duration(time.Minute)
		_, _, err = n1.kv().SetAutopilot(w.ctx, autopilot)
		w.must(err)
		time.Sleep(90 * time.Second)
		namesake := w.addEdges("shop", 1)[0]
		namesake.cfg.Node = learner.name
		w.start(namesake)
		for range 2 { // at the second start, its own state no longer lists it
			w.expectServesRejected(learner, "value", command.ErrNameInUse)
			stop(learner)
		}
	})
}

// expectServesRejected starts h, and checks that it keeps serving "key" and reports the cause.
func (w *world) expectServesRejected(h *host, value string, cause *command.Error) {
	w.Helper()
	launch(h)
	if time.Sleep(15 * time.Second); h.hasExited() {
		w.Fatalf("%s has exited: %v", h, h.err)
	}
	h.expect("key", value)
	if s := h.status(); !strings.Contains(s.Refused, cause.Message) || !strings.Contains(s.Degraded, cause.Message) {
		w.Errorf("%s reports %+v", h, s)
	}
}

func TestForeignNodes_HomeNamesThemUntilTheyJoin(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		w.useTLS()
		n1 := w.startHome(1)
		remote := append(w.startSite("shop", 2), w.startLearner("east"))
		w.replaceCluster(n1)
		time.Sleep(100 * time.Second) // longer than the voter remembers one attempt
		if got := fmt.Sprint(n1.status().ForeignNodes); got != "[east/east1 shop/shop-1 shop/shop-2]" {
			w.Errorf("the voter lists %s", got)
		}
		stop(remote...)
		for _, h := range remote {
			h.cfg.DataDir = w.TempDir()
		}
		w.start(remote...)
		if got := n1.status().ForeignNodes; len(got) > 0 {
			w.Errorf("the voter still lists %s", got)
		}
	})
}

// The handshake cannot compare the clusters while the upstream has none yet.
func TestEdge_RefusesAnUpstreamThatJoinsAnotherClusterLater(t *testing.T) {
	for _, role := range []command.Role{command.RoleVoter, command.RoleEdge} {
		t.Run(string(role), func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				shop := w.startSite("shop", 2)
				old, upstream := shop[1], shop[0]
				old.put("key", "first cluster")
				stop(shop...)
				w.replaceCluster(n1)
				n1.fill("new/", 20, 10)
				n1.put("key", "second cluster")
				if upstream.cfg.DataDir = w.TempDir(); role == command.RoleVoter {
					upstream = w.add("n2", home, role)
				}
				old.cfg.Join = []string{upstream.cfg.Raft}
				w.cut([]*host{old, upstream}, w.voters)
				launch(upstream, old)
				time.Sleep(time.Second)
				w.heal()
				w.cut([]*host{old}, w.voters)
				w.awaitValue(settleTime, "key", "second cluster", upstream)
				throughout(30*time.Second, time.Second, func() { old.expect("key", "first cluster") })
				if _, ok := n1.reports()[old.name]; ok {
					w.Errorf("the new cluster has registered %s", old)
				}
			})
		})
	}
}

func TestLearner_DoesNotJoinAnotherClusterThroughAVoterThatWasEmpty(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		learner := w.startLearner("east")
		learner.put("key", "first cluster")
		stop(learner)
		w.replaceCluster(n1)
		n1.put("key", "second cluster")
		n2 := w.add("n2", home, command.RoleVoter)
		learner.cfg.Join = []string{n2.cfg.Raft}
		w.cut([]*host{learner, n2}, w.voters)
		launch(n2, learner)
		time.Sleep(20 * time.Second)
		w.heal()
		w.cut([]*host{learner}, w.voters)
		w.awaitValue(settleTime, "key", "second cluster", n2)
		time.Sleep(30 * time.Second)
		learner.expect("key", "first cluster")
		if sites, _, err := n1.kv().Sites(w.ctx); err != nil || len(sites) != 1 {
			w.Errorf("the new cluster has %d sites, want only its home site; error: %v", len(sites), err)
		}
	})
}

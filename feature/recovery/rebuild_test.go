package recovery_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// replaceCluster starts the only voter again as a cluster with a new ID.
func replaceCluster(w *agenttest.World, voter *agenttest.Host) {
	agenttest.Stop(voter)
	voter.Config.DataDir, voter.Config.StartAnyway = w.TempDir(), true
	w.Start(voter)
}

func TestLearner_ServesAfterARestartAlthoughAnotherClusterRejectsIt(t *testing.T) {
	long.Skip(t)
	for name, change := range map[string]func(w *agenttest.World, n1, learner *agenttest.Host){
		"unchanged": func(*agenttest.World, *agenttest.Host, *agenttest.Host) {},
		"upgraded":  func(_ *agenttest.World, _, learner *agenttest.Host) { learner.Config.Version = "next" },
		"locked out there": func(w *agenttest.World, n1, _ *agenttest.Host) {
			_, _, err := n1.KV().LockOut(w.Ctx, command.LockoutRequest{Site: "east", Force: true})
			w.Must(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.UseTLS()
				n1 := w.StartHome(1)
				learner := w.StartLearner("east")
				learner.Put("key", "first cluster")
				agenttest.Stop(learner)
				replaceCluster(w, n1)
				change(w, n1, learner)
				expectServesRejected(w, learner, "first cluster", command.ErrWrongCluster)
			})
		})
	}
}

func TestLearner_ServesAfterARestartAlthoughItCannotRejoinAfterCleanup(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		learner := w.StartLearner("east")
		learner.Put("key", "value")
		agenttest.Stop(learner)
		autopilot, _, err := n1.KV().Autopilot(w.Ctx)
		w.Must(err)
		autopilot.CleanupDeadServers, autopilot.LearnerCleanupTime = true, client.Duration(time.Minute)
		_, _, err = n1.KV().SetAutopilot(w.Ctx, autopilot)
		w.Must(err)
		time.Sleep(90 * time.Second)
		namesake := w.AddEdges("shop", 1)[0]
		namesake.Config.Node = learner.Name
		w.Start(namesake)
		for range 2 { // at the second start, its own state no longer lists it
			expectServesRejected(w, learner, "value", command.ErrNameInUse)
			agenttest.Stop(learner)
		}
	})
}

// expectServesRejected starts h, and checks that it keeps serving "key" and reports the cause.
func expectServesRejected(w *agenttest.World, h *agenttest.Host, value string, cause *command.Error) {
	w.Helper()
	agenttest.Launch(h)
	time.Sleep(15 * time.Second)
	if h.HasExited() {
		w.Fatalf("%s has exited: %v", h, h.Err)
	}
	h.Expect("key", value)
	if s := h.Status(); !strings.Contains(s.Refused, cause.Message) || !strings.Contains(s.Degraded, cause.Message) {
		w.Errorf("%s reports %+v", h, s)
	}
}

func TestForeignNodes_HomeNamesThemUntilTheyJoin(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHome(1)
		remote := append(w.StartSite("shop", 2), w.StartLearner("east"))
		replaceCluster(w, n1)
		time.Sleep(100 * time.Second) // longer than the voter remembers one attempt
		if got := fmt.Sprint(n1.Status().ForeignNodes); got != "[east/east1 shop/shop-1 shop/shop-2]" {
			w.Errorf("the voter lists %s", got)
		}
		agenttest.Stop(remote...)
		for _, h := range remote {
			h.Config.DataDir = w.TempDir()
		}
		w.Start(remote...)
		if got := n1.Status().ForeignNodes; len(got) > 0 {
			w.Errorf("the voter still lists %s", got)
		}
	})
}

// The handshake cannot compare the clusters while the upstream has none yet.
func TestEdge_RefusesAnUpstreamThatJoinsAnotherClusterLater(t *testing.T) {
	long.Skip(t)
	for _, role := range []command.Role{command.RoleVoter, command.RoleEdge} {
		t.Run(string(role), func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				shop := w.StartSite("shop", 2)
				old, upstream := shop[1], shop[0]
				old.Put("key", "first cluster")
				agenttest.Stop(shop...)
				replaceCluster(w, n1)
				n1.Fill("new/", 20, 10)
				n1.Put("key", "second cluster")
				upstream.Config.DataDir = w.TempDir()
				if role == command.RoleVoter {
					upstream = w.Add("n2", agenttest.Home, role)
				}
				old.Config.Join = []string{upstream.Config.Raft}
				w.Cut([]*agenttest.Host{old, upstream}, w.Voters)
				agenttest.Launch(upstream, old)
				time.Sleep(time.Second)
				w.Heal()
				w.Cut([]*agenttest.Host{old}, w.Voters)
				w.AwaitValue(agenttest.SettleTime, "key", "second cluster", upstream)
				agenttest.Throughout(30*time.Second, time.Second, func() { old.Expect("key", "first cluster") })
				if _, ok := n1.Reports()[old.Name]; ok {
					w.Errorf("the new cluster has registered %s", old)
				}
			})
		})
	}
}

func TestLearner_DoesNotJoinAnotherClusterThroughAVoterThatWasEmpty(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		learner := w.StartLearner("east")
		learner.Put("key", "first cluster")
		agenttest.Stop(learner)
		replaceCluster(w, n1)
		n1.Put("key", "second cluster")
		n2 := w.Add("n2", agenttest.Home, command.RoleVoter)
		learner.Config.Join = []string{n2.Config.Raft}
		w.Cut([]*agenttest.Host{learner, n2}, w.Voters)
		agenttest.Launch(n2, learner)
		time.Sleep(20 * time.Second)
		w.Heal()
		w.Cut([]*agenttest.Host{learner}, w.Voters)
		w.AwaitValue(agenttest.SettleTime, "key", "second cluster", n2)
		time.Sleep(30 * time.Second)
		learner.Expect("key", "first cluster")
		if sites, _, err := n1.KV().Sites(w.Ctx); err != nil || len(sites) != 1 {
			w.Errorf("the new cluster has %d sites, want only its home site; error: %v", len(sites), err)
		}
	})
}

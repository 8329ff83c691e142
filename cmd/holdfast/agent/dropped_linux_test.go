package agent_test

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// impairedLearner starts a learner at the site east, and gives it the named fault.
func impairedLearner(w *agenttest.World, home *agenttest.Host, fault string) *agenttest.Host {
	if fault == "paused" {
		return w.PausedLearner(home)
	}
	h := w.Add("east-1", "east", command.RoleLearner, home)
	agenttest.OnDisk(h, "400m")
	w.Start(h)
	w.AwaitConnected(h)
	switch fault {
	case "read-only":
		agenttest.Stop(h)
		h.Remount(syscall.MS_RDONLY)
		agenttest.Launch(h)
		w.AwaitStaleRead(h)
	case "failed":
		w.Must(os.Rename(h.Config.DataDir, h.Config.DataDir+".gone"))
		w.Within(2*time.Minute, "the disk has failed", func() bool { return h.Status().Disk == command.DiskFailed })
	}
	time.Sleep(2 * time.Second)
	return h
}

func TestDroppedLearner_IsListedAndLearnsOfRevocationsAndItsLockout(t *testing.T) {
	long.Skip(t)
	for _, fault := range []string{"read-only", "paused", "name taken", "site restricted"} {
		t.Run(fault, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.UseTLS()
				n1 := w.StartHomeWithACLs()
				n1.Put("key", "value")
				kept, deleted := n1.CreateToken("kept"), n1.CreateToken("deleted")
				h := impairedLearner(w, n1, fault)
				w.CutOff("east")
				pilot, _, err := n1.KV().Autopilot(w.Ctx)
				w.Must(err)
				pilot.CleanupDeadServers, pilot.LearnerCleanupTime = true, client.Duration(15*time.Second)
				_, _, err = n1.KV().SetAutopilot(w.Ctx, pilot)
				w.Must(err)
				w.Within(2*time.Minute, "autopilot has dropped the learner", func() bool {
					state, _, err := n1.KV().AutopilotState(w.Ctx)
					return err == nil && len(state.Servers) == 1
				})
				switch fault {
				case "name taken":
					namesake := w.AddEdges("shop", 1, n1)[0]
					namesake.Config.Node = h.Name
					w.Start(namesake)
				case "site restricted":
					n1.Limit("east", "other/")
				}
				n1.DeleteTokens(deleted)
				w.Heal()
				time.Sleep(30 * time.Second)
				h.ExpectTokens(command.ErrForbidden, deleted)
				h.ExpectTokens(nil, kept)
				if got := fmt.Sprint(n1.Status().DroppedNodes); got != "[east/east-1]" {
					w.Errorf("the voter lists %s", got)
				}
				for selector, want := range map[string]bool{"*": false, "east": false, agenttest.Home: true} {
					status, text := n1.Request("GET", "/v1/sites/"+selector+"/applied?index=1&wait=2s", "", "X-Consul-Token", w.Token)
					if (status == 200) != want || (!want && !strings.Contains(text, "waited for revision")) {
						w.Errorf("a wait for the sites %q ends with %d %s", selector, status, text)
					}
				}

				_, _, err = n1.KV().LockOut(w.Ctx, command.LockoutRequest{Site: "east", Node: h.Name, Force: true})
				w.Must(err)
				w.AwaitExitAsRemoved(h)
				w.Within(time.Minute, "the voter forgets the learner", func() bool { return len(n1.Status().DroppedNodes) == 0 })
			})
		})
	}
}

func TestRemovePeer_StopsALearnerThatCannotApply(t *testing.T) {
	long.Skip(t)
	for _, fault := range []string{"read-only", "paused", "failed"} {
		t.Run(fault, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(3)
				n1.Put("key", "value")
				h := impairedLearner(w, n1, fault)
				if status, text := n1.Request("DELETE", "/v1/operator/raft/peer?address="+h.Config.AdvertiseRaft, "", "X-Consul-Token", ""); status != 200 {
					w.Fatal(text)
				}
				w.AwaitExitAsRemoved(h)
			})
		})
	}
}

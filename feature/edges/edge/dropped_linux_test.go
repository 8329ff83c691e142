package edge_test

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// impairedLearner starts a learner at the site east, and gives it the named fault.
func (w *world) impairedLearner(home *host, fault string) *host {
	if fault == "paused" {
		return w.pausedLearner(home)
	}
	h := w.add("east-1", "east", command.RoleLearner, home)
	onDisk(h, "400m")
	w.start(h)
	w.awaitConnected(h)
	switch fault {
	case "read-only":
		stop(h)
		h.remount(syscall.MS_RDONLY)
		launch(h)
		w.awaitStaleRead(h)
	case "failed":
		w.must(os.Rename(h.cfg.DataDir, h.cfg.DataDir+".gone"))
		w.within(2*time.Minute, "the disk has failed", func() bool { return h.status().Disk == command.DiskFailed })
	}
	time.Sleep(2 * time.Second)
	return h
}

func TestDroppedLearner_IsListedAndLearnsOfRevocationsAndItsLockout(t *testing.T) {
	long.Skip(t)
	for _, fault := range []string{"read-only", "paused", "name taken", "site restricted"} {
		t.Run(fault, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.useTLS()
				n1 := w.startHomeWithACLs()
				n1.put("key", "value")
				kept, deleted := n1.createToken("kept"), n1.createToken("deleted")
				h := w.impairedLearner(n1, fault)
				w.cutOff("east")
				pilot, _, err := n1.kv().Autopilot(w.ctx)
				w.must(err)
				pilot.CleanupDeadServers, pilot.LearnerCleanupTime = true, client.Duration(15*time.Second)
				_, _, err = n1.kv().SetAutopilot(w.ctx, pilot)
				w.must(err)
				w.within(2*time.Minute, "autopilot has dropped the learner", func() bool {
					state, _, err := n1.kv().AutopilotState(w.ctx)
					return err == nil && len(state.Servers) == 1
				})
				switch fault {
				case "name taken":
					namesake := w.addEdges("shop", 1, n1)[0]
					namesake.cfg.Node = h.name
					w.start(namesake)
				case "site restricted":
					n1.limit("east", "other/")
				}
				n1.deleteTokens(deleted)
				w.heal()
				time.Sleep(30 * time.Second)
				h.expectTokens(command.ErrForbidden, deleted)
				h.expectTokens(nil, kept)
				if got := fmt.Sprint(n1.status().DroppedNodes); got != "[east/east-1]" {
					w.Errorf("the voter lists %s", got)
				}
				for selector, want := range map[string]bool{"*": false, "east": false, home: true} {
					status, text := n1.request("GET", "/v1/sites/"+selector+"/applied?index=1&wait=2s", "", "X-Consul-Token", w.token)
					if (status == 200) != want || !want && !strings.Contains(text, "waited for revision") {
						w.Errorf("a wait for the sites %q ends with %d %s", selector, status, text)
					}
				}

				_, _, err = n1.kv().LockOut(w.ctx, command.LockoutRequest{Site: "east", Node: h.name, Force: true})
				w.must(err)
				w.awaitExitAsRemoved(h)
				w.within(time.Minute, "the voter forgets the learner", func() bool { return len(n1.status().DroppedNodes) == 0 })
			})
		})
	}
}

func TestRemovePeer_StopsALearnerThatCannotApply(t *testing.T) {
	for _, fault := range []string{"read-only", "paused", "failed"} {
		t.Run(fault, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(3)
				n1.put("key", "value")
				h := w.impairedLearner(n1, fault)
				if status, text := n1.request("DELETE", "/v1/operator/raft/peer?address="+h.cfg.AdvertiseRaft, "", "X-Consul-Token", ""); status != 200 {
					w.Fatal(text)
				}
				w.awaitExitAsRemoved(h)
			})
		})
	}
}

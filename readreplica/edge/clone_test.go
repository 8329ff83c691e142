package edge_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// clone adds a host with a copy of an edge's data directory, without starting it.
func (w *world) clone(original *host, join ...*host) *host {
	w.Helper()
	h := w.add("copy", original.Site, command.RoleEdge, join...)
	h.cfg.Node = original.name
	w.must(os.CopyFS(h.cfg.DataDir, os.DirFS(original.cfg.DataDir)))
	return h
}

// isConfirmed reports whether a write at this member is confirmed by a site.
func (h *host) isConfirmed(site string) bool {
	status, _ := h.request("GET", fmt.Sprintf("/v1/sites/%s/applied?wait=2s&index=%d", site, h.put("key", "value")), "", "", "")
	return status == 200
}

func TestClone_IsReportedAndDoesNotSatisfyAwait(t *testing.T) {
	// Each case returns the original and its copy. Both hosts of a copy that was made of a running edge look
	// like a restart until both have been heard from.
	for name, start := range map[string]func(w *world) (original, twin *host){
		"at one member": func(w *world) (*host, *host) {
			e := w.startEdge("shop", w.voters[1])
			return e, w.clone(e, w.voters[1])
		},
		"at two members": func(w *world) (*host, *host) {
			e := w.startEdge("shop", w.voters[1])
			other := w.startLearner("east")
			return e, w.clone(e, other)
		},
		"at one relay": func(w *world) (*host, *host) {
			e := w.startSite("shop", 2)[1]
			return e, w.clone(e)
		},
		"at the end of a chain of relays, and at a member": func(w *world) (*host, *host) {
			chain := w.startChain("shop", 3)
			h := w.clone(chain[2])
			w.cut([]*host{h}, chain)
			return chain[2], h
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(2)
				original, twin := start(w)
				w.start(twin)
				cloned := func() bool { return n1.reports()[original.name].Cloned }
				w.within(20*time.Second, "the clone is reported", cloned)
				if p := w.voters[1].reports()[original.name].Problem; !strings.Contains(p, twin.cfg.Raft) || !strings.Contains(p, original.cfg.Raft) {
					w.Errorf("the problem is %q", p)
				}
				twin.hang()
				throughout(30*time.Second, 5*time.Second, func() {
					if !cloned() || n1.isConfirmed("shop") {
						w.Fatalf("with a frozen copy: %+v", n1.reports()[original.name])
					}
				})
			})
		})
	}
}

func TestClone_IsReportedIfTheOriginalFrozeFirstUntilItIsForgotten(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		original := w.startEdge("shop")
		stop(original)
		twin := w.clone(original)
		w.start(original)
		original.hang()
		w.start(twin)
		time.Sleep(command.CloneMemory - time.Minute)
		if n1.isConfirmed("shop") || !n1.reports()[original.name].Cloned {
			w.Fatalf("%+v", n1.reports())
		}
		time.Sleep(time.Minute)
		if !n1.isConfirmed("shop") {
			w.Errorf("long after the original was last heard from: %+v", n1.reports())
		}
	})
}

func TestClone_IsNotARestartOrAChangeOfTheUpstream(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(2)
		shop := w.startSite("shop", 3)
		check := func() {
			throughout(12*time.Second, time.Second, func() {
				for _, r := range n1.reports() {
					if r.Cloned {
						w.Fatalf("%+v", r)
					}
				}
			})
			shop = w.awaitOneLink(settleTime, shop...)
		}
		for _, i := range []int{1, 0} { // a sibling, and then the relay
			h := shop[i]
			h.losePower() // its link lingers
			<-h.exited
			launch(h)
			check()

			h = shop[i]
			h.losePower()
			<-h.exited
			moved := w.addEdges("shop", 1)[0] // the disk moves to a host with another address
			moved.cfg.Node, moved.cfg.DataDir, moved.name, shop[i] = h.cfg.Node, h.cfg.DataDir, h.cfg.Node, moved
			launch(moved)
			check()
		}
		relay := shop[0]
		relay.hang() // it wakes up with an outdated report of its siblings
		time.Sleep(6 * time.Second)
		relay.process.Resume()
		check()
		if !n1.isConfirmed("shop") {
			w.Errorf("%+v", n1.reports())
		}
	})
}

func TestRemoveEdge_AlsoBarsTheHostThatItHasReplaced(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.put("key", "CONFIDENTIAL")
		old, successor := w.startEdge("shop"), w.addEdges("shop", 1)[0]
		stop(old)
		successor.cfg.Node = old.name
		w.start(successor)
		w.must(n1.kv().RemoveEdge(w.ctx, old.name))
		launch(old)
		old.expectRemoval(10*time.Second, "CONFIDENTIAL")
	})
}

// A frozen host may still have its link when it wakes up. If that hid its successor, the leader would think
// that the successor is gone, and give the name back.
func TestReports_KeepTheSuccessorOfAFrozenHost(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		old, successor := w.startEdge("shop"), w.addEdges("shop", 1)[0]
		old.hang()
		successor.cfg.Node = old.name
		w.start(successor)
		want := n1.reports()[old.name].ID
		old.process.Resume()
		throughout(15*time.Second, time.Second, func() {
			if r := n1.reports()[old.name]; r.ID != want || !r.Connected() || r.Cloned {
				w.Fatalf("%+v", r)
			}
		})
	})
}

package edge_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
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
	long.Skip(t)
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

// namesake adds a host with the name of an edge and an empty data directory, without starting it.
func (w *world) namesake(original *host, join ...*host) *host {
	h := w.addEdges(original.Site, 1, join...)[0]
	h.cfg.Node = original.name
	return h
}

// awaitCloned waits until this member reports two hosts as one cloned edge.
func (h *host) awaitCloned(a, b *host) {
	h.w.Helper()
	h.w.within(20*time.Second, "the clone is reported", func() bool { return h.reports()[a.cfg.Node].Cloned })
	if p := h.reports()[a.cfg.Node].Problem; !strings.Contains(p, a.cfg.Raft) || !strings.Contains(p, b.cfg.Raft) {
		h.w.Errorf("the problem is %q", p)
	}
	if h.isConfirmed(a.Site) {
		h.w.Error("a cloned edge has confirmed a write")
	}
}

func TestClone_IsASecondHostWithTheSameName(t *testing.T) {
	// Each case returns the host that has the name, and the one that is rejected.
	for name, start := range map[string]func(w *world) (holder, rejected *host){
		"that is new": func(w *world) (*host, *host) {
			e := w.startEdge("shop")
			h := w.namesake(e)
			launch(h)
			return e, h
		},
		"that was displaced while it was cut off": func(w *world) (*host, *host) {
			e := w.startSite("shop", 2)[1]
			w.cut([]*host{e}, w.hosts)
			h := w.namesake(e)
			w.start(h)
			w.heal()
			return h, e
		},
		"that can reach only an edge that the first one feeds": func(w *world) (*host, *host) {
			chain := w.startChain("shop", 2)
			h := w.namesake(chain[0], chain[1])
			w.cut([]*host{h}, append(chain[:1:1], w.voters...))
			launch(h)
			return chain[0], h
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				if name == "that is new" {
					w.useTLS()
				}
				w.startHome(2).awaitCloned(start(w))
			})
		})
	}
}

func TestClone_IsNotTheReplacementOfADeadHost(t *testing.T) {
	for name, replace := range map[string]func(*world, *host, ...*host) *host{"from its image": (*world).clone, "with an empty disk": (*world).namesake} {
		for edges := 1; edges <= 2; edges++ {
			t.Run(fmt.Sprintf("%s, as one of %d edges", name, edges), func(t *testing.T) {
				simulate(t, func(w *world) {
					n1 := w.startHome(1)
					old := w.startSite("shop", edges)[edges-1]
					stop(old)
					successor := replace(w, old)
					w.start(old)
					time.Sleep(10 * time.Second)
					old.losePower() // its link lingers
					launch(successor)
					throughout(20*time.Second, 500*time.Millisecond, func() {
						if r := n1.reports()[old.name]; r.Cloned {
							w.Fatalf("%+v", r)
						}
					})
					if !n1.isConfirmed("shop") {
						w.Errorf("%+v", n1.reports())
					}
				})
			})
		}
	}
}

func TestClone_IsReportedIfTheHostsTakeTurns(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		original := w.startEdge("shop")
		twin := w.clone(original)
		w.cut([]*host{original}, w.voters)
		time.Sleep(time.Minute)
		w.start(twin)
		time.Sleep(10 * time.Second)
		w.heal()
		w.cut([]*host{twin}, w.voters)
		n1.awaitCloned(original, twin)
	})
}

func TestClone_OutlastsRestartsOfTheMembersUntilItIsForgotten(t *testing.T) {
	long.Skip(t)
	for name, add := range map[string]func(*world, *host, ...*host) *host{"a copy": (*world).clone, "the same name": (*world).namesake} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				original := w.startEdge("shop")
				twin := add(w, original)
				launch(twin)
				n1.awaitCloned(original, twin)
				time.Sleep(3 * time.Minute)
				n1.awaitCloned(original, twin)
				original.hang()
				stop(n1)
				w.start(n1)
				n1.awaitCloned(original, twin)
				time.Sleep(command.CloneMemory - 2*time.Minute)
				if r := n1.reports()[original.name]; !r.Cloned || r.Address != twin.cfg.Raft {
					w.Errorf("%+v", r)
				}
				time.Sleep(2 * time.Minute)
				if !n1.isConfirmed("shop") {
					w.Errorf("long after the original was last heard from: %+v", n1.reports())
				}
			})
		})
	}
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
			if r := n1.reports()[old.name]; r.ID != want || !r.Connected() {
				w.Fatalf("%+v", r)
			}
		})
	})
}

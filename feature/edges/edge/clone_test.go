package edge_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// startClone adds a host with a copy of an edge's data directory, without starting it.
func startClone(w *agenttest.World, original *agenttest.Host, join ...*agenttest.Host) *agenttest.Host {
	w.Helper()
	h := w.Add("copy", original.Site, command.RoleEdge, join...)
	h.Config.Node = original.Name
	w.Must(os.CopyFS(h.Config.DataDir, os.DirFS(original.Config.DataDir)))
	return h
}

// isConfirmed reports whether a write at this member is confirmed by a site.
func isConfirmed(h *agenttest.Host, site string) bool {
	status, _ := h.Request("GET", fmt.Sprintf("/v1/sites/%s/applied?wait=2s&index=%d", site, h.Put("key", "value")), "", "", "")
	return status == 200
}

func TestClone_IsReportedAndDoesNotSatisfyAwait(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	// Each case returns the original and its copy. Both hosts of a copy that was made of a running edge look
	// like a restart until both have been heard from.
	for name, start := range map[string]func(w *agenttest.World) (original, twin *agenttest.Host){
		"at one member": func(w *agenttest.World) (*agenttest.Host, *agenttest.Host) {
			e := w.StartEdge("shop", w.Voters[1])
			return e, startClone(w, e, w.Voters[1])
		},
		"at two members": func(w *agenttest.World) (*agenttest.Host, *agenttest.Host) {
			e := w.StartEdge("shop", w.Voters[1])
			other := w.StartLearner("east")
			return e, startClone(w, e, other)
		},
		"at one relay": func(w *agenttest.World) (*agenttest.Host, *agenttest.Host) {
			e := w.StartSite("shop", 2)[1]
			return e, startClone(w, e)
		},
		"at the end of a chain of relays, and at a member": func(w *agenttest.World) (*agenttest.Host, *agenttest.Host) {
			chain := w.StartChain("shop", 3)
			h := startClone(w, chain[2])
			w.Cut([]*agenttest.Host{h}, chain)
			return chain[2], h
		},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(2)
				original, twin := start(w)
				w.Start(twin)
				cloned := func() bool { return n1.Reports()[original.Name].Cloned }
				w.Within(20*time.Second, "the clone is reported", cloned)
				if p := w.Voters[1].Reports()[original.Name].Problem; !strings.Contains(p, twin.Config.Raft) || !strings.Contains(p, original.Config.Raft) {
					w.Errorf("the problem is %q", p)
				}
				wantClonedUntil(n1, original, twin.Hang)
			})
		})
	}
}

// wantClonedUntil checks that this member keeps reporting a clone while both hosts run, and stops within 15 s after end.
func wantClonedUntil(h, edge *agenttest.Host, end func()) {
	w := h.World
	w.Helper()
	report := func() command.Edge { return h.Reports()[edge.Config.Node] }
	agenttest.Throughout(time.Minute, 500*time.Millisecond, func() {
		if !report().Cloned {
			w.Fatalf("while both hosts run: %+v", report())
		}
	})
	if isConfirmed(h, edge.Site) {
		w.Error("a cloned edge has confirmed a write")
	}
	end()
	time.Sleep(15 * time.Second)
	agenttest.Throughout(15*time.Second, time.Second, func() {
		if report().Cloned {
			w.Fatalf("after one host has gone: %+v", report())
		}
	})
	if !isConfirmed(h, edge.Site) {
		w.Errorf("the remaining host confirms no write: %+v", report())
	}
}

// startNamesake adds a host with the name of an edge and an empty data directory, without starting it.
func startNamesake(w *agenttest.World, original *agenttest.Host, join ...*agenttest.Host) *agenttest.Host {
	h := w.AddEdges(original.Site, 1, join...)[0]
	h.Config.Node = original.Name
	return h
}

// awaitCloned waits until this member reports two hosts as one cloned edge.
func awaitCloned(h *agenttest.Host, a, b *agenttest.Host) {
	h.World.Helper()
	h.World.Within(20*time.Second, "the clone is reported", func() bool { return h.Reports()[a.Config.Node].Cloned })
	if p := h.Reports()[a.Config.Node].Problem; !strings.Contains(p, a.Config.Raft) || !strings.Contains(p, b.Config.Raft) {
		h.World.Errorf("the problem is %q", p)
	}
	if isConfirmed(h, a.Site) {
		h.World.Error("a cloned edge has confirmed a write")
	}
}

func TestClone_IsASecondHostWithTheSameName(t *testing.T) {
	long.Skip(t)
	// Each case returns the host that has the name, and the one that is rejected.
	for name, start := range map[string]func(w *agenttest.World) (holder, rejected *agenttest.Host){
		"that is new": func(w *agenttest.World) (*agenttest.Host, *agenttest.Host) {
			e := w.StartEdge("shop")
			h := startNamesake(w, e)
			agenttest.Launch(h)
			return e, h
		},
		"that was displaced while it was cut off": func(w *agenttest.World) (*agenttest.Host, *agenttest.Host) {
			e := w.StartSite("shop", 2)[1]
			w.Cut([]*agenttest.Host{e}, w.Hosts)
			h := startNamesake(w, e)
			w.Start(h)
			w.Heal()
			return h, e
		},
		"that can reach only an edge that the first one feeds": func(w *agenttest.World) (*agenttest.Host, *agenttest.Host) {
			chain := w.StartChain("shop", 2)
			h := startNamesake(w, chain[0], chain[1])
			w.Cut([]*agenttest.Host{h}, append(chain[:1:1], w.Voters...))
			agenttest.Launch(h)
			return chain[0], h
		},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				if name == "that is new" {
					w.UseTLS()
				}
				n1 := w.StartHome(2)
				holder, rejected := start(w)
				awaitCloned(n1, holder, rejected)
				wantClonedUntil(n1, holder, rejected.PowerOff)
			})
		})
	}
}

func TestClone_IsNotTheReplacementOfADeadHost(t *testing.T) {
	long.Skip(t)
	for name, replace := range map[string]func(*agenttest.World, *agenttest.Host, ...*agenttest.Host) *agenttest.Host{"from its image": startClone, "with an empty disk": startNamesake} {
		for edges := 1; edges <= 2; edges++ {
			t.Run(fmt.Sprintf("%s, as one of %d edges", name, edges), func(t *testing.T) {
				agenttest.Simulate(t, func(w *agenttest.World) {
					n1 := w.StartHome(1)
					old := w.StartSite("shop", edges)[edges-1]
					agenttest.Stop(old)
					successor := replace(w, old)
					w.Start(old)
					time.Sleep(10 * time.Second)
					old.PowerOff() // its link lingers
					agenttest.Launch(successor)
					agenttest.Throughout(20*time.Second, 500*time.Millisecond, func() {
						if r := n1.Reports()[old.Name]; r.Cloned {
							w.Fatalf("%+v", r)
						}
					})
					if !isConfirmed(n1, "shop") {
						w.Errorf("%+v", n1.Reports())
					}
				})
			})
		}
	}
}

func TestClone_IsFoundAgainAfterARestartAndEndsWithTheOriginal(t *testing.T) {
	long.Skip(t)
	for name, add := range map[string]func(*agenttest.World, *agenttest.Host, ...*agenttest.Host) *agenttest.Host{"a copy": startClone, "the same name": startNamesake} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				original := w.StartEdge("shop")
				twin := add(w, original)
				agenttest.Launch(twin)
				awaitCloned(n1, original, twin)
				agenttest.Stop(n1)
				w.Start(n1)
				awaitCloned(n1, original, twin)
				wantClonedUntil(n1, original, original.Hang)
			})
		})
	}
}

func TestClone_IsNotARestartOrAChangeOfTheUpstream(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(2)
		shop := w.StartSite("shop", 3)
		check := func() {
			agenttest.Throughout(12*time.Second, time.Second, func() {
				for _, r := range n1.Reports() {
					if r.Cloned {
						w.Fatalf("%+v", r)
					}
				}
			})
			shop = w.AwaitOneLink(agenttest.SettleTime, shop...)
		}
		for _, i := range []int{1, 0} { // a sibling, and then the relay
			h := shop[i]
			h.PowerOff() // its link lingers
			<-h.Exited
			agenttest.Launch(h)
			check()

			h = shop[i]
			h.PowerOff()
			<-h.Exited
			moved := w.AddEdges("shop", 1)[0] // the disk moves to a host with another address
			moved.Config.Node, moved.Config.DataDir, moved.Name, shop[i] = h.Config.Node, h.Config.DataDir, h.Config.Node, moved
			agenttest.Launch(moved)
			check()
		}
		relay := shop[0]
		relay.Hang() // it wakes up with an outdated report of its siblings
		time.Sleep(6 * time.Second)
		relay.Process.Resume()
		check()
		if !isConfirmed(n1, "shop") {
			w.Errorf("%+v", n1.Reports())
		}
	})
}

func TestRemoveEdge_AlsoBarsTheHostThatItHasReplaced(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("key", "CONFIDENTIAL")
		old, successor := w.StartEdge("shop"), w.AddEdges("shop", 1)[0]
		agenttest.Stop(old)
		successor.Config.Node = old.Name
		w.Start(successor)
		w.Must(n1.KV().RemoveEdge(w.Ctx, old.Name))
		agenttest.Launch(old)
		old.ExpectRemoval(10*time.Second, "CONFIDENTIAL")
	})
}

// A frozen host may still have its link when it wakes up. If that hid its successor, the leader would think
// that the successor is gone, and give the name back.
func TestReports_KeepTheSuccessorOfAFrozenHost(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		old, successor := w.StartEdge("shop"), w.AddEdges("shop", 1)[0]
		old.Hang()
		successor.Config.Node = old.Name
		w.Start(successor)
		want := n1.Reports()[old.Name].ID
		old.Process.Resume()
		agenttest.Throughout(15*time.Second, time.Second, func() {
			if r := n1.Reports()[old.Name]; r.ID != want || !r.Connected() {
				w.Fatalf("%+v", r)
			}
		})
	})
}

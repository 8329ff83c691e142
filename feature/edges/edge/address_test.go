package edge_test

import (
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// expectExit launches h, and checks that it exits with an error that contains text.
func (w *world) expectExit(h *host, text string) {
	w.Helper()
	launch(h)
	if w.within(settleTime, h.name+" exits", h.hasExited); h.err == nil || !strings.Contains(h.err.Error(), text) {
		w.Errorf("%s has exited with %v, want %q", h, h.err, text)
	}
	stop(h)
}

// problemOf returns text that contains the problem that another node has reported to h.
func (h *host) problemOf(other *host) string {
	if other.cfg.Role == command.RoleEdge {
		return h.reports()[other.name].Problem
	}
	_, sites := h.request(http.MethodGet, "/v1/sites", "", "Accept", "*/*")
	return sites
}

func TestListen_WaitsForAnAbsentAddressIfTheNodeHasData(t *testing.T) {
	for name, cause := range map[string]error{"unassigned": syscall.EADDRNOTAVAIL, "unresolved": &net.DNSError{Err: "no such host"}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				n1.put("key", "value")
				for _, h := range []*host{w.startEdge("shop"), w.startLearner("east")} {
					w.awaitConnected(h)
					stop(h)
					w.cutOff(h.cfg.Site)
					h.absent.Store(h.cfg.Raft, cause)
					h.absent.Store(h.cfg.HTTP, cause)
					launch(h)
					w.within(settleTime, "it warns", func() bool { return strings.Contains(w.log.String(), "flag=--raft address="+h.cfg.Raft) })
					h.absent.Delete(h.cfg.HTTP)
					w.awaitStaleRead(h)
					w.heal()
					reports := func(want bool) {
						if h.cfg.Role == command.RoleEdge { // the leader cannot reach such a learner
							w.within(time.Minute, "the report is current", func() bool { return strings.Contains(n1.problemOf(h), "--raft") == want })
						}
						w.within(settleTime, "the status is current", func() bool { return strings.Contains(h.status().Problem, "--raft") == want })
					}
					reports(true)
					h.absent.Clear()
					reports(false)
					w.within(settleTime, "the peer port is open", func() bool {
						conn, err := n1.process.Dial(w.ctx, h.cfg.Raft)
						return err == nil && conn.Close() == nil
					})
					n1.put("other", h.name)
					w.awaitValue(time.Minute, "other", h.name, h)

					stop(h)
					h.absent.Store(h.cfg.HTTP, cause)
					launch(h)
					w.within(time.Minute, "home knows", func() bool { return strings.Contains(n1.problemOf(h), "cannot listen on --http") })
					h.absent.Clear()
					w.within(time.Minute, "the problem is gone", func() bool { return !strings.Contains(n1.problemOf(h), "cannot listen") })
				}
			})
		})
	}
}

func TestListen_StopsANewNodeOrAVoterWithAnAbsentAddress(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		for _, h := range []*host{w.addEdges("shop", 1)[0], w.add("east-1", "east", command.RoleLearner), n1} {
			stop(h)
			// The first attempt creates the data directory of an edge.
			for _, flag := range []string{"--raft", "--raft", "--http"} {
				h.absent.Store(map[string]string{"--raft": h.cfg.Raft, "--http": h.cfg.HTTP}[flag], syscall.EADDRNOTAVAIL)
				w.expectExit(h, "choose an address of this host with "+flag)
				h.absent.Clear()
			}
		}
	})
}

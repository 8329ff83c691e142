package edge_test

import (
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// expectExit launches h, and checks that it exits with an error that contains text.
func expectExit(w *agenttest.World, h *agenttest.Host, text string) {
	w.Helper()
	agenttest.Launch(h)
	w.Within(agenttest.SettleTime, h.Name+" exits", h.HasExited)
	if h.Err == nil || !strings.Contains(h.Err.Error(), text) {
		w.Errorf("%s has exited with %v, want %q", h, h.Err, text)
	}
	agenttest.Stop(h)
}

// problemOf returns text that contains the problem that another node has reported to h.
func problemOf(h *agenttest.Host, other *agenttest.Host) string {
	if other.Config.Role == command.RoleEdge {
		return h.Reports()[other.Name].Problem
	}
	_, sites := h.Request(http.MethodGet, "/v1/sites", "", "Accept", "*/*")
	return sites
}

func TestListen_WaitsForAnAbsentAddressIfTheNodeHasData(t *testing.T) {
	long.Skip(t)
	for name, cause := range map[string]error{"unassigned": syscall.EADDRNOTAVAIL, "unresolved": &net.DNSError{Err: "no such host"}} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				n1.Put("key", "value")
				for _, h := range []*agenttest.Host{w.StartEdge("shop"), w.StartLearner("east")} {
					w.AwaitConnected(h)
					agenttest.Stop(h)
					w.CutOff(h.Config.Site)
					h.Absent.Store(h.Config.Raft, cause)
					h.Absent.Store(h.Config.HTTP, cause)
					agenttest.Launch(h)
					w.Within(agenttest.SettleTime, "it warns", func() bool { return strings.Contains(w.Logs.String(), "flag=--raft address="+h.Config.Raft) })
					h.Absent.Delete(h.Config.HTTP)
					w.AwaitStaleRead(h)
					w.Heal()
					reports := func(want bool) {
						if h.Config.Role == command.RoleEdge { // the leader cannot reach such a learner
							w.Within(time.Minute, "the report is current", func() bool { return strings.Contains(problemOf(n1, h), "--raft") == want })
						}
						w.Within(agenttest.SettleTime, "the status is current", func() bool { return strings.Contains(h.Status().Problem, "--raft") == want })
					}
					reports(true)
					h.Absent.Clear()
					reports(false)
					w.Within(agenttest.SettleTime, "the peer port is open", func() bool {
						conn, err := n1.Process.Dial(w.Ctx, h.Config.Raft)
						return err == nil && conn.Close() == nil
					})
					n1.Put("other", h.Name)
					w.AwaitValue(time.Minute, "other", h.Name, h)

					agenttest.Stop(h)
					h.Absent.Store(h.Config.HTTP, cause)
					agenttest.Launch(h)
					w.Within(time.Minute, "home knows", func() bool { return strings.Contains(problemOf(n1, h), "cannot listen on --http") })
					h.Absent.Clear()
					w.Within(time.Minute, "the problem is gone", func() bool { return !strings.Contains(problemOf(n1, h), "cannot listen") })
				}
			})
		})
	}
}

func TestListen_StopsANewNodeOrAVoterWithAnAbsentAddress(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		for _, h := range []*agenttest.Host{w.AddEdges("shop", 1)[0], w.Add("east-1", "east", command.RoleLearner), n1} {
			agenttest.Stop(h)
			// The first attempt creates the data directory of an edge.
			for _, flag := range []string{"--raft", "--raft", "--http"} {
				h.Absent.Store(map[string]string{"--raft": h.Config.Raft, "--http": h.Config.HTTP}[flag], syscall.EADDRNOTAVAIL)
				expectExit(w, h, "choose an address of this host with "+flag)
				h.Absent.Clear()
			}
		}
	})
}

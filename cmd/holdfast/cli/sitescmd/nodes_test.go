package sitescmd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
)

// serveFleet starts the learner e1 of a cluster with the given number of shops. It returns the
// responses by path, and denies all other requests.
func serveFleet(t *testing.T, shops int) map[string]any {
	var edges []command.Edge
	for i := range shops {
		edges = append(edges, clitest.EdgeAt(fmt.Sprint("shop-", i), fmt.Sprint("s", i), "e1"))
	}
	edges[0].Problem = "the replica is corrupt"
	responses := map[string]any{
		"/v1/sites": []command.Site{
			{Name: "home", Servers: []command.Server{{Name: "n1", Role: "voter", Voter: true, Leader: true, State: "leader", Applied: 9}}},
			{Name: "east", Servers: []command.Server{{Name: "e1", Role: "learner", State: "learner", Applied: 8}}},
		},
		"/v1/edges":       command.Edges{Edges: edges},
		"/v1/site-labels": command.SiteLabels{},
		"/v1/replicas":    []command.Replica{{Name: "e1", TransferredEntries: 777, RemoteAddress: "::1", RemotePort: 9, Log: command.LogPlace{Used: 0.85, ExpiresIn: 60, Warning: true}}},
	}
	clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		w.Header().Set("X-Holdfast-Node", "e1")
		if responses[r.URL.Path] == nil {
			w.Header().Set("X-Holdfast-Error", "forbidden")
			http.Error(w, "Permission denied", http.StatusForbidden)
			return true
		}
		return json.NewEncoder(w).Encode(responses[r.URL.Path]) == nil
	})
	return responses
}

// wantNodes runs "holdfast nodes", and checks its output without regard to spacing. A part that
// begins with "!" must be absent.
func wantNodes(t *testing.T, args string, status int, parts ...string) {
	t.Helper()
	r := clitest.Run(t, "", strings.Fields("nodes "+args)...)
	text := strings.Join(strings.Fields(r.Out+r.Err), " ")
	for _, part := range parts {
		if wanted, absent := strings.CutPrefix(part, "!"); r.Status != status || strings.Contains(text, wanted) == absent {
			t.Errorf("nodes %s: want status %d and %q, got %+v", args, status, part, r)
		}
	}
}

func TestNodes_ListsAndFiltersAllRoles(t *testing.T) {
	serveFleet(t, 2)
	wantNodes(t, "", 0, "home n1 voter (leader) in sync 9", "east e1 learner in sync 8", "s0 edge faulty", "s1 edge in sync", "!warning")
	wantNodes(t, "--site east,shop-1", 0, "east e1", "s1", "!s0", "!home")
	wantNodes(t, "--role learner --wide", 0, "LOG USED", "[::1]:9 777", "85%, needs a state transfer in 1m0s", "!shop")
	wantNodes(t, "--role edge --json", 0, `"s1"`, `!"n1"`)
	wantNodes(t, "--behind 9", 1, "east e1", "!shop")
	wantNodes(t, "--behind 8", 0, "checked 4 nodes")
	wantNodes(t, "--behind 8 --site east,shpo-1", 1, `matches "shpo-1"`)
	wantNodes(t, "--role follower", 1, "is not a role")
}

func TestNodes_ListsThoseThatNeedAnUpgrade(t *testing.T) {
	responses := serveFleet(t, 3)
	sites, edges := responses["/v1/sites"].([]command.Site), responses["/v1/edges"].(command.Edges).Edges
	sites[0].Servers[0].Level, sites[1].Servers[0].Level = 10, 9
	edges[0].Level, edges[1].Level, edges[1].Outdated = 10, 8, true // s2 has no known protocol version
	wantNodes(t, "--outdated", 1, "east e1", "s1", "s2", "!s0", "!home")
	wantNodes(t, "--outdated --site home,shop-0", 0)
	delete(responses, "/v1/edges")
	wantNodes(t, "--outdated --site home", 2)
}

func TestNodes_CountsTheHealthyEdgesOfALargeFleet(t *testing.T) {
	serveFleet(t, 21)
	wantNodes(t, "", 0, "home n1", "s0 edge faulty", "21 edges at 21 sites: 20 in sync", "!s20")
	wantNodes(t, "--all", 0, "s20")
}

func TestNodes_SaysWhatItCouldNotFindOut(t *testing.T) {
	responses := serveFleet(t, 1)
	delete(responses, "/v1/edges")
	wantNodes(t, "", 0, "home n1", "cannot list the edges")
	wantNodes(t, "--behind 1", 2, "the result is unknown")
	wantNodes(t, "--site shop-0", 2, "the result is unknown")
	for _, site := range responses["/v1/sites"].([]command.Site) {
		site.Servers[0].Lag.Seconds = -1
	}
	wantNodes(t, "", 0, "no report from a leader", "!in sync", "!(leader)")
}

func TestNodes_SubcommandsExplainWhatToDoForAMember(t *testing.T) {
	serveFleet(t, 1)
	wantNodes(t, "status e1", 1, "e1 is a learner", "holdfast status")
	wantNodes(t, "log n1", 1, "n1 is a voter")
	wantNodes(t, "collect n1 .", 1, "data directory")
	wantNodes(t, "remove e1 --yes", 1, "remove-peer --id e1")
}

func TestNodes_BehindFailsIfItChecksNoNode(t *testing.T) {
	serveFleet(t, 1)
	wantNodes(t, "--role spare --behind 9999", 1, "found no spare")
	wantNodes(t, "--role spare,voter --behind 1", 0, "checked 1 node")
	wantNodes(t, "--role spare", 0, "found no nodes")
}

func TestNodes_CallsNoNodeInSyncWithoutALeader(t *testing.T) {
	sites := serveFleet(t, 2)["/v1/sites"].([]command.Site)
	sites[0].Servers[0] = command.Server{Name: "n1", Role: "voter", Voter: true, State: "unknown", LastContact: "1ms"}
	wantNodes(t, "", 0, "n1 voter unknown", "s1 edge unknown", "s0 edge faulty", "!in sync")
	wantNodes(t, "--json", 0, `"Partial": true`, "!in sync")
	wantNodes(t, "--role edge --behind 1", 2, "the result is unknown")
}

func TestNodes_NamesAPauseAsTheCause(t *testing.T) {
	responses := serveFleet(t, 1)
	responses["/v1/replica/status"] = command.ReplicaStatus{Status: "paused"}
	responses["/v1/agent/self"] = map[string]map[string]string{"Config": {"NodeName": "e1"}, "Meta": {"holdfast-version": "1.2.3"}}
	edge := clitest.EdgeAt("shop-0", "s0", "n1")
	edge.State = command.EdgeUnreachable
	responses["/v1/edges"] = command.Edges{Edges: []command.Edge{edge}, Silent: []string{"n1"}}
	wantNodes(t, "", 0, "replication is paused", "e1 learner paused", "1.2.3", "!did not respond", "!unreachable")
}

func TestRoleRows_BeginWithTheReleasedValue(t *testing.T) {
	for _, tt := range [][3]string{
		{"leader", "voter", "leader (voter)"}, {"voter", "spare", "voter (spare)"}, {"learner", "spare", "learner (spare)"},
		{"voter", "voter", "voter"}, {"leader", "", "leader"},
	} {
		if got := roleRows(command.ReplicaStatus{Mode: tt[0]}, command.Role(tt[1]))[0][1]; got != tt[2] {
			t.Errorf("got %q, want %q", got, tt[2])
		}
	}
}

func TestNodes_AsksAnotherAddressIfTheFirstIsCutOff(t *testing.T) {
	serve := func(lag float64) string {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/v1/sites" {
				http.NotFound(w, r)
				return
			}
			leader := command.Server{Name: "n2", Role: "voter", Voter: true, Leader: true, State: "leader", Lag: command.Lag{Seconds: lag}}
			_ = json.NewEncoder(w).Encode([]command.Site{{Name: "home", Servers: []command.Server{leader}}})
		}))
		t.Cleanup(node.Close)
		return node.URL
	}
	cutOff := "--role voter --http-addr " + serve(-1) + ","
	wantNodes(t, cutOff+serve(0), 0, "n2 voter (leader)", "!own view")
	wantNodes(t, cutOff+serve(-1), 0, "!(leader)", "own view")
}

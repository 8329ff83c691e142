package sitescmd

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

func TestNodes_DoesNotCallAStaleEdgeInSync(t *testing.T) {
	edges := serveFleet(t, 2)["/v1/edges"].(command.Edges).Edges
	for staleness, want := range map[float64]string{2: "in sync", 37: "stale", -1: "stale"} {
		edges[1].Staleness = staleness
		wantNodes(t, "--site shop-1", 0, "s1 edge "+want)
	}
}

// serveEdges starts a node with the given edges and policies.
func serveEdges(t *testing.T, edges []command.Edge, policies ...command.SitePolicy) *clitest.StubNode {
	return clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		var body any
		switch r.URL.Path {
		case "/v1/edges", "/v1/conditions":
			site := r.URL.Query().Get("site")
			body = command.Edges{Edges: slices.DeleteFunc(append([]command.Edge{}, edges...), func(e command.Edge) bool { return site != "" && !siterules.MatchSite(site, e.Site) })}
		case "/v1/edges/till/status":
			body = command.EdgeStatus{Edge: edges[0], NotReadyBecause: forgedText, Uptime: 61.5}
		case "/v1/edges/till/log":
			body = command.EdgeLog{Lines: []string{"limit " + r.URL.Query().Get("limit"), forgedText}}
		case "/v1/sites":
			body = []command.Site{{Name: "home", Home: true, Leader: true, Servers: []command.Server{{Name: "n1"}}}}
		case "/v1/replicas":
			body = []command.Replica{}
		case "/v1/site-policies":
			body = policies
		default:
			return false
		}
		return json.NewEncoder(w).Encode(body) == nil
	})
}

// forgedText is a text with which an edge would clear the operator's screen, and add a line of its own.
const forgedText = "a\x1b[2J\nb"

func TestNodes_ShowsClonesAndRemoteTextAsText(t *testing.T) {
	e := clitest.EdgeAt("shop", "till", "n1")
	e.MarkCloned("two hosts")
	serveEdges(t, []command.Edge{e})
	clitest.WantParts(t, clitest.Run(t, "", "nodes"), 0, "till edge cloned unknown", "two hosts")
	clitest.WantParts(t, clitest.Run(t, "", "nodes", "status", "till"), 0, `Ready no: a\u001b[2J\nb`, "Uptime 1m1s", "Problem two hosts")
	clitest.WantParts(t, clitest.Run(t, "", "nodes", "log", "till", "-n", "5"), 0, `limit 5 a\u001b[2J\nb`)
	clitest.WantParts(t, clitest.Run(t, "", "nodes", "log", "till", "-n", "0"), 1, "out of range")
}

func TestNodes_ListsEachEdgeAfterItsRelay(t *testing.T) {
	serveEdges(t, []command.Edge{
		clitest.EdgeAt("a", "a1", "a3"), clitest.EdgeAt("a", "a2", "e1"), clitest.EdgeAt("a", "a3", "a2"),
		clitest.EdgeAt("b", "b1", "b2"), clitest.EdgeAt("b", "b2", "b1"), // a cycle
	})
	var names []string
	for line := range strings.Lines(clitest.Succeed(t, "nodes", "--role", "edge").Out) {
		names = append(names, strings.Fields(line)[1])
	}
	if got := strings.Join(names, " "); got != "NODE a2 a3 a1 b1 b2" {
		t.Errorf("got %s", got)
	}
}

func TestSitesPolicies_SummarizesManySites(t *testing.T) {
	var edges []command.Edge
	for i := range 1000 {
		site := fmt.Sprintf("shop-%03d", i)
		edges = append(edges, clitest.EdgeAt(site, site+"a", "e1"), clitest.EdgeAt(site, site+"b", site+"a"))
	}
	serveEdges(t, edges, command.SitePolicy{Site: "shop-*", Prefixes: []string{"config/"}})
	clitest.WantParts(t, clitest.Run(t, "", "sites", "policies"), 0, "holds only config/", "shop-019 and 980 more")
}

func TestNodesRemove_SendsTheName(t *testing.T) {
	n := serveEdges(t, nil)
	clitest.Run(t, "", "nodes", "remove", "till-1").WantOutput(t, "removed the edge till-1\n")
	if got := n.Take(); len(got) != 3 || !strings.HasPrefix(got[1], "DELETE /v1/edges/till-1 ") || !strings.HasPrefix(got[2], "GET /v1/operator/join-tokens ") {
		t.Errorf("sent %q", got)
	}
}

func TestAwait_NamesTheSitesThatLackTheWrite(t *testing.T) {
	n := clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Get("await") == "site:shop-*,east" {
			w.Header().Set("X-Holdfast-Await", "timeout")
			w.Header().Set("X-Holdfast-Missing-Sites", "east,shop-1")
			w.Header().Set("X-Holdfast-Missing-Count", "30")
			w.Header().Set("X-Holdfast-Cloned-Edges", "till-1,till-2")
		}
		return false
	})
	clitest.WantParts(t, clitest.Run(t, "", "kv", "put", "a", "v", "--await", "all", "--wait", "3s"), 0, "!not satisfied")
	if got := n.Take(); len(got) != 2 || !strings.Contains(got[1], "await=all&cas=0&flags=0&wait=3s") {
		t.Errorf("sent %q", got)
	}
	clitest.WantParts(t, clitest.Run(t, "", "kv", "put", "a", "v", "--await", "shop-*,east"), cliutil.ExitUnavailable, "committed at revision 9", "not confirmed by east, shop-1 and 28 more", "cloned edge cannot confirm writes: till-1, till-2", "nodes --behind")
}

func TestReplicaStatus_ShowsTheEdge(t *testing.T) {
	clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != "/v1/replica/status" {
			w.WriteHeader(http.StatusMisdirectedRequest)
			io.WriteString(w, `{"error":"outside_subset","message":"not held"}`)
			return true
		}
		edge := &command.EdgeState{Subset: command.Subset{"a/", "b/"}, Fetching: []string{"c/"}, Path: []string{"till-1", "e1"}, Feeds: []string{"till-3"}}
		return json.NewEncoder(w).Encode(command.ReplicaStatus{Mode: "edge", Edge: edge}) == nil
	})
	clitest.WantParts(t, clitest.Run(t, "", "replica", "status"), 0, "Subset a/, b/ Fetching c/ Path till-1 -> e1 Feeds till-3", "!Raft")
	clitest.WantParts(t, clitest.Run(t, "", "kv", "list"), 1, "holdfast kv list --held")
}

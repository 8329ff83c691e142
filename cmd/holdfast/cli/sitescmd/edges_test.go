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

func TestEdgeRow_DoesNotCallAStaleEdgeInSync(t *testing.T) {
	e := clitest.EdgeAt("shop", "e1", "l1")
	for staleness, want := range map[float64]string{2: "in sync", 37: "stale", -1: "stale"} {
		e.Staleness = staleness
		if edgeRow(e, "")[3] != want {
			t.Errorf("got %q, want %s", edgeRow(e, ""), want)
		}
	}
}

// serveEdges starts a node with the given edges and policies. If edges is nil, the node is too old
// to know them.
func serveEdges(t *testing.T, edges []command.Edge, policies ...command.SitePolicy) *clitest.StubNode {
	return clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		var body any
		switch r.URL.Path {
		case "/v1/edges", "/v1/conditions":
			if edges == nil {
				w.WriteHeader(http.StatusNotFound)
				body = map[string]string{"error": "unknown_path", "message": "Invalid path"}
				break
			}
			site := r.URL.Query().Get("site")
			body = command.Edges{Edges: slices.DeleteFunc(slices.Clone(edges), func(e command.Edge) bool { return site != "" && !siterules.MatchSite(site, e.Site) })}
		case "/v1/edges/till/status":
			body = command.EdgeStatus{Edge: edges[0], EdgeSelfReport: command.EdgeSelfReport{NotReadyBecause: forgedText, Uptime: 61.5}}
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

func TestEdges_ShowsClonesAndRemoteTextAsText(t *testing.T) {
	e := clitest.EdgeAt("shop", "till", "n1")
	e.MarkCloned("two hosts")
	serveEdges(t, []command.Edge{e})
	clitest.WantParts(t, clitest.Run(t, "", "edges"), 0, "till n1 cloned unknown", "two hosts")
	clitest.WantParts(t, clitest.Run(t, "", "edges", "status", "till"), 0, `Ready no: a\u001b[2J\nb`, "Uptime 1m1s", "Problem two hosts")
	clitest.WantParts(t, clitest.Run(t, "", "edges", "log", "till", "-n", "5"), 0, `limit 5 a\u001b[2J\nb`)
	clitest.WantParts(t, clitest.Run(t, "", "edges", "log", "till", "-n", "0"), 1, "out of range")
}

func TestEdges_PrintsTreesAndEdgesBehind(t *testing.T) {
	edges := []command.Edge{clitest.EdgeAt("a", "a1", "a3"), clitest.EdgeAt("a", "a2", "e1"), clitest.EdgeAt("a", "a3", "a2"), clitest.EdgeAt("b", "b1", "b2"), clitest.EdgeAt("b", "b2", "b1")}
	edges[4].State, edges[4].Applied, edges[4].Staleness = command.EdgeUnreachable, 5, -1
	serveEdges(t, edges)
	clitest.Run(t, "", "edges").WantOutput(t, `SITE  EDGE    UPSTREAM  STATE        REVISION  STALENESS  LAST CONTACT  VERSION  PROBLEM
a     a2      e1        in sync      9         2.0s       1.0s          1        -
a     └ a3    a2        in sync      9         2.0s       1.0s          1        -
a       └ a1  a3        in sync      9         2.0s       1.0s          1        -
b     b1      b2        in sync      9         2.0s       1.0s          1        -
b     └ b2    b1        unreachable  5         unknown    1.0s          1        -
`)
	clitest.WantParts(t, clitest.Run(t, "", "edges", "--behind", "9"), 1, "b2 b1 unreachable", "!a1")
	clitest.WantParts(t, clitest.Run(t, "", "edges", "--behind", "9", "--json"), 1, `"Name": "b2"`, "!a1")
	clitest.WantParts(t, clitest.Run(t, "", "edges", "--behind", "9", "--site", "a"), 0, "no edge is behind revision 9 (checked 3 edges)")
	clitest.WantParts(t, clitest.Run(t, "", "edges", "--behind", "9", "--site", "typo"), 1, `no edge is at a site that matches "typo"`)
	clitest.WantParts(t, clitest.Run(t, "", "edges", "--site", "a,b*"), 0, "a1", "b1")
	clitest.WantParts(t, clitest.Run(t, "", "edges", "--site", "a,a*"), 0, "a1", "!b1")
	clitest.WantParts(t, clitest.Run(t, "", "edges", "--site", "a,typo"), 1, `no edge is at a site that matches "typo"`)
	for _, name := range []string{"sites", "replicas"} {
		clitest.WantParts(t, clitest.Run(t, "", name), 0, "a 3 in sync e1 9 2.0s", "b 1 in sync, 1 unreachable - 5 unknown")
	}
	clitest.WantParts(t, clitest.Run(t, "", "replicas", "--json"), 0, "!a1", "!EDGE")
	clitest.WantParts(t, clitest.Run(t, "", "sites", "--json"), 0, `"Name": "b"`, "a1", "!EDGE")
}

func TestEdges_SummarizesManySites(t *testing.T) {
	var edges []command.Edge
	for i := range 1000 {
		site := fmt.Sprintf("shop-%03d", i)
		edges = append(edges, clitest.EdgeAt(site, site+"a", fmt.Sprint("e", i%2)), clitest.EdgeAt(site, site+"b", site+"a"))
	}
	edges[3].Problem = "the disk is full"
	serveEdges(t, edges, command.SitePolicy{Site: "shop-*", Prefixes: []string{"config/"}})
	clitest.WantParts(t, clitest.Run(t, "", "edges"), 0, "e0 500 1000 1,000 in sync", "shop-001b", "the disk is full", "!shop-000")
	clitest.WantParts(t, clitest.Run(t, "", "edges", "--all"), 0, "shop-999b")
	clitest.WantParts(t, clitest.Run(t, "", "replicas"), 0, "1,000 edge sites with 2,000 edges: 2,000 in sync", "!shop-")
	clitest.WantParts(t, clitest.Run(t, "", "sites"), 0, "shop-000", "shop-999")
	clitest.WantParts(t, clitest.Run(t, "", "sites", "--json"), 0, `"shop-000"`, `"shop-999"`)
	clitest.WantParts(t, clitest.Run(t, "", "sites", "policies"), 0, "holds only config/", "shop-019 and 980 more")
}

func TestEdges_WorksWithOlderNodes(t *testing.T) {
	serveEdges(t, nil)
	clitest.WantParts(t, clitest.Run(t, "", "edges"), 0, "the cluster has no edges")
	clitest.WantParts(t, clitest.Run(t, "", "sites"), 0, "n1", "!warning", "!EDGE")
}

func TestEdgesRemove_SendsTheName(t *testing.T) {
	n := serveEdges(t, nil)
	clitest.Run(t, "", "edges", "remove", "till-1").WantOutput(t, "removed the edge till-1\n")
	if got := n.Take(); len(got) != 2 || !strings.HasPrefix(got[0], "DELETE /v1/edges/till-1 ") || !strings.HasPrefix(got[1], "GET /v1/operator/join-tokens ") {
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
	if got := n.Take(); len(got) != 1 || !strings.Contains(got[0], "await=all&flags=0&wait=3s") {
		t.Errorf("sent %q", got)
	}
	clitest.WantParts(t, clitest.Run(t, "", "kv", "put", "a", "v", "--await", "shop-*,east"), cliutil.ExitUnavailable, "committed at index 9", "not confirmed by east, shop-1 and 28 more", "cloned edge cannot confirm writes: till-1, till-2", "--behind 9")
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

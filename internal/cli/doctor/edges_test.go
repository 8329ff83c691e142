package doctor

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

func summarize(findings []Finding) (lines []string) {
	for _, f := range findings {
		lines = append(lines, fmt.Sprintf("%s %s: %s", f.Severity, f.Where, f.Problem))
	}
	return lines
}

func TestDiagnose_GroupsEdgesByCause(t *testing.T) {
	c := healthy()
	for i := range 1000 {
		site := fmt.Sprintf("s%d", i)
		relay := command.Edge{Site: site, Name: site + "a", EdgeReport: command.EdgeReport{State: command.EdgeLevel, Upstream: "n2", TLS: true}}
		fed := command.Edge{Site: site, Name: site + "b", EdgeReport: command.EdgeReport{State: command.EdgeLevel, Upstream: relay.Name, TLS: true}}
		switch {
		case i == 0:
			fed.State = command.EdgeUnreachable
		case i == 1:
			fed.Upstream = "n3"
		case i == 2:
			fed.Problem, fed.Staleness = omitted, 99
		case i == 3:
			relay.Staleness, fed.Staleness = 31, -1
		case i == 4:
			fed.MarkCloned(omitted)
		case i == 5:
			fed.State, fed.Upstream, fed.Staleness = command.EdgePaused, "n3", 99
		case i >= 500:
			relay.State, fed.State, fed.Staleness = command.EdgeUnreachable, command.EdgeUnreachable, -1
		}
		c.Edges.All = append(c.Edges.All, relay, fed)
	}
	want := []string{
		"critical s4b: two hosts use the identity of 1 edge, so no write can be confirmed at its site",
		"warning s500, s501, s502, s503, s504 and 495 more: the edges of 500 sites are all unreachable",
		"warning s1: at 1 site, several edges fetch from members, which multiplies the WAN traffic",
		"warning s0b: 1 edge cannot be reached, although other edges of the same site can",
		"warning s2b: 1 edge reported a problem",
		"warning s5b: replication to 1 edge is paused",
		"warning s3a: 1 edge may be more than 30s stale",
		"warning s3b: the staleness of 1 edge is unknown",
	}
	if got := summarize(Diagnose(Host{}, c)); !slices.Equal(got, want) {
		t.Errorf("got\n%s", strings.Join(got, "\n"))
	}
}

// edgeNode responds as the edge till, whose replica has the given status.
type edgeNode command.ReplicaStatus

func (e edgeNode) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("X-Holdfast-Node", "till")
	status, _ := json.Marshal(command.ReplicaStatus(e))
	w.WriteString(map[string]string{
		"/readyz": "ready\n", "/metrics": "# TYPE process_max_fds gauge\nprocess_max_fds 1024\n", "/v1/replica/status": string(status),
		"/v1/agent/self":    `{"Config":{"NodeName":"till"},"Meta":{"holdfast-site":"shop"}}`,
		"/v1/sites":         `[{"Name":"home","Leader":true,"Servers":[{"Name":"n1","HTTP":"n1:8500"}]}]`,
		"/v1/edges":         `{"Edges":[{"Name":"till","Site":"shop","State":"level","Problem":"secret/key"}]}`,
		"/v1/site-policies": "[]",
	}[r.URL.Path])
	return w.Result(), nil
}

func TestExamine_StaysAtAnEdgeSite(t *testing.T) {
	const note = "note cluster: only edges responded, so the members and the other sites were not checked"
	for status, want := range map[string][]string{
		"level":   {"warning till: 1 edge reported a problem", note, "note shop: the edges of 1 site hold all keys"},
		"cut-off": {"warning till: the edge has no connection to a member", note},
	} {
		node := edgeNode{Mode: "edge", Status: status, Edge: &command.EdgeState{Subset: command.Subset{"secret/"}}}
		if status == "level" {
			node.Edge.Path = []string{"n1"}
		}
		c := Examine(t.Context(), []string{"till:8500"}, func(address string) (*client.Client, error) {
			return client.New(client.Config{Addresses: []string{address}, HTTP: &http.Client{Transport: node}})
		}, time.Minute)
		bundle, _ := json.Marshal(c)
		if got := summarize(Diagnose(Host{}, c)); !slices.Equal(got, want) || len(c.Nodes) != 1 || strings.Contains(string(bundle), "secret") {
			t.Errorf("%s: %q from %s", status, got, bundle)
		}
	}
}

func TestDiagnose_ExpectsLessOfAnEdgesHost(t *testing.T) {
	if got := Diagnose(Host{Node: "till", Edge: true, FreeBytes: 500 << 20, OpenFiles: 1024}, healthy()); len(got) > 0 {
		t.Error(got)
	}
}

func TestEdges_TellsLostPrefixesFromNoKeys(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Holdfast-Node", "n1")
		fmt.Fprint(w, map[string]string{
			"/v1/site-policies": `[{"Site":"*","NoKeys":true}]`,
			"/v1/edges": `{"Edges":[{"Name":"a","Site":"depot"},
				{"Name":"b","Site":"depot","Problem":"stale, because a recovery lost prefixes of this site; secret/"},
				{"Name":"c","Site":"typo"}]}`,
		}[r.URL.Path])
	}))
	defer server.Close()
	c := healthy()
	err := c.Edges.fetch(t.Context(), func(address string) (*client.Client, error) {
		return client.New(client.Config{Addresses: []string{address}})
	}, Node{Address: server.URL})
	got := summarize(Diagnose(Host{}, c))
	if err != nil || strings.Contains(fmt.Sprint(c.Edges), "secret") || !slices.Contains(got, "warning typo: the edges of 1 site hold no keys") ||
		!slices.Contains(got, "warning depot: the edges of 1 site serve stale keys, because a recovery lost their prefixes") {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestDiagnose_NamesSitesThatMayKnowOnlyFormerAddresses(t *testing.T) {
	c := healthy()
	for site, contact := range map[string]float64{"heard": 60, "unheard": -1} {
		c.Edges.All = append(c.Edges.All, command.Edge{Site: site, Name: site, EdgeReport: command.EdgeReport{State: command.EdgeUnreachable, LastContact: contact, TLS: true}})
	}
	got := summarize(Diagnose(Host{}, c))
	if len(got) != 2 || !strings.Contains(strings.Join(got, "\n"), "warning unheard: the edges of 1 site are all unreachable, and may know only former addresses") {
		t.Errorf("got %q", got)
	}
}

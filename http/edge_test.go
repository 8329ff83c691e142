package http

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestEdge_RejectsRoutesThatItDoesNotDeclare(t *testing.T) {
	member, _, s := guardedEdge(t, "")
	forMembers := []string{"snapshot", "backup", "journal", "journals", "undo", "restore", "revision", "jobs", "transfer", "mirrors"}
	for _, rt := range routes() {
		area := strings.Split(rt.path+"//", "/")[2]
		changesCluster := rt.rule == RuleOperatorWrite || rt.rule == RuleACLWrite || rt.path == bootstrapPath
		if rt.Edge && (changesCluster || rt.rule == RuleACLRead || slices.Contains(forMembers, area)) {
			t.Errorf("an edge serves %s %s", rt.method, rt.path)
		}
		path, _ := rt.base()
		if !rt.Edge {
			wantCode(t, path, ask(t, s, rt.method, path, "{}", "X-Consul-Token", member.root), 421, command.ErrNotOnEdge.Message)
		}
	}
	wantHeaders(t, ask(t, s, "GET", "/v1/session/list", nil, "X-Consul-Token", member.root), "X-Holdfast-Edge", "true")
	wantHeaders(t, ask(t, s, "GET", "/v1/sites", nil, "X-Consul-Token", member.root), "X-Holdfast-Edge", "true")
	_, other := member.token(readAll)
	for request, status := range map[string]int{
		"GET /v1/acl/token/self": 200, "GET /v1/acl/token/" + other: 421,
		"POST /v1/internal/acl/authorize": 200, "POST /v1/internal/acl/authorize?accessor=" + other: 421,
		"GET /v1/acl/mode": 200, "POST /v1/internal/acl/authorize?accessor=00000000-0000-0000-0000-000000000002": 200,
		"GET /v1/sites": 200, "GET /v1/edges": 200, "GET /v1/site-policies": 200, "GET /v1/site-labels": 200, "GET /metrics": 200, "GET /readyz": 200,
		"PUT /v1/kv/a": 200, "PUT /v1/kv/a?journaled=vault": 421, "GET /v1/nothing": 404, "POST /v1/sites": 405,
	} {
		method, target, _ := strings.Cut(request, " ")
		wantCode(t, request, ask(t, s, method, target, "[]", "X-Consul-Token", member.root), status, "")
	}
}

func TestEdge_ReportsOnlyItsOwnSessionsAsMissing(t *testing.T) {
	member, e, s := guardedEdge(t, "")
	e.foreign, e.sessions = "foreign", []command.Session{{ID: "own", Node: "till-1"}}
	for name, record := range map[string]string{"till-1": `{"ID":"a","Site":"shop-1"}`, "till-9": `{"ID":"b","Site":"shop-9"}`, "gone": `{"Site":"shop-1"}`} {
		e.settings[command.SettingsOfEdges+name] = command.Setting{Value: []byte(record), ModifyRevision: 1}
	}
	get := func(target, token string, status int, text string) {
		t.Helper()
		wantCode(t, target, ask(t, s, "GET", "/v1/session/"+target, nil, "X-Consul-Token", token), status, text)
	}
	for _, target := range []string{"info/own", "node/till-1", "list"} {
		get(target, member.root, 200, `"own"`)
	}
	for _, target := range []string{"info/foreign", "info/foreign?index=99", "node/till-9", "node/gone", "node/n1?index=99"} {
		get(target, member.root, 421, "")
	}
	get("info/none", member.root, 200, "[]")
	e.foreign = "own" // a session that the token may not see is not looked up elsewhere
	blind, _ := member.token(readAll)
	get("info/own", blind, 200, "[]")

	e.propose = func(context.Context, command.Command) (command.Result, error) {
		return command.Result{}, command.ErrForbidden.With("the leader decided")
	}
	wantCode(t, "destroy", ask(t, s, "PUT", "/v1/session/destroy/foreign", nil, "X-Consul-Token", blind), 403, "the leader decided")
}

func TestEdge_DoesNotForwardWritesToMirroredKeys(t *testing.T) {
	e, s := shopEdge(t)
	e.propose = func(context.Context, command.Command) (command.Result, error) {
		return command.Result{}, command.ErrMirrored
	}
	want(t, ask(t, s, "PUT", "/v1/kv/in/a", "v"), 423, command.ErrMirrored.Message)
	if e.asked.Mode == command.ReadConsistent {
		t.Error("the edge looked for the mirror")
	}
}

func TestEdges_ListsFiltersAndRemoves(t *testing.T) {
	r := &fakeRegistry{edges: []command.Edge{edgeAt("depot.a", "n1", 7), edgeAt("shop-1.a", "n1", 9), edgeAt("shop-2.a", "n1", 8)}}
	r.edges[0].Problem = "cannot store secret/key"
	member, audit := newGuarded(t), new(bytes.Buffer)
	s := newTestServer(t, member.n, r.use, func(c *Config) { c.ACL, c.Audit = member.cfg.ACL, audit })
	weak, _ := member.token(`operator = "read"`)
	for query, names := range map[string]string{"": "depot.a shop-1.a shop-2.a ", "site=shop-*": "shop-1.a shop-2.a ", "site=shop-*&behind=9": "shop-2.a ", "behind=7": ""} {
		w := ask(t, s, "GET", "/v1/edges?"+query, nil, "X-Consul-Token", weak)
		var all command.Edges
		if err := json.Unmarshal(w.Body.Bytes(), &all); err != nil || all.Edges == nil || strings.Contains(w.Body.String(), "secret") {
			t.Fatalf("%s: %s", query, w.Body)
		}
		got := ""
		for _, e := range all.Edges {
			got += e.Name + " "
		}
		if got != names {
			t.Errorf("%s: %s", query, got)
		}
	}
	wantCode(t, "problem", ask(t, s, "GET", "/v1/edges", nil, "X-Consul-Token", member.root), 200, "secret/key")
	wantCode(t, "behind", ask(t, s, "GET", "/v1/edges?behind=x", nil, "X-Consul-Token", weak), 400, "Invalid behind")
	want(t, ask(t, s, "DELETE", "/v1/edges/depot.a", nil, "X-Consul-Token", member.root), 200, "true")
	if len(r.edges) != 2 || !strings.Contains(audit.String(), `"path":"/v1/edges/depot.a","status":200`) {
		t.Errorf("%d edges remain, and the audit log has %s", len(r.edges), audit)
	}
}

func TestInspectEdge_NeedsAgentReadOnTheEdgeAndHidesKeys(t *testing.T) {
	r := &fakeRegistry{edges: []command.Edge{edgeAt("shop.a", "n1", 7), edgeAt("depot.a", "n1", 7)}}
	r.edges[0].Problem = "cannot store secret/key"
	member := newGuarded(t)
	s := newTestServer(t, member.n, r.use, func(c *Config) { c.ACL = member.cfg.ACL })
	const ofShops = `agent_prefix "shop" { policy = "read" }` + "\n"
	agent, _ := member.token(ofShops)
	reader, _ := member.token(ofShops + readAll)
	get := func(path, token string, status int, text string) {
		t.Helper()
		w := ask(t, s, "GET", "/v1/edges/"+path, nil, "X-Consul-Token", token)
		wantCode(t, path, w, status, text)
		if token == agent && strings.Contains(w.Body.String(), "secret") {
			t.Errorf("%s: %s", path, w.Body)
		}
	}
	get("shop.a/status", agent, 200, RedactedProblem)
	get("shop.a/status", reader, 200, "secret/key")
	get("shop.a/log", agent, 403, "may not read all keys")
	get("shop.a/log?limit=1", reader, 200, `{"Lines":["last"]}`)
	get("shop.a/log?limit=0", reader, 400, "Invalid limit")
	get("shop.b/log", reader, 404, "no such edge")
	get("depot.a/status", reader, 403, "depot.a")
	get("depot.a/log", reader, 403, "depot.a")
}

func TestMetrics_NameOnlyTheSitesThatNeedAttention(t *testing.T) {
	r := &fakeRegistry{}
	for _, name := range []string{"fine.1", "lost.1", "lost.2", "half.1", "half.2", "twice.1", "rests.1", "full.1", "slow.1"} {
		r.edges = append(r.edges, edgeAt(name, "n1", 1))
	}
	r.edges[1].State, r.edges[2].State, r.edges[3].State = command.EdgeUnreachable, command.EdgeUnreachable, command.EdgeUnreachable
	r.edges[5].MarkCloned("two hosts")
	r.edges[6].State, r.edges[7].Problem, r.edges[8].Staleness = command.EdgePaused, "full", 31
	synctest.Test(t, func(t *testing.T) {
		var got []string
		for line := range strings.Lines(ask(t, newTestServer(t, newFakeNode(), r.use), "GET", "/metrics", nil).Body.String()) {
			if strings.HasPrefix(line, "holdfast_edge_site_") || strings.HasPrefix(line, "holdfast_edges_cloned") {
				got = append(got, line)
			}
		}
		const want = `holdfast_edge_site_troubled_edges{site="full",trouble="problem"} 1
holdfast_edge_site_troubled_edges{site="half",trouble="unreachable"} 1
holdfast_edge_site_troubled_edges{site="rests",trouble="paused"} 1
holdfast_edge_site_troubled_edges{site="slow",trouble="stale"} 1
holdfast_edge_site_troubled_edges{site="twice",trouble="cloned"} 1
holdfast_edge_site_unreachable{site="lost"} 1
holdfast_edges_cloned 1
`
		if text := strings.Join(got, ""); text != want {
			t.Errorf("got\n%s", text)
		}
	})
}

func TestAwait_WaitsForEdgeSites(t *testing.T) {
	for await, missing := range map[string]string{
		"site:shop-1": "", "site:shop-*": "shop-2", "site:shop-1,home": "", "site:shop-*,east": "east,shop-2", "all": "east,shop-2",
		"site:home,east,shop-1,shop-1,shop-1": "east",
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newFakeNode()
			n.sites = sitesAt(1, 1, 0)
			r := &fakeRegistry{edges: []command.Edge{edgeAt("shop-1.a", "n1", 0), edgeAt("shop-2.a", "n1", 1), edgeAt("shop-2.b", "n1", 0)}}
			time.AfterFunc(time.Second, func() {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.edges[0].Applied = 1
			})
			w := ask(t, newTestServer(t, n, r.use), "PUT", "/v1/kv/a?await="+await, "v")
			if h := w.Header(); h.Get("X-Holdfast-Missing-Sites") != missing || (w.Code == 200) != (missing == "") {
				t.Errorf("%s: %v", await, h)
			}
		})
	}
}

func TestAwait_RejectsUnmatchedSitesBeforeWriting(t *testing.T) {
	n := newFakeNode()
	s := newTestServer(t, n, (&fakeRegistry{edges: []command.Edge{edgeAt("shop-1.a", "n1", 0)}}).use)
	want(t, ask(t, s, "PUT", "/v1/kv/a?await=site:shop-*,depot-*", "v"), 404, `No such site: "depot-*"`)
	wantCode(t, "empty name", ask(t, s, "PUT", "/v1/kv/a?await=site:shop-1,", "v"), 400, "Invalid await")
	if len(n.proposed) > 0 {
		t.Error("a write was proposed")
	}
}

func TestAwait_TimesOutIfEdgesCannotBeListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode()
		n.sites = sitesAt(1, 1, 1)
		r := &fakeRegistry{before: func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }}
		wantHeaders(t, ask(t, newTestServer(t, n, r.use), "PUT", "/v1/kv/a?await=all", "v"), "X-Holdfast-Await", "timeout")
	})
}

func TestApplied_StaysBoundedWithManySites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &fakeRegistry{}
		for i := range 1000 {
			r.edges = append(r.edges, edgeAt(fmt.Sprintf("shop-%d.a", i), "n1", uint64(3+i%2)))
		}
		s := newTestServer(t, newFakeNode(), r.use)
		w := ask(t, s, "GET", "/v1/sites/shop-*/applied?index=4", nil)
		wantHeaders(t, w, "X-Holdfast-Missing-Count", "500")
		if named := strings.Count(w.Header().Get("X-Holdfast-Missing-Sites"), "shop-"); w.Code != 504 || named != maxMissingSites || r.calls > 11 {
			t.Errorf("%d, with %d sites named after %d polls", w.Code, named, r.calls)
		}
		want(t, ask(t, s, "GET", "/v1/sites/shop-1/applied?index=4", nil), 200, `{"Site":"shop-1","Applied":4,"Servers":{"shop-1.a":4}}`)
	})
}

func TestSitePolicy_KeepsPrefixesFromSitesWithMembers(t *testing.T) {
	n := newFakeNode()
	n.others = []command.Member{{Name: "e1", Site: "shop-hq", Level: command.Protocol}}
	n.propose = func(_ context.Context, c command.Command) (command.Result, error) {
		return n.apply(c), nil
	}
	s := newTestServer(t, n)
	step := func(method, name, body string, status int, text string) {
		t.Helper()
		wantCode(t, method+" "+name, ask(t, s, method, "/v1/site-policies/"+name, body, "Accept", "application/json"), status, text)
	}
	const subset = `{"Prefixes": ["config/"]}`
	step("PUT", "depot-*", subset, 200, "true")
	step("PUT", "depot-*", `{"Prefixes": ["depots/${site}/"]}`, 400, "write {site}")
	step("PUT", "shop-*", subset, 400, "holdfast sites set shop-hq --unrestricted")
	step("PUT", "shop-hq", subset, 400, "whose member e1 holds all keys")
	step("PUT", "shop-hq", `{"Unrestricted": true}`, 200, "true")
	step("PUT", "shop-*", subset, 200, "true")
	step("DELETE", "shop-hq", "", 400, "policy shop-* would apply to site shop-hq")
	step("DELETE", "shop-*?allow=expose", "", 200, "true")
	step("DELETE", "shop-hq", "", 200, "true")
}

func TestMetrics_SummarizeEdgesWithoutDelayingScrapes(t *testing.T) {
	const edgeCountsRefresh, edgeCountsTimeout, edgeCountsWait, edgeCountsExpiry = 10 * time.Second, 10 * time.Second, 500 * time.Millisecond, 3 * time.Minute
	synctest.Test(t, func(t *testing.T) {
		r := &fakeRegistry{edges: []command.Edge{edgeAt("a.1", "e1", 1), edgeAt("a.2", "a.1", 1), edgeAt("a.3", "a.1", 1), edgeAt("b.1", "e1", 1), edgeAt("c.1", "e1", 1)}}
		r.edges[2].State, r.edges[3].State, r.edges[4].Staleness = command.EdgeUnreachable, command.EdgeUnreachable, 31
		n := newFakeNode()
		s := newTestServer(t, n, r.use)
		scrape := func() string { return ask(t, s, "GET", "/metrics", nil).Body.String() }
		body := scrape()
		for _, line := range []string{
			`edges{state="level"} 3`, `edges{state="catching-up"} 0`, `edges{state="unreachable"} 2`, `edges_fed{upstream="e1"} 2`, "edges_stale 1", "edge_sites_unreachable 1",
		} {
			if !strings.Contains(body, "\nholdfast_"+line+"\n") {
				t.Errorf("holdfast_%s is missing", line)
			}
		}
		scrape()
		if r.calls != 1 || strings.Contains(body, `upstream="a.1"`) {
			t.Errorf("two scrapes made %d calls, or a relay has a label", r.calls)
		}
		synctest.Wait()
		r.before = func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		for _, age := range []time.Duration{edgeCountsRefresh, edgeCountsExpiry} {
			time.Sleep(age)
			began := time.Now()
			if shown := strings.Contains(scrape(), "holdfast_edges"); shown != (age < edgeCountsExpiry) || time.Since(began) > edgeCountsWait {
				t.Errorf("after %v without a response, the counts are shown: %v, and a scrape takes %v", age, shown, time.Since(began))
			}
		}
		synctest.Sleep(edgeCountsTimeout) // until the last count has given up
		r.before, n.status.State = nil, "Follower"
		if strings.Contains(scrape(), "holdfast_edges") {
			t.Error("a follower reports the edges")
		}
	})
}

func TestAwait_NamesClonedEdges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &fakeRegistry{edges: []command.Edge{edgeAt("shop-1.a", "n1", 0), edgeAt("shop-1.b", "n1", 0), edgeAt("shop-2.a", "n1", 0)}}
		r.edges[1].Cloned, r.edges[2].Cloned = true, true
		s := newTestServer(t, newFakeNode(), r.use)
		wantHeaders(t, ask(t, s, "PUT", "/v1/kv/a?await=site:shop-1", "v"), "X-Holdfast-Cloned-Edges", "shop-1.b")
		wantHeaders(t, ask(t, s, "GET", "/v1/sites/shop-*/applied?index=4", nil), "X-Holdfast-Cloned-Edges", "shop-1.b,shop-2.a")
	})
}

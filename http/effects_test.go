package http

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	goclient "github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// nodeWithRules returns a node whose shop holds config/, and whose writes under paid/ wait for a journal.
func nodeWithRules() *fakeNode {
	n := newFakeNode()
	n.cluster = "this"
	for _, key := range []string{"app/a", "app/b", "app/c", "apple/a", "hq/pay", "config/a", "paid/a", "locks/a", "ttl"} {
		put(n, key, key)
	}
	hold(n, "locks/a", "holder")
	rec := n.records["ttl"]
	rec.TTL = time.Hour
	n.records["ttl"] = rec
	storeRule(n, command.SettingsOfEdges+"till", `{"ID":"a","Site":"shop"}`)
	storeRule(n, command.SettingsOfSitePolicies+"shop", `{"Site":"shop","Prefixes":["config/"]}`)
	storeRule(n, command.SettingRequiredJournals, `[{"Prefix":"paid/"}]`)
	return n
}

func storeRule(n *fakeNode, name, value string) {
	n.apply(&command.SettingsChange{Changes: []command.SettingChange{{Name: name, Value: []byte(value)}}})
}

func wantPlanOf(t *testing.T, w *httptest.ResponseRecorder, kinds string) (p command.Plan) {
	t.Helper()
	if err := json.Unmarshal(w.Body.Bytes(), &p); err != nil || p.Effects == nil || p.Kinds().String() != kinds {
		t.Errorf("got %d %s, want the effects %s", w.Code, w.Body, kinds)
	}
	return p
}

func TestKeyRoutes_ReportRefuseAndAcceptEffects(t *testing.T) {
	for _, c := range []struct{ request, body, kinds string }{
		{"PUT copy?", `{"From":"app/","To":"new/","Recurse":true}`, "none"},
		{"PUT copy?", `{"From":"config/a","To":"hq/a"}`, "none"},
		{"PUT copy?", `{"From":"app/a","To":"ttl","Overwrite":true}`, "lifetime"},
		{"PUT move?", `{"From":"hq/","To":"config/","Recurse":true}`, "expose"},
		{"PUT move?", `{"From":"config/a","To":"hq/a"}`, "withdraw"},
		{"PUT move?", `{"From":"paid/a","To":"config/b"}`, "expose,weaken-backup"},
		{"PUT bulk?", `{"Key":"app/a"}`, "none"},
		{"PUT bulk?", `[{"Key":"ttl"},{"Key":"locks/a"}]`, "break-lock,lifetime"},
		{"DELETE kv/app/?recurse", "", "none"},
		{"DELETE kv/app?recurse", "", "mass-delete"},
		{"DELETE kv/locks/a?", "", "break-lock"},
		{"PUT txn?", `[{"KV":{"Verb":"get","Key":"ttl"}}]`, "none"},
		{"PUT txn?", `[{"KV":{"Verb":"lock","Key":"ttl","Session":"00000000-0000-0000-0000-000000000001"}}]`, "none"},
		{"PUT txn?", `[{"KV":{"Verb":"set","Key":"ttl"}}]`, "lifetime"},
		{"PUT txn?", `[{"KV":{"Verb":"delete-tree","Key":""}}]`, "break-lock,mass-delete"},
	} {
		t.Run(c.request+c.kinds, func(t *testing.T) {
			method, path, _ := strings.Cut(c.request, " ")
			n := nodeWithRules()
			writes := 0
			n.propose = func(_ context.Context, c command.Command) (command.Result, error) {
				if c.Kind() != command.KindDryRun {
					writes++
				}
				return command.Result{OK: true, Txn: &command.TxnResult{}}, nil
			}
			s := newTestServer(t, n)
			wantPlanOf(t, ask(t, s, method, planPath+path, c.body), c.kinds)
			if writes > 0 {
				t.Fatal("the dry run has written")
			}
			try := func(query string, refused bool) {
				t.Helper()
				writes = 0
				if w := ask(t, s, method, "/v1/"+path+query, c.body); (refused && (w.Code != 409 || writes > 0)) || (!refused && w.Code != 200) {
					t.Errorf("%q: %d %s after %d writes", query, w.Code, w.Body, writes)
				}
			}
			try("", c.kinds != "none" && method != "DELETE" && path != "txn?")
			try("&allow="+c.kinds, false)
			storeRule(n, "safeguards", `{"Enforced":false}`) // as the last release has stored it
			try("", c.kinds != "none" && method != "DELETE" && path != "txn?")
			try("&allow=none", c.kinds != "none")
		})
	}
}

func TestSitePolicy_ReportsACopyOfALostPolicy(t *testing.T) {
	const base = command.SettingsOfSitePolicies + "shop-*"
	for setting, kinds := range map[string]string{base: "expose", command.SettingBackup: "none"} {
		n := newFakeNode()
		storeRule(n, base, `{"Site":"shop-*","Prefixes":["config/"]}`)
		storeRule(n, command.SettingLostSecurity, fmt.Sprintf(`{"Records":[{"Setting":%q}]}`, setting))
		wantPlanOf(t, ask(t, newTestServer(t, n), "PUT", planPath+"site-policies/shop-1", `{"ReadOnly":true}`), kinds)
	}
}

func TestPlanKeys_ComparesTheSourceWithTheState(t *testing.T) {
	n := nodeWithRules()
	put(n, "app/gone", "")
	n.apply(&command.Delete{Key: "app/gone"})
	s := newTestServer(t, n)
	const same, deleteA = `"Cluster":"this","Prefix":"app/","Revision":1`, `"app/a","Delete":true`
	for _, c := range []struct {
		key, source string
		pruned      int
		kinds       string
	}{
		{`"app/a"`, same, 0, "none"},
		{`"app/new"`, same, 0, "none"},
		{`"app/b"`, same, 0, "overwrite"},
		{`"app/gone"`, same, 0, "overwrite"},
		{`"app/a","TTL":1`, same, 0, "lifetime"},
		{deleteA, same, 1, "none"},
		{deleteA, same, 2, "mass-delete"},
		{deleteA, same + `,"Partial":true`, 1, "mass-delete"},
		{deleteA, `"Prefix":"hq/"`, 1, "none"},
		{`"app/a"`, `"Prefix":"hq/"`, 0, "none"},
		{`"app/a"`, `"Cluster":"other"`, 0, "mismatch"},
		{`"app/new"`, `"Cluster":"other"`, 0, "none"},
		{`"app/new"`, `"ACLMode":"deny"`, 0, "expose"},
		{`"app/a"`, `"Root":"tenant/"`, 0, "expose,mismatch"},
		{`"app/a"`, `"Root":"app/"`, 0, "none"},
	} {
		body := fmt.Sprintf(`{"Prefix":"app/","Keys":[{"Key":%s}],"Pruned":%d,"Source":{%s}}`, c.key, c.pruned, c.source)
		t.Run(body, func(t *testing.T) { wantPlanOf(t, ask(t, s, "POST", "/v1/plan/keys", body), c.kinds) })
	}
}

func TestPlanKeys_TellsOnlyWhatTheTokenMayKnow(t *testing.T) {
	s, _, edge := guardedEdge(t, "open/")
	s.n.cluster = "this"
	put(s.n, "secret/a", "v")
	hold(s.n, "secret/a", "holder")
	denied, _ := s.token(`key_prefix "" { policy = "write" } key_prefix "secret/" { policy = "deny" }`)
	writer, _ := s.token(`key_prefix "" { policy = "write" }`)
	var rooted struct{ SecretID string }
	s.json(&rooted, s.root, "PUT", "/v1/acl/token", `{"Root":"secret/","Policies":[{"Name":"global-management"}]}`)
	plan := func(at *Server, token, body, kinds string) command.Plan {
		t.Helper()
		return wantPlanOf(t, ask(t, at, "POST", "/v1/plan/keys", body, "X-Consul-Token", token), kinds)
	}
	const locked = `{"Keys":[{"Key":"secret/a"}]}`
	const copied = `{"Prefix":"open/","Keys":[{"Key":"open/a"}],"Source":{"Cluster":"this","Prefix":"secret/"}}`
	plan(s.Server, writer, locked, "break-lock")
	plan(s.Server, denied, locked, "none")
	plan(s.Server, denied, copied, "none")
	if p := plan(s.Server, rooted.SecretID, `{"Keys":[{"Key":"a"}]}`, "break-lock"); strings.Contains(fmt.Sprint(p), "secret") {
		t.Errorf("%v names the root", p)
	}
	for token, named := range map[string]bool{writer: false, s.root: true} {
		if p := plan(s.Server, token, copied, "expose"); strings.Contains(fmt.Sprint(p), `policy "`) != named {
			t.Errorf("%v should name the policy: %v", p, named)
		}
	}
	if plan(edge, writer, locked, "none").Unchecked != "" || plan(edge, writer, copied, "none").Unchecked == "" {
		t.Error("an edge must report exactly the renaming as unchecked")
	}
	wantCode(t, "a denied delete", ask(t, s, "DELETE", "/v1/plan/kv/secret/a", nil, "X-Consul-Token", denied), 403, "")
}

func TestDryRun_FailsIfTheHandlerSkipsItsReview(t *testing.T) {
	for _, handle := range []HandlerFunc{func(x *Exchange) error { return x.s.putKey(x) }, func(x *Exchange) error { return x.ReplyValue(struct{}{}) }} {
		n := newFakeNode()
		s := newTestServer(t, n)
		rt := dryRunOf(route{method: "PUT", path: "/v1/careless/*key", handle: handle, rule: RuleData})
		s.engine.PUT(rt.path, handler(s.responder(rt)))
		if w := ask(t, s, "PUT", "/v1/plan/careless/a", "v"); w.Code != 500 || len(n.proposed) > 0 {
			t.Errorf("%d %s, proposed %v", w.Code, w.Body, n.proposed)
		}
	}
}

func TestDryRun_OfTheGoClientWritesNothing(t *testing.T) {
	n := nodeWithRules()
	server := httptest.NewServer(newTestServer(t, n))
	defer server.Close()
	c, err := goclient.New(goclient.Config{Addresses: []string{server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for kinds, change := range map[string]func(context.Context) error{
		"none":        func(ctx context.Context) error { _, _, err := c.Put(ctx, "a", nil); return err },
		"mass-delete": func(ctx context.Context) error { _, err := c.DeleteTree(ctx, "app"); return err },
		"expose": func(ctx context.Context) error {
			_, _, err := c.Move(ctx, "hq/pay", "config/pay", goclient.CopyOptions{})
			return err
		},
		"break-lock": func(ctx context.Context) error {
			_, _, err := c.Txn(ctx, []goclient.TxnOp{{Verb: goclient.VerbDelete, Key: "locks/a"}})
			return err
		},
		"lifetime": func(ctx context.Context) error {
			_, err := c.Import(ctx, func(yield func(goclient.Pair, error) bool) { yield(goclient.Pair{Key: "ttl"}, nil) }, goclient.ImportOptions{})
			return err
		},
	} {
		p, err := goclient.DryRun(t.Context(), change)
		wrote := slices.ContainsFunc(n.proposed, func(c command.Command) bool { return c.Kind() != command.KindDryRun })
		if err != nil || p.Kinds().String() != kinds || (p.Unchecked != "") != (kinds == "none") || wrote {
			t.Errorf("%s: %v, %v, proposed %v", kinds, p, err, n.proposed)
		}
	}
	const sites, keys = 1000, 100_000
	storeRule(n, command.SettingsOfSitePolicies+"s-*", `{"Site":"s-*","Prefixes":["sites/{site}/"]}`)
	for i := range sites {
		storeRule(n, fmt.Sprint(command.SettingsOfEdges, i), fmt.Sprintf(`{"ID":"a","Site":"s-%d"}`, i))
	}
	large := command.BulkChange{Prefix: "sites/", Source: &command.BulkSource{Cluster: "this", Prefix: "hq/"}}
	for i := range keys {
		large.Keys = append(large.Keys, command.BulkKey{Key: fmt.Sprintf("sites/s-%d/%d", i%sites, i)})
	}
	if p, err := c.PlanKeys(t.Context(), large); err != nil || len(p.Effects) != 1 || p.Effects[0].Count != keys {
		t.Errorf("a change in several requests: %v, %v", p, err)
	}
}

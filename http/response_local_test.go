package http

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestForbidden_IsLocalIfAnotherSiteMayAccept(t *testing.T) {
	member, e, edge := guardedEdge(t, "")
	var elsewhere tokenReply
	member.json(&elsewhere, member.root, "PUT", "/v1/acl/token", `{"Policies": [{"Name": "global-management"}], "Sites": ["east"]}`)
	reader, _ := member.token(readAll)
	e.propose = func(context.Context, command.Command) (command.Result, error) {
		return command.Result{}, command.ErrForbidden.With("the session belongs to another site")
	}
	const unknown = "00000000-0000-4000-8000-00000000abcd"
	for name, c := range map[string]struct {
		server      *Server
		path, token string
		local       bool
	}{
		"another site's session":       {edge, "/v1/session/destroy/foreign", member.root, true},
		"another site's token":         {member.Server, "/v1/kv/a", elsewhere.SecretID, true},
		"an unknown token at an edge":  {edge, "/v1/kv/a", unknown, true},
		"an unknown token at a member": {member.Server, "/v1/kv/a", unknown, false},
		"a missing rule at an edge":    {edge, "/v1/kv/a", reader, false},
		"a missing rule at a member":   {member.Server, "/v1/kv/a", reader, false},
	} {
		w := ask(t, c.server, "PUT", c.path, nil, "X-Consul-Token", c.token, "Accept", "application/json")
		if w.Code != 403 || strings.Contains(w.Body.String(), `"local":true`) != c.local {
			t.Errorf("%s: %d %s", name, w.Code, w.Body)
		}
	}
}

func TestRootSite_KeepsAClientFromAnotherSitesKeys(t *testing.T) {
	home := newGuarded(t)
	secret, shop := home.shopToken(), home.at("shop-1")
	put := func(s *guarded, key, token, site string) *httptest.ResponseRecorder {
		return ask(t, s, "PUT", "/v1/kv/"+key, "v", "X-Consul-Token", token, headerRootSite, site, "Accept", "application/json")
	}
	wantHeaders(t, put(shop, "a", secret, "*"), headerRootSite, "shop-1")
	want(t, put(shop, "a", secret, "shop-1"), 200, "true")
	wantCode(t, "another site", put(home, "a", secret, "shop-1"), 403, `"local":true`)
	wantHeaders(t, put(home, "a", home.root, "shop-1"), headerRootSite, "")

	// A client that does not know its site is served only if its token is valid at no other.
	wantCode(t, "an unknown site", put(shop, "a", secret, "?"), 403, "--root-site")
	wantCode(t, "an unknown site", put(shop, "a", secret, "?"), 403, "first address")
	want(t, put(shop, "a", home.root, "?"), 200, "true")
	for sites, status := range map[string]int{`"shop-1"`: 200, `"shop-*"`: 403, `"shop-1", "shop-2"`: 403} {
		var token tokenReply
		home.json(&token, home.root, "PUT", "/v1/acl/token", `{"Root": "shops/{site}/", "Policies": [{"Name": "global-management"}], "Sites": [`+sites+`]}`)
		if w := put(home.at("shop-1"), "a", token.SecretID, "?"); w.Code != status {
			t.Errorf("a token for %s: %d %s", sites, w.Code, w.Body)
		}
	}

	rules, _ := home.token(shopRules)
	wantCode(t, "rules with {site}", put(home, "shops/shop-1/a", rules, ""), 403, `"local":true`)
}

func TestRootSite_MustBeNamedByAClientWithoutTheHeader(t *testing.T) {
	home := newGuarded(t)
	secret, shop := home.shopToken(), home.at("shop-1")
	put := func(s *guarded, token string, headers ...string) *httptest.ResponseRecorder {
		return ask(t, s, "PUT", "/v1/kv/a", "v", append(headers, "X-Consul-Token", token, "Accept", "application/json")...)
	}
	wantCode(t, "no site", put(shop, secret), 403, "append @shop-1")
	wantCode(t, "another site", put(shop, secret+"@shop-2"), 403, `"local":true`)
	wantCode(t, "two sites", put(shop, secret+"@shop-2", headerRootSite, "shop-1"), 403, `"local":true`)
	wantCode(t, "an empty site", put(shop, secret+"@"), 403, "append @shop-1")
	wantCode(t, "a load balancer", put(shop, secret, headerRootSite, "*", "X-Forwarded-For", "10.0.0.1"), 403, "append @shop-1")
	if len(shop.n.proposed) > 0 {
		t.Fatalf("wrote %v", shop.n.proposed)
	}
	want(t, put(shop, secret+"@shop-1"), 200, "true")
	want(t, put(shop, secret+"@shop-1", headerRootSite, "?"), 200, "true")
	want(t, ask(t, shop, "GET", "/v1/kv/a?raw&token="+secret+"@shop-1", nil), 200, "v")
	want(t, put(home, home.root+"@home"), 200, "true")
	wantCode(t, "any token with another site", put(home, home.root+"@shop-1"), 403, `"local":true`)

	var own tokenReply
	home.json(&own, home.root, "PUT", "/v1/acl/token", `{"Root": "shops/{site}/", "Policies": [{"Name": "global-management"}], "Sites": ["shop-1"]}`)
	want(t, put(home.at("shop-1"), own.SecretID), 200, "true")
}

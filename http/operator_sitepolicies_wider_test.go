package http

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestSitePolicy_ChangeWithLabelsMustNotWidenASite(t *testing.T) {
	const config, more = `{"Prefixes": ["config/"]}`, `{"Prefixes": ["config/", "more/"]}`
	s := newGuarded(t)
	s.n.propose = func(_ context.Context, c command.Command) (command.Result, error) { return s.n.apply(c), nil }
	want200 := func(method, path, body string) {
		t.Helper()
		if w := ask(t, s, method, path, body, "X-Consul-Token", s.root); w.Code != 200 {
			t.Fatalf("%s %s: %d %s", method, path, w.Code, w.Body)
		}
	}
	want200("PUT", "/v1/site-labels/shop-1", `{"Set": {"region": "north", "ring": "canary"}}`)
	for _, c := range []struct{ method, name, body, gain string }{
		{"PUT", "shop-*", config, ""},
		{"PUT", "shop-*", more, ""},
		{"PUT", "region=south", `{"Unrestricted": true}`, ""},
		{"PUT", "region=north", `{"ReadOnly": true, "Replace": true}`, "all other keys"},
		{"PUT", "region=north", `{"Prefixes": ["config/"], "ReadOnly": true}`, ""},
		{"PUT", "region=north", `{"ReadOnly": false}`, ""},
		{"PUT", "region=north+ring=canary", more, ""},
		{"DELETE", "region=north+ring=canary", "", ""},
		{"PUT", "shop-1", more, ""},
		{"PUT", "shop-1", `{"Prefixes": ["config/a/"]}`, ""},
		{"DELETE", "shop-1", "", "adds config/"},
		{"DELETE", "shop-*?allow=expose", "", ""},
		{"DELETE", "region=north", "", "all other keys"},
	} {
		path := "/v1/site-policies/" + c.name
		if c.gain != "" {
			if w := ask(t, s, c.method, path, c.body, "X-Consul-Token", s.root); w.Code != 409 || !strings.Contains(w.Body.String(), c.gain) {
				t.Fatalf("%+v: %d %s", c, w.Code, w.Body)
			}
			path += "?force"
		}
		want200(c.method, path, c.body)
	}
}

func TestSitePolicy_IsCheckedAgainAfterAConcurrentChange(t *testing.T) {
	s := newGuarded(t)
	put := func(path, body string) *httptest.ResponseRecorder {
		return ask(t, s, "PUT", path, body, "X-Consul-Token", s.root)
	}
	var meanwhile func()
	s.n.propose = func(_ context.Context, c command.Command) (command.Result, error) {
		if f := meanwhile; f != nil {
			meanwhile = nil
			f()
		}
		return s.n.apply(c), nil
	}
	wantCode(t, "the pattern", put("/v1/site-policies/shop-*", `{"Prefixes": ["config/"]}`), 200, "true")

	// Each of these changes is harmless without the other.
	label := func() *httptest.ResponseRecorder { return put("/v1/site-labels/shop-1", `{"Set": {"ring": "canary"}}`) }
	meanwhile = func() { put("/v1/site-policies/ring=canary", `{"Unrestricted": true}`) }
	wantCode(t, "the label", label(), 409, "all other keys")
	meanwhile = func() { put("/v1/site-labels/shop-2", `{"Set": {"ring": "beta"}}`) }
	wantCode(t, "the policy", put("/v1/site-policies/ring=beta", `{"ReadOnly": true, "Replace": true}`), 409, "all other keys")
	wantCode(t, "an outdated preview", put("/v1/site-policies/ring=beta?force&cas=1", `{"Unrestricted": true}`), 409, "modified")
}

func TestSitePolicy_ReportsKeysOfLongerNamesAndFutureSites(t *testing.T) {
	const open = `{"Prefixes": ["shops/{site}"]}`
	s := newGuarded(t)
	s.n.propose = func(_ context.Context, c command.Command) (command.Result, error) { return s.n.apply(c), nil }
	for _, site := range []string{"shop-1", "shop-10"} {
		wantCode(t, site, ask(t, s, "PUT", "/v1/site-labels/"+site, `{"Set": {"a": "b"}}`, "X-Consul-Token", s.root), 200, "")
	}
	for _, c := range []struct {
		method, name, body string
		status             int
		want               string
	}{
		{"PUT", "shop-*", open, 409, "shop-1 the keys of shop-10"},
		{"PUT", "shop-*?force", open, 200, "true"},
		{"PUT", "shop-*", `{"ReadOnly": true}`, 200, "true"}, // the prefix is not new
		{"PUT", "bar-*?dry_run", open, 200, "longer names"},
		{"PUT", "bar-*", open, 409, "longer names"},
		{"PUT", "bar-*?allow=expose", open, 200, "true"},
		{"DELETE", "bar-*?dry_run", "", 200, "future site bar-* would hold more keys"},
		{"DELETE", "bar-*?allow=expose", "", 200, "true"},
		{"PUT", "*", `{"NoKeys": true}`, 200, "true"},
		{"PUT", "bar-*", open, 409, "longer names"},
		{"PUT", "bar-*", `{"Prefixes": ["shops/{site}/"]}`, 200, "true"},
		{"PUT", "bar-1", `{"Prefixes": [], "ReadOnly": true}`, 409, "all other keys"},
	} {
		wantCode(t, c.method+" "+c.name, ask(t, s, c.method, "/v1/site-policies/"+c.name, c.body, "X-Consul-Token", s.root), c.status, c.want)
	}
}

package http

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

const shopRules = `key_prefix "shops/{site}/" { policy = "write" } key_prefix "shops/{site}/secret/" { policy = "deny" }`

// at returns another node of the same cluster, at the given site.
func (s *guarded) at(site string) *guarded {
	n := newFakeNode()
	n.settings, n.status.Site = s.n.settings, site
	return &guarded{Server: newTestServer(s.t, n, func(c *Config) { c.ACL = &ACL{Default: acl.Deny} }), t: s.t, n: n, root: s.root}
}

// shopToken returns the secret of a token that may do everything under the root shops/{site}/.
func (s *guarded) shopToken() string {
	var token struct{ SecretID string }
	s.json(&token, s.root, "PUT", "/v1/acl/token", `{"Root": "shops/{site}/", "Policies": [{"Name": "global-management"}]}`)
	return token.SecretID
}

func TestSitePlaceholder_StandsForTheSiteThatReceivedTheRequest(t *testing.T) {
	leader := newGuarded(t)
	secret, _ := leader.token(shopRules)
	for _, c := range []struct {
		site, key string
		allowed   bool
	}{
		{"shop-1", "shops/shop-1/a", true}, {"shop-2", "shops/shop-1/a", false}, {"shop-2", "shops/shop-2/a", true},
		{"shop-1", "shops/shop-10/a", false}, {"shop-1", "shops/shop-1/secret/a", false},
		{"shop-1", "shops/{site}/a", false}, {"shop-1", "shops/home/a", false},
	} {
		if w := ask(t, leader.at(c.site), "PUT", "/v1/kv/"+c.key, "v", "X-Consul-Token", secret); (w.Code == 200) != c.allowed {
			t.Errorf("%s at %s: %d %s", c.key, c.site, w.Code, w.Body)
		}
		// The leader has one cached identity of the token for all sites.
		_, err := leader.Authorize(t.Context(), &provenance.Forwarded{Command: &command.Put{Key: c.key}, Site: c.site, Proof: &provenance.Proof{Secret: secret}})
		if (err == nil) != c.allowed {
			t.Errorf("%s forwarded from %s: %v", c.key, c.site, err)
		}
	}
	want(t, ask(t, leader, "PUT", "/v1/kv/shops/home/a", "v", "X-Consul-Token", secret), 200, "true")
}

func TestSitePlaceholder_GivesEachSiteItsOwnRootAndIdempotencyKeys(t *testing.T) {
	leader := newGuarded(t)
	secret := leader.shopToken()
	write := func(site string) *command.Once {
		shop := leader.at(site)
		ask(t, shop, "PUT", "/v1/kv/closed", "yes", "X-Consul-Token", secret+"@"+site, "Idempotency-Key", "monday")
		return shop.n.proposed[0].(*command.Once)
	}
	authorize := func(c command.Command, site string) error {
		_, err := leader.Authorize(t.Context(), &provenance.Forwarded{Command: c, Site: site, Proof: &provenance.Proof{Secret: secret}})
		return err
	}
	first, retry, other := write("shop-1"), write("shop-1"), write("shop-2")
	if key := first.Command.(*command.Put).Key; key != "shops/shop-1/closed" || first.Key != retry.Key || first.Key == other.Key {
		t.Errorf("wrote %s with the idempotency keys %s, %s and %s", key, first.Key, retry.Key, other.Key)
	}
	if err := authorize(first, "shop-1"); err != nil {
		t.Error(err)
	}
	if err := authorize(first.Command, "shop-2"); !errors.Is(err, command.ErrForbidden) {
		t.Errorf("a write under another site's root: %v", err)
	}
	first.Key, _, _ = strings.Cut(first.Key, "@")
	if err := authorize(first, "shop-1"); !errors.Is(err, command.ErrForbidden) {
		t.Errorf("an idempotency key without the site: %v", err)
	}
	if long := write(strings.Repeat("s", 63)); len(long.Key) > command.MaxOnceKey {
		t.Errorf("the idempotency key has %d bytes", len(long.Key))
	}
}

func TestSitePlaceholder_StaysLiteralInRecordsOfEarlierVersions(t *testing.T) {
	s := newGuarded(t)
	policy := &acl.Policy{ID: NewUUID(), Name: "old", Rules: shopRules}
	s.n.apply(acl.PutPolicy(nil, policy))
	s.n.apply(acl.PutToken(nil, &acl.Token{Secret: acl.Hash("plain"), Accessor: NewUUID(), Policies: []string{policy.ID}}))
	s.n.apply(acl.PutToken(nil, &acl.Token{Secret: acl.Hash("rooted"), Accessor: NewUUID(), Policies: []string{policy.ID}, Root: "shops/{site}/"}))
	want(t, ask(t, s, "PUT", "/v1/kv/a", "v", "X-Consul-Token", "rooted"), 200, "true")
	want(t, ask(t, s, "GET", "/v1/kv/shops/{site}/a?raw", nil, "X-Consul-Token", "plain"), 200, "v")
	if w := ask(t, s, "PUT", "/v1/kv/shops/home/a", "v", "X-Consul-Token", "plain"); w.Code != 403 {
		t.Errorf("the upgrade has granted access: %d", w.Code)
	}
	var read, saved policyReply
	s.json(&read, s.root, "GET", "/v1/acl/policy/name/old", "")
	s.json(&saved, s.root, "PUT", "/v1/acl/policy/"+policy.ID, string(bytesutil.MustJSON(read)))
	if len(read.Warnings) != 1 || len(saved.Warnings) != 1 || !strings.Contains(saved.Warnings[0], "now stands for") {
		t.Errorf("the warnings are %q, and then %q", read.Warnings, saved.Warnings)
	}
	want(t, ask(t, s, "PUT", "/v1/kv/shops/home/a", "v", "X-Consul-Token", "plain"), 200, "true")
}

func TestSitePlaceholder_IsRejectedIfMisspelled(t *testing.T) {
	s := newGuarded(t)
	put := func(prefix string) string {
		rules := `key_prefix "` + prefix + `" { policy = "read" }`
		body, _ := json.Marshal(map[string]string{"Name": NewUUID(), "Rules": rules})
		return ask(t, s, "PUT", "/v1/acl/policy", string(body), "X-Consul-Token", s.root).Body.String()
	}
	root := func(prefix string) string {
		return ask(t, s, "PUT", "/v1/acl/token", `{"Root": "`+prefix+`"}`, "X-Consul-Token", s.root).Body.String()
	}
	check := func(got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want %q", got, want)
		}
	}
	for _, typo := range []string{"a/{Site}/", "a/${site}/", "a/{{site}}/", "a/{ site }/", "a/{site_name}/"} {
		check(put(typo), "is not a placeholder")
		check(root(typo), "is not a placeholder")
	}
	check(put("a/{region}/{site}/"), "a placeholder other than")
	check(put("a/{site}"), "end it with a slash")
	check(put("a/{site}-"), "end it with a slash")
	check(put(`a/\u007bsite}/`), "without escape sequences")
	check(put("a/{tenant}/"), `"Warnings":["{tenant}`)
}

func TestSitePlaceholder_IsRejectedInTheTokenOfAJob(t *testing.T) {
	s := newGuarded(t)
	_, accessor := s.token(shopRules)
	if err := IdentifyJob(t.Context(), s.Server, command.Author{Accessor: command.ParseUUID(accessor)}); !errors.Is(err, command.ErrForbidden) {
		t.Errorf("got %v", err)
	}
}

func TestBindingRule_RejectsMisplacedSitePlaceholders(t *testing.T) {
	s := newLoginServer(t)
	for rule, want := range map[bindingReply]string{
		binds("policy", "team-a", `value.ns == "{site}"`):  "matched literally",
		binds("policy", "team-a", `value.ns != "{Site}"`):  "matched literally",
		binds("policy", "team-a", `value.ns == "${site}"`): "matched literally",
		binds("root", "shops/${site}/", ""):                "write {site}",
		binds("root", "shops/{{site}}/", ""):               "write {site}",
		binds("root", "shops/{site}-${value.ns}/", ""):     "a slash must separate",
	} {
		if w := s.putRule(rule); w.Code != 400 || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%+v: %d %s", rule, w.Code, w.Body)
		}
	}
	if w := s.putRule(binds("root", "shops/{site}/${value.ns}/", `any list.groups as g { g == "site" }`)); w.Code != 200 {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestSitePlaceholder_GivesEachSiteItsOwnSessions(t *testing.T) {
	leader := newGuarded(t)
	byRules, _ := leader.token(shopRules + ` session_prefix "" { policy = "write" }`)
	for _, secret := range []string{leader.shopToken(), byRules} {
		create := func(site string) string {
			w := ask(t, leader.at(site), "PUT", "/v1/session/create", "{}", "X-Consul-Token", secret+"@"+site, "Idempotency-Key", "till")
			if w.Code != 200 {
				t.Fatalf("%d %s", w.Code, w.Body)
			}
			return w.Body.String()
		}
		if first, retry, other := create("shop-1"), create("shop-1"), create("shop-2"); first != retry || first == other {
			t.Errorf("got the sessions %s and %s at one site, and %s at another", first, retry, other)
		}
	}
}

func TestSitePlaceholder_KeepsTheIdempotencyKeysOfATokenForOneSite(t *testing.T) {
	leader := newGuarded(t)
	var token tokenReply
	leader.json(&token, leader.root, "PUT", "/v1/acl/token", `{"Root": "shops/{site}/", "Policies": [{"Name": "global-management"}], "Sites": ["shop-1"]}`)
	shop := leader.at("shop-1")
	ask(t, shop, "PUT", "/v1/kv/closed", "yes", "X-Consul-Token", token.SecretID, "Idempotency-Key", "monday")
	// An older edge of the site derives the same key, and the leader accepts it.
	once := shop.n.proposed[0].(*command.Once)
	if _, err := leader.Authorize(t.Context(), &provenance.Forwarded{Command: once, Site: "shop-1", Proof: &provenance.Proof{Secret: token.SecretID}}); err != nil || strings.Contains(once.Key, "@") {
		t.Errorf("the key %s: %v", once.Key, err)
	}
}

func TestSitePlaceholder_RecognizesARetryAtAnotherSiteIfTheKeysAreTheSame(t *testing.T) {
	leader := newGuarded(t)
	secret, _ := leader.token(shopRules + ` key_prefix "orders/" { policy = "write" }`)
	stored := func(site string) string {
		shop := leader.at(site)
		ask(t, shop, "PUT", "/v1/kv/orders/17", "paid", "X-Consul-Token", secret, "Idempotency-Key", "order-17")
		return shop.n.proposed[0].(*command.Once).Key
	}
	if first, retry := stored("shop-1"), stored("shop-2"); first != retry {
		t.Errorf("the write has the idempotency key %s, and its retry %s", first, retry)
	}
}

func TestSitePlaceholder_KeepsAClientAtItsSiteIfOnlyPoliciesUseIt(t *testing.T) {
	leader := newGuarded(t)
	secret, _ := leader.token(shopRules)
	for _, c := range []struct {
		site, expected string
		status         int
		learned        string
	}{
		{"shop-1", "*", 403, "shop-1"}, // the denial keeps the client from trying its next address
		{"shop-2", "shop-1", 403, ""},
		{"shop-2", "shop-2", 200, "shop-2"},
		{"shop-2", "?", 200, ""}, // its first address may be at another site, so it learns none
		{"shop-1", "?", 403, ""},
		{"shop-2", "", 200, ""},
	} {
		w := ask(t, leader.at(c.site), "PUT", "/v1/kv/shops/shop-2/a", "v", "X-Consul-Token", secret, headerRootSite, c.expected)
		if got := w.Header().Get(headerRootSite); w.Code != c.status || got != c.learned {
			t.Errorf("%+v: got %d with the site %q", c, w.Code, got)
		}
	}
	shop := leader.at("shop-2")
	for _, expected := range []string{"", "*", "?"} {
		list := func(secret string) int {
			return ask(t, shop, "GET", "/v1/kv/?keys", nil, "X-Consul-Token", secret, headerRootSite, expected, "X-Forwarded-For", "10.0.0.1").Code
		}
		if unnamed, named := list(secret), list(secret+"@shop-2"); unnamed != 403 || named == 403 {
			t.Errorf("%q through a proxy: got %d, and %d with the site in the secret", expected, unnamed, named)
		}
	}
}

func TestSitePlaceholder_RefusesOnlyListsThatDifferIfTheClientsSiteIsUnknown(t *testing.T) {
	leader := newGuarded(t)
	secret, _ := leader.token(shopRules + ` key_prefix "config/" { policy = "read" } key "config/secret" { policy = "deny" }`)
	for path, refused := range map[string]bool{
		"kv/config/a": false, "kv/config/?recurse": false, "kv/shops/shop-2/a": false, "kv/shops/shop-2/?keys": false,
		"kv/?recurse": true, "kv/shops/?keys": true, "kv/shops/shop-2?count": true, "kv/shops/shop-1/?keys": true,
		"changes/shops/": true, "bulk/shops/?partial": true, "search/?q=a": true, "locks/": true, "session/list": true,
	} {
		w := ask(t, leader.at("shop-2"), "GET", "/v1/"+path, nil, "X-Consul-Token", secret, headerRootSite, "?")
		if (w.Code == 403) != refused || w.Header().Get(headerRootSite) != "" {
			t.Errorf("%s: %d %s %v", path, w.Code, w.Body, w.Header())
		}
	}
}

func TestSitePlaceholder_ServesAnotherSitesClientIfTheResultIsTheSame(t *testing.T) {
	leader := newGuarded(t)
	secret, _ := leader.token(shopRules + ` key_prefix "config/" { policy = "read" } key_prefix "config/{site}/secret/" { policy = "deny" }
		key_prefix "stock/" { policy = "read" } key_prefix "stock/{site}/" { policy = "write" } session_prefix "{site}-" { policy = "write" }`)
	for path, refused := range map[string]bool{
		"kv/config/a": false, "kv/config/app/?recurse": false, "kv/stock/?keys": false, "kv/stock/shop-1/a": false,
		"kv/shops/shop-1/a": true, "kv/shops/shop-2/a": true, "kv/shops/shop-1/?keys": true, "kv/shops/shop-2/?keys": true,
		"kv/config/shop-1/secret/a": true, "kv/config/shop-1/?recurse": true, "changes/shops/": true, "session/node/shop-1-a": true,
	} {
		w := ask(t, leader.at("shop-2"), "GET", "/v1/"+path, nil, "X-Consul-Token", secret, headerRootSite, "shop-1")
		if (w.Code == 403) != refused || w.Header().Get(headerRootSite) != "" {
			t.Errorf("%s: %d %s %v", path, w.Code, w.Body, w.Header())
		}
	}
}

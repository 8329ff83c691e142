package http

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/login/logintest"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// loginServer is a leader with the auth method k8s, and the policy team-a.
type loginServer struct {
	*guarded
	issuer *logintest.Issuer
}

func newLoginServer(t *testing.T, rules ...bindingReply) *loginServer {
	s := &loginServer{newGuarded(t), logintest.New("https://issuer.test")}
	s.json(new(any), s.root, "PUT", "/v1/acl/policy", `{"Name": "team-a", "Rules": "key_prefix \"\" { policy = \"write\" }"}`)
	s.json(new(any), s.root, "PUT", "/v1/acl/auth-method", fmt.Sprintf(`{"Name": "k8s", "Type": "jwt", "TokenRateLimit": 500, "TokenNameFormat": "${auth_method_name}-${value.ns}", "Config": {
		"JWTValidationPubKeys": [%q], "JWTSupportedAlgs": ["ES256"], "BoundAudiences": ["holdfast"],
		"ClaimMappings": {"/kubernetes.io/namespace": "ns", "app": "app"}, "ListClaimMappings": {"groups": "groups"}}}`, s.issuer.PublicKey()))
	for _, rule := range rules {
		if w := s.putRule(rule); w.Code != 200 {
			t.Fatalf("%v: %s", rule, w.Body)
		}
	}
	return s
}

func binds(kind, name, selector string) bindingReply {
	return bindingReply{AuthMethod: "k8s", BindType: kind, BindName: name, Selector: selector}
}

func (s *loginServer) putRule(rule bindingReply) *httptest.ResponseRecorder {
	body, _ := json.Marshal(rule)
	return ask(s.t, s, "PUT", "/v1/acl/binding-rule", string(body), "X-Consul-Token", s.root)
}

func (s *loginServer) loginAs(namespace string) (token tokenReply, w *httptest.ResponseRecorder) {
	jwt := s.issuer.JWT(namespace, map[string]any{"groups": []string{"dev"}, "app": "web"})
	w = ask(s.t, s, "POST", loginPath, fmt.Sprintf(`{"AuthMethod": "k8s", "BearerToken": %q}`, jwt), "X-Consul-Token", "expired")
	_ = json.Unmarshal(w.Body.Bytes(), &token)
	return token, w
}

// stored returns the number of settings with the given prefix.
func (s *loginServer) stored(prefix string) (n int) {
	_ = s.ReadTokens(s.t.Context(), false, func(v command.View) error {
		n = 0
		return v.Settings(prefix, "", func(command.Setting) bool { n++; return true })
	})
	return n
}

func TestLogin_TokensLeaveNothingBehind(t *testing.T) {
	for name, remove := range map[string]func(s *loginServer, secret string){
		"logout": func(s *loginServer, secret string) { s.json(new(any), secret, "POST", logoutPath, "") },
		"expiry": func(s *loginServer, _ string) { _ = s.security().SweepLogins(t.Context(), time.Now().Add(time.Hour)) },
		"method": func(s *loginServer, _ string) { s.json(new(any), s.root, "DELETE", "/v1/acl/auth-method/k8s", "") },
	} {
		s := newLoginServer(t, binds("policy", "team-a", ""))
		before := s.stored("acl/") - s.stored(command.SettingsOfLogins)
		token, _ := s.loginAs("a")
		if err := s.security().SweepLogins(t.Context(), time.Now()); err != nil {
			t.Fatal(err)
		}
		s.json(new(any), token.SecretID, "PUT", "/v1/kv/a", "v")
		remove(s, token.SecretID)
		if w := ask(t, s, "GET", "/v1/kv/a", nil, "X-Consul-Token", token.SecretID); w.Code != 403 {
			t.Errorf("%s: the token gets %d", name, w.Code)
		}
		logins := s.stored(command.SettingsOfLogins)
		if s.stored("acl/")-logins != before || s.stored(command.SettingsOfLogins+"token/") > 0 || (name == "method" && logins > 0) {
			t.Errorf("%s: settings are left", name)
		}
	}
}

// interruptedStore calls a function before its first write.
type interruptedStore struct {
	Store
	before func()
}

func (s *interruptedStore) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	if before := s.before; before != nil {
		s.before = nil
		before()
	}
	return s.Store.Propose(ctx, c)
}

func TestLogin_WithholdsTheTokenIfTheMethodHasChanged(t *testing.T) {
	s := newLoginServer(t, binds("policy", "team-a", ""))
	s.unguarded = &interruptedStore{s.unguarded, func() { s.putRule(binds("root", "a/", "")) }}
	_, err := s.security().ServeLogin(t.Context(), provenance.Login{AuthMethod: "k8s", BearerToken: s.issuer.JWT("a", nil)})
	if tokens := s.stored("acl/token/"); !errors.Is(err, command.ErrBusy) || tokens != 1 {
		t.Errorf("got %v, and %d tokens with the bootstrap token", err, tokens)
	}
}

func TestLogin_SharesTheRateLimitOfAWorkload(t *testing.T) {
	s := newLoginServer(t, binds("policy", "team-a", ""))
	group := func(namespace string) string {
		token, _ := s.loginAs(namespace)
		who, err := s.tokens.Resolve(t.Context(), token.SecretID, nil)
		if err != nil || who.RateLimit != 500 {
			t.Fatal(who, err)
		}
		return who.RateGroup
	}
	if first := group("a"); first != group("a") || first == group("b") {
		t.Error("the groups do not follow the subjects")
	}
}

func TestLogin_IsAuditedWithoutCredentials(t *testing.T) {
	s := newLoginServer(t, binds("policy", "team-a", ""))
	var log strings.Builder
	s.cfg.Audit = &log
	token, _ := s.loginAs("a")
	s.json(new(any), token.SecretID, "POST", logoutPath, "")
	if got := log.String(); strings.Count(got, token.AccessorID) != 2 || strings.Contains(got, token.SecretID) || strings.Contains(got, "eyJ") {
		t.Errorf("the audit log is %s", got)
	}
	if w := ask(t, s, "POST", logoutPath, nil, "X-Consul-Token", s.root); w.Code != 403 {
		t.Errorf("a logout of the management token gets %d", w.Code)
	}
}

func TestDeleteAuthMethod_DeletesMoreTokensThanOneChangeHolds(t *testing.T) {
	long.Skip(t)
	s := newLoginServer(t)
	all := &command.SettingsChange{}
	for range 1100 {
		all.Changes = append(all.Changes, acl.PutToken(nil, &acl.Token{Secret: acl.Hash(NewUUID()), Accessor: NewUUID(), AuthMethod: "k8s"}).Changes...)
	}
	if _, err := s.unguarded.Propose(t.Context(), all); err != nil {
		t.Fatal(err)
	}
	s.json(new(any), s.root, "DELETE", "/v1/acl/auth-method/k8s", "")
	if tokens, logins := s.stored("acl/token/"), s.stored(command.SettingsOfLogins); tokens != 1 || logins != 0 {
		t.Errorf("%d tokens and %d settings of logins are left", tokens, logins)
	}
}

func TestLogin_AuditsWhyItWasDenied(t *testing.T) {
	s := newLoginServer(t)
	var log strings.Builder
	s.cfg.Audit = &log
	s.loginAs("a")
	if got := log.String(); !strings.Contains(got, "no binding rule") || !strings.Contains(got, `"auth_method":"k8s"`) || strings.Contains(got, "eyJ") {
		t.Errorf("the audit log is %s", got)
	}
	ask(t, s, "GET", "/v1/kv/denied", nil)
	if got := log.String(); strings.Count(got, "\n") != 2 || strings.Count(got, "failed_login") != 1 {
		t.Errorf("after another denied request, the audit log is %s", got)
	}
}

func TestLogin_IsRejectedAtAnotherRootSite(t *testing.T) {
	for root, perSite := range map[string]bool{"shops/{site}/": true, "shops/": false} {
		s := newLoginServer(t, binds("policy", "team-a", ""), binds("root", root, ""))
		site := s.n.status.Site
		body := fmt.Sprintf(`{"AuthMethod": "k8s", "BearerToken": %q}`, s.issuer.JWT("a", map[string]any{"app": "web"}))
		for _, expected := range []string{"", "*", site, "shop-1", unknownRootSite} {
			before := s.stored(command.SettingsOfTokens)
			w := ask(t, s, "POST", loginPath, body, headerRootSite, expected, "Accept", "application/json")
			switch {
			case perSite && expected != "*" && expected != site:
				wantCode(t, "the root site "+expected, w, 403, `"local":true`)
				if after := s.stored(command.SettingsOfTokens); after != before {
					t.Errorf("the root site %s: the login left %d settings behind", expected, after-before)
				}
			case w.Code != 200:
				t.Errorf("the root %s with the root site %q: %d %s", root, expected, w.Code, w.Body)
			case perSite:
				wantHeaders(t, w, headerRootSite, site)
			}
		}
	}
}

func TestLogin_TakesTheRootSiteFromTheMethodAndPutsItInTheSecret(t *testing.T) {
	s := newLoginServer(t, binds("policy", "team-a", ""), binds("root", "shops/{site}/", ""))
	logIn := func(method string) *httptest.ResponseRecorder {
		body := fmt.Sprintf(`{"AuthMethod": %q, "BearerToken": %q}`, method, s.issuer.JWT("a", map[string]any{"app": "web"}))
		return ask(t, s, "POST", loginPath, body, "Accept", "application/json")
	}
	wantCode(t, "no site", logIn("k8s"), 403, "append @home")
	wantCode(t, "another site", logIn("k8s@shop-1"), 403, `"local":true`)
	var token tokenReply
	if w := logIn("k8s@home"); json.Unmarshal(w.Body.Bytes(), &token) != nil || !strings.HasSuffix(token.SecretID, "@home") {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	s.json(new(tokenReply), token.SecretID, "GET", selfPath, "")
	wantCode(t, "a failover", ask(t, s.at("shop-1"), "GET", selfPath, nil, "X-Consul-Token", token.SecretID, "Accept", "application/json"), 403, "home")
	want(t, ask(t, s, "POST", logoutPath, nil, "X-Consul-Token", token.SecretID), 200, "true")
}

package http

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	nethttp "net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

func (v fakeView) Members() ([]command.Member, error) {
	return append([]command.Member{{ID: "n1-00", Name: "n1", Version: "0.1", Level: v.n.protocol}}, v.n.others...), nil
}

// guarded is a test server with ACLs turned on. root is the secret of its bootstrap token.
type guarded struct {
	*Server
	t    testing.TB
	n    *fakeNode
	root string
}

func newGuarded(t testing.TB) *guarded {
	n := newFakeNode()
	s := &guarded{Server: newTestServer(t, n, func(c *Config) { c.ACL = &ACL{Default: acl.Deny} }), t: t, n: n}
	var first struct{ SecretID string }
	s.json(&first, "", "PUT", "/v1/acl/bootstrap", "")
	s.root = first.SecretID
	return s
}

// json sends a request with a token, requires status 200, and decodes the response.
func (s *guarded) json(into any, token, method, path, body string) {
	s.t.Helper()
	w := ask(s.t, s, method, path, body, "X-Consul-Token", token)
	if w.Code != 200 {
		s.t.Fatalf("%s %s: %d %s", method, path, w.Code, w.Body)
	}
	if err := json.Unmarshal(w.Body.Bytes(), into); err != nil {
		s.t.Fatalf("%s %s: %v of %s", method, path, err, w.Body)
	}
}

// token creates a token with a new policy that has the given rules.
func (s *guarded) token(rules string) (secret, accessor string) {
	s.t.Helper()
	var policy struct{ ID string }
	text, err := json.Marshal(rules)
	if err != nil {
		s.t.Fatal(err)
	}
	s.json(&policy, s.root, "PUT", "/v1/acl/policy", fmt.Sprintf(`{"Name": "p%d", "Rules": %s}`, s.n.changed, text))
	var token struct{ SecretID, AccessorID string }
	s.json(&token, s.root, "PUT", "/v1/acl/token", `{"Policies": [{"ID": "`+policy.ID+`"}]}`)
	return token.SecretID, token.AccessorID
}

func TestACL_RejectsTokensBeforeBootstrap(t *testing.T) {
	s := newTestServer(t, newFakeNode(), func(c *Config) { c.ACL = &ACL{Default: acl.Deny} })
	want(t, ask(t, s, "GET", "/v1/acl/tokens", nil, "X-Consul-Token", "any"), 403, "ACL system must be bootstrapped before making any requests that require authorization: ACL not found")
}

func TestACLRoutes_ReportThatACLsAreDisabled(t *testing.T) {
	s := newTestServer(t, newFakeNode())
	for _, rt := range routes() {
		if !strings.Contains(rt.path, "/acl/") || changePath(rt.path) == ACLModePath {
			continue
		}
		want(t, ask(t, s, rt.method, strings.ReplaceAll(rt.path, "*id", "x"), nil), 401, "ACL support disabled")
	}
	want(t, ask(t, s, "PUT", "/v1/kv/a", "1", "X-Consul-Token", "any"), 200, "true")
}

func TestToken_ReadsAndWritesFollowItsRules(t *testing.T) {
	s := newGuarded(t)
	for _, key := range []string{"app/1", "app/secret/a", "app/secret/b", "app/secret/open", "app/z", "other/1"} {
		want(t, ask(t, s, "PUT", "/v1/kv/"+key, "v", "X-Consul-Token", s.root), 200, "true")
	}
	team, accessor := s.token(`key_prefix "app/" { policy = "write" } key_prefix "app/secret/" { policy = "deny" } key "app/secret/open" { policy = "read" }`)
	do := func(method, path, body string) (int, string) {
		w := ask(t, s, method, path, body, "Authorization", "Bearer "+team)
		return w.Code, w.Body.String()
	}
	for _, c := range []struct {
		method, path, body string
		status             int
		reply              string
	}{
		{"GET", "/v1/kv/?keys", "", 200, `["app/1","app/secret/open","app/z"]`},
		{"GET", "/v1/kv/?keys&separator=/", "", 200, `["app/"]`},
		{"GET", "/v1/kv/other?keys", "", 404, ""},
		{"GET", "/v1/kv/app?count", "", 200, `{"Keys":3,"Bytes":28}`},
		{"GET", "/v1/kv/app/1?raw", "", 200, "v"},
		{"GET", "/v1/kv/other/1", "", 403, "Permission denied: token with AccessorID '" + accessor + "' lacks permission 'key:read' on \"other/1\""},
		{"PUT", "/v1/kv/app/2", "v", 200, "true"},
		{"PUT", "/v1/kv/app/secret/open", "v", 403, "Permission denied: token with AccessorID '" + accessor + "' lacks permission 'key:write' on \"app/secret/open\""},
		{"DELETE", "/v1/kv/app/?recurse", "", 403, "Permission denied: token with AccessorID '" + accessor + "' lacks permission 'key:write' on \"app/\""},
		{"DELETE", "/v1/kv/app/z?recurse", "", 200, "true"},
		{"PUT", "/v1/txn", `[{"KV": {"Verb": "set", "Key": "app/3", "Value": ""}}, {"KV": {"Verb": "set", "Key": "other/1", "Value": ""}}]`, 403, "Permission denied: token with AccessorID '" + accessor + "' lacks permission 'key:write' on \"other/1\""},
		{"GET", "/v1/kv/app/3", "", 404, ""},
		{"GET", "/v1/acl/tokens", "", 403, "Permission denied: token with AccessorID '" + accessor + "' lacks permission 'acl:read'"},
	} {
		if status, reply := do(c.method, c.path, c.body); status != c.status || strings.Split(reply, " (")[0] != c.reply {
			t.Errorf("%s %s: %d %s, want %d %s", c.method, c.path, status, reply, c.status, c.reply)
		}
	}
	// A JSON error has the deciding rule in its hint.
	w := ask(t, s, "GET", "/v1/kv/app/secret/a", nil, "X-Consul-Token", team, "Accept", "application/json")
	if hint := `decided by key_prefix \"app/secret/\" { policy = \"deny\" }; this rule would allow it: key \"app/secret/a\" { policy = \"read\" }`; !strings.Contains(w.Body.String(), hint) {
		t.Errorf("the reason: %s", w.Body)
	}
	if status, reply := do("GET", "/v1/acl/token/self", ""); status != 200 || !strings.Contains(reply, team) {
		t.Errorf("the token itself: %d %s", status, reply)
	}
	want(t, ask(t, s, "GET", "/v1/kv/app/1?raw&token="+team, nil), 200, "v")
}

// Neither the audit log nor the node's log may contain a secret.
func TestAuditLog_RecordsDenialsAndOperatorActions(t *testing.T) {
	var audit, log bytes.Buffer
	n := newFakeNode()
	n.renew = func(string) (command.Session, error) {
		return command.Session{}, errors.New("a failure that is logged")
	}
	s := &guarded{t: t, n: n, Server: newTestServer(t, n, func(c *Config) {
		c.ACL, c.Audit, c.Log = &ACL{Default: acl.Deny}, &audit, hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Trace})
	})}
	var root tokenReply
	s.json(&root, "", "PUT", bootstrapPath, "")
	s.root = root.SecretID
	weak, accessor := s.token("")
	ask(t, s, "GET", "/v1/kv/a?token="+weak, nil)
	ask(t, s, "GET", "/v1/kv/a?token=no-such-secret", nil)
	ask(t, s, "GET", "/v1/kv/a", nil, "X-Consul-Token", s.root) // an allowed read is not audited
	ask(t, s, "PUT", "/v1/session/renew/x", nil, "X-Consul-Token", s.root)
	ask(t, s, "POST", "/v1/operator/raft/transfer-leader", nil, "X-Consul-Token", s.root)
	var got []string
	for line := range strings.Lines(audit.String()) {
		var e auditEntry
		if err := json.Unmarshal([]byte(line), &e); err != nil || e.Time.IsZero() || e.Node != "n1" || e.Client != "192.0.2.1" {
			t.Errorf("%s: %v", line, err)
		}
		got = append(got, fmt.Sprint(e.Accessor, " ", e.Method, " ", e.Path, " ", e.Status))
	}
	want := []string{
		" PUT /v1/acl/bootstrap 200", root.AccessorID + " PUT /v1/acl/policy 200", root.AccessorID + " PUT /v1/acl/token 200",
		accessor + " GET /v1/kv/a 403", " GET /v1/kv/a 403", root.AccessorID + " POST /v1/operator/raft/transfer-leader 200",
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q\nwant %q", got, want)
	}
	for _, secret := range []string{s.root, weak, "no-such-secret"} {
		if strings.Contains(audit.String()+log.String(), secret) {
			t.Errorf("a secret is in a log:\n%s\n%s", &audit, &log)
		}
	}
	if !strings.Contains(log.String(), "that is logged") {
		t.Error("this test looks for secrets in an empty log")
	}
}

func TestToken_EnforcesSiteAndAddressBindings(t *testing.T) {
	s := newGuarded(t)
	asked := func(token tokenReply, from string) string {
		r := httptest.NewRequest("GET", "/v1/kv/?keys", nil)
		r.RemoteAddr = from
		r.Header.Set("X-Consul-Token", token.SecretID)
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		return w.Body.String()
	}
	for body, rejection := range map[string]string{
		`"Sites": ["home", "east"], "Addresses": ["10.1.0.0/16", "127.0.0.1"]`: "",
		`"Sites": ["east"]`:            "is not valid at site home",
		`"Addresses": ["10.2.0.0/16"]`: "is not valid from 10.1.2.3",
	} {
		var token tokenReply
		s.json(&token, s.root, "PUT", "/v1/acl/token", `{"Policies": [{"Name": "global-management"}], `+body+`}`)
		for range 2 { // the second request uses the cached token
			if got := asked(token, "10.1.2.3:1"); (rejection == "" && got != "[]") || !strings.Contains(got, rejection) {
				t.Errorf("%s: %s", body, got)
			}
		}
	}
	want(t, ask(t, s, "PUT", "/v1/acl/token", `{"Addresses": ["somewhere"]}`, "X-Consul-Token", s.root), 400, `Invalid Addresses: "somewhere" is not an IP address or a CIDR range such as 10.0.0.0/8`)
}

func TestPutToken_RejectsSitesThatNoNodeCanHave(t *testing.T) {
	s := newGuarded(t)
	for _, site := range []string{"", "region=", "east,west", "east ", "-east", strings.Repeat("s", 64)} {
		w := ask(t, s, "PUT", "/v1/acl/token", `{"Sites": ["home", "`+site+`"]}`, "X-Consul-Token", s.root)
		if w.Code != 400 || !strings.Contains(w.Body.String(), "Invalid Sites") {
			t.Errorf("%q: %d %s", site, w.Code, w.Body)
		}
	}
}

func TestToken_StopsWorkingWhenDeletedOrExpired(t *testing.T) {
	s := newGuarded(t)
	team, accessor := s.token(`key_prefix "" { policy = "read" }`)
	want(t, ask(t, s, "PUT", "/v1/kv/a", "v", "X-Consul-Token", s.root), 200, "true")
	first := ask(t, s, "GET", "/v1/kv/a?raw", nil, "X-Consul-Token", team)
	want(t, first, 200, "v")
	waiting := make(chan string)
	go func() {
		w := ask(t, s, "GET", "/v1/kv/a?wait=1m&index="+first.Header().Get("X-Consul-Index"), nil, "X-Consul-Token", team)
		waiting <- fmt.Sprint(w.Code, w.Body)
	}()
	until(t, "the query waits", func() bool {
		s.n.mu.Lock()
		defer s.n.mu.Unlock()
		return len(s.n.watching) == 2 // one watch for the key, one for the token
	})
	want(t, ask(t, s, "DELETE", "/v1/acl/token/"+accessor, nil, "X-Consul-Token", s.root), 200, "true")
	want(t, ask(t, s, "GET", "/v1/kv/a", nil, "X-Consul-Token", team), 403, "ACL not found")
	select {
	case got := <-waiting:
		if got != "403 ACL not found" {
			t.Errorf("a query that waited: %s", got)
		}
	case <-time.After(10 * time.Second):
		t.Error("a query goes on waiting with a token that is no more")
	}
	var short struct{ SecretID string }
	s.json(&short, s.root, "PUT", "/v1/acl/token", `{"ExpirationTTL": "50ms", "Policies": [{"Name": "global-management"}]}`)
	until(t, "the token ends", func() bool {
		return ask(t, s, "GET", "/v1/kv/a", nil, "X-Consul-Token", short.SecretID).Code == nethttp.StatusForbidden
	})
	before := len(s.n.settings)
	s.token("") // creating a token also removes expired tokens
	if after := len(s.n.settings); after != before+1 {
		t.Errorf("%d records, %d before: a policy with its name and a token with its accessor came, a token with accessor and end went", after, before)
	}
}

func TestACLRoutes_ManageTokensPoliciesAndRoles(t *testing.T) {
	s := newGuarded(t)
	want(t, ask(t, s, "PUT", "/v1/acl/bootstrap", nil), 403, "Permission denied: ACL bootstrap no longer allowed (reset index: 1)")
	var policy policyReply
	s.json(&policy, s.root, "PUT", "/v1/acl/policy", `{"Name": "one", "Rules": "key \"a\" { policy = \"read\" } service \"x\" { policy = \"read\" }"}`)
	if len(policy.Warnings) != 1 || policy.CreateIndex == 0 {
		t.Errorf("%+v", policy)
	}
	for body, reply := range map[string]string{
		`{"Name": "one"}`:                      `Invalid Policy: A Policy with Name "one" already exists`,
		`{"Name": "a b"}`:                      `Invalid Policy: invalid Name "a b". Only alphanumeric characters, '-' and '_' are allowed, up to 256 of them`,
		`{"Name": "two", "Rules": "keys = 1"}`: "Invalid Policy: line 1: unknown resource type keys",
	} {
		want(t, ask(t, s, "PUT", "/v1/acl/policy", body, "X-Consul-Token", s.root), 400, reply)
	}
	var renamed, read policyReply
	s.json(&renamed, s.root, "PUT", "/v1/acl/policy/"+policy.ID, `{"Name": "uno"}`)
	s.json(&read, s.root, "GET", "/v1/acl/policy/name/uno", "")
	if read.ID != policy.ID || read.CreateIndex != policy.CreateIndex || read.ModifyIndex != renamed.ModifyIndex || read.Rules != "" {
		t.Errorf("%+v, %+v", renamed, read)
	}
	want(t, ask(t, s, "GET", "/v1/acl/policy/name/one", nil, "X-Consul-Token", s.root), 404, "Requested policy does not exist: ACL not found")

	var role, readRole roleReply
	s.json(&role, s.root, "PUT", "/v1/acl/role", `{"Name": "r", "Policies": [{"Name": "uno"}], "ServiceIdentities": [{"ServiceName": "web"}]}`)
	s.json(&readRole, s.root, "GET", "/v1/acl/role/"+role.ID, "")
	if fmt.Sprint(role) != fmt.Sprint(readRole) || len(role.Policies) != 1 {
		t.Errorf("%+v, %+v", role, readRole)
	}
	want(t, ask(t, s, "GET", "/v1/acl/role/name/none", nil, "X-Consul-Token", s.root), 404, "Requested role does not exist: ACL not found")

	var token, clone, same tokenReply
	s.json(&token, s.root, "PUT", "/v1/acl/token", `{"Description": "d", "Roles": [{"Name": "r"}]}`)
	s.json(&clone, s.root, "PUT", "/v1/acl/token/"+token.AccessorID+"/clone", `{"Description": "like d"}`)
	if clone.AccessorID == token.AccessorID || clone.SecretID == token.SecretID || fmt.Sprint(clone.Roles) != fmt.Sprint(token.Roles) || clone.Description != "like d" {
		t.Errorf("%+v of %+v", clone, token)
	}
	s.json(&same, s.root, "PUT", "/v1/acl/token/"+token.AccessorID, `{"Description": "e", "SecretID": "<hidden>"}`)
	if same.AccessorID != token.AccessorID || same.SecretID != hidden || same.Roles != nil || same.CreateIndex != token.CreateIndex {
		t.Errorf("%+v of %+v", same, token)
	}
	var all []tokenReply
	s.json(&all, s.root, "GET", "/v1/acl/tokens", "")
	if len(all) != 4 || all[0].AccessorID != acl.Anonymous {
		t.Errorf("%+v", all)
	}
	s.json(&all, s.root, "GET", "/v1/acl/tokens?role="+role.ID, "")
	if len(all) != 1 || all[0].AccessorID != clone.AccessorID {
		t.Errorf("%+v", all)
	}
	// No stored setting contains a secret.
	for _, kept := range s.n.settings {
		for _, secret := range []string{s.root, token.SecretID, clone.SecretID} {
			if strings.Contains(kept.Name+string(kept.Value), secret) {
				t.Errorf("%s has a secret", kept.Name)
			}
		}
	}
}

// guardedInstant is an instant node that also stores tokens.
type guardedInstant struct{ *instant }

func (n guardedInstant) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	if c.Kind() == command.KindSettings {
		return n.fakeNode.Propose(ctx, c)
	}
	return n.instant.Propose(ctx, c)
}

func (n guardedInstant) Read(_ context.Context, _ command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	return n.info, fn(instantView{fakeView{n: n.fakeNode}, n.instant})
}

// BenchmarkTokens measures a request with and without authorization. BenchmarkLoopback measures the
// total cost of a request.
func BenchmarkTokens(b *testing.B) {
	for _, method := range []string{"GET", "PUT"} {
		for _, rules := range []int{0, 1, 1000} {
			b.Run(fmt.Sprintf("%s/%d-rules", method, rules), func(b *testing.B) {
				n := guardedInstant{newInstant()}
				s := newTestServer(b, n, func(c *Config) {
					if rules > 0 {
						c.ACL = &ACL{Default: acl.Deny}
					}
				})
				req := httptest.NewRequest(method, "/v1/kv/app/config/key", nil)
				if rules > 0 {
					ask := func(path, token, body string, into any) {
						w := ask(b, s, "PUT", path, body, "X-Consul-Token", token)
						if err := json.Unmarshal(w.Body.Bytes(), into); err != nil {
							b.Fatalf("%s: %s", path, w.Body)
						}
					}
					var root, token tokenReply
					ask("/v1/acl/bootstrap", "", "", &root)
					text := `key_prefix "app/" { policy = "write" }`
					for i := range rules - 1 {
						text += fmt.Sprintf(" key_prefix \"team-%d/\" { policy = \"write\" }", i)
					}
					body, _ := json.Marshal(map[string]string{"Name": "p", "Rules": text})
					ask("/v1/acl/policy", root.SecretID, string(body), &policyReply{})
					ask("/v1/acl/token", root.SecretID, `{"Policies": [{"Name": "p"}]}`, &token)
					req.Header.Set("X-Consul-Token", token.SecretID)
				}
				w := &sink{header: nethttp.Header{}}
				b.ReportAllocs()
				for b.Loop() {
					w.reset()
					s.ServeHTTP(w, req)
				}
				w.check(b, 200)
			})
		}
	}
}

// The index header must not reveal whether hidden keys exist, and a denied bulk record is named in
// the error.
func TestToken_LearnsNothingAboutHiddenKeys(t *testing.T) {
	s := newGuarded(t)
	want(t, ask(t, s, "PUT", "/v1/kv/other/1", "v", "X-Consul-Token", s.root), 200, "true")
	team, _ := s.token(`key_prefix "app/" { policy = "write" }`)
	lastWrite := ask(t, s, "PUT", "/v1/kv/third", "v", "X-Consul-Token", s.root).Header().Get("X-Consul-Index")
	for _, folder := range []string{"other/", "none/"} {
		w := ask(t, s, "GET", "/v1/kv/"+folder+"?keys", nil, "X-Consul-Token", team)
		want(t, w, 404, "")
		wantHeaders(t, w, "X-Consul-Index", lastWrite)
	}
	w := ask(t, s, "PUT", "/v1/bulk/", `{"key":"app/1"}{"key":"other/1"}{"key":"app/2"}`, "X-Consul-Token", team)
	if !strings.Contains(w.Body.String(), `Record 2 (\"other/1\"): Permission denied`) {
		t.Errorf("an import: %s", w.Body)
	}
	if raw := ask(t, s, "GET", "/v1/kv/other/1?raw", nil, "X-Consul-Token", s.root).Body.String(); raw != "v" {
		t.Errorf("the import wrote %q", raw)
	}
}

func TestTokenClone_NeedsNoBody(t *testing.T) {
	s := newGuarded(t)
	_, accessor := s.token("")
	s.json(new(tokenReply), s.root, "PUT", "/v1/acl/token/"+accessor+"/clone", "")
}

// A token's accessor ID must differ from its secret, because history shows accessor IDs to all
// readers. It must not be all zeros either, because the leader treats that value as a missing ID.
func TestPutToken_RejectsAccessorEqualToSecretOrZero(t *testing.T) {
	s := newGuarded(t)
	id := NewUUID()
	for _, body := range []string{`{"AccessorID": "` + id + `", "SecretID": "` + id + `"}`, `{"AccessorID": "00000000-0000-0000-0000-000000000000"}`} {
		if w := ask(t, s, "PUT", "/v1/acl/token", body, "X-Consul-Token", s.root); w.Code != 400 {
			t.Errorf("%s: %d", body, w.Code)
		}
	}
}

func (fakeView) Remembers(string) (bool, error) { return false, nil }

func TestACLNames_WorkUpToTheirLimit(t *testing.T) {
	s := newGuarded(t)
	s.n.propose = func(_ context.Context, c command.Command) (command.Result, error) {
		if err := command.Validate(c); err != nil {
			return command.Result{}, err
		}
		return s.n.apply(c), nil
	}
	for _, kind := range []string{"policy", "role"} {
		for _, length := range []int{112, 113, 115, 255, 256} {
			name := strings.Repeat("n", length)
			var created, found struct{ ID string }
			s.json(&created, s.root, "PUT", "/v1/acl/"+kind, `{"Name": "`+name+`"}`)
			s.json(&found, s.root, "GET", "/v1/acl/"+kind+"/name/"+name, "")
			if found != created {
				t.Errorf("the %s with a name of %d characters is %q, want %q", kind, length, found.ID, created.ID)
			}
			s.json(new(any), s.root, "DELETE", "/v1/acl/"+kind+"/"+created.ID, "")
			s.json(new(any), s.root, "PUT", "/v1/acl/"+kind, `{"Name": "`+name+`"}`)
		}
	}
}

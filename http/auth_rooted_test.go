package http

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// rootedToken creates a token with the given root prefix and full access under it, and returns its
// secret.
func (s *guarded) rootedToken(root string) string {
	s.t.Helper()
	var policy struct{ ID string }
	s.json(&policy, s.root, "PUT", "/v1/acl/policy", `{"Name": "`+strings.Trim(root, "/")+`", "Rules": "key_prefix \"`+root+`\" { policy = \"write\" } session_prefix \"\" { policy = \"write\" }"}`)
	var token struct{ SecretID, Root string }
	s.json(&token, s.root, "PUT", "/v1/acl/token", `{"Root": "`+root+`", "Policies": [{"ID": "`+policy.ID+`"}]}`)
	if token.Root != root {
		s.t.Fatalf("a token made for %s sees %q", root, token.Root)
	}
	return token.SecretID
}

// All keys in the requests and responses of a token with a root are relative to that root.
func TestRootedToken_SeesPrefixAsWholeStore(t *testing.T) {
	s := newGuarded(t)
	team := s.rootedToken("team-a/")
	as := func(secret, method, path, body string) string {
		t.Helper()
		w := ask(t, s, method, path, body, "X-Consul-Token", secret)
		if w.Code >= 300 {
			return w.Result().Status
		}
		return w.Body.String()
	}
	as(s.root, "PUT", "/v1/kv/other", "x")
	as(s.root, "PUT", "/v1/kv/team-b/a", "x")
	for _, path := range []string{"/v1/kv/app/a", "/v1/kv/app/b", "/v1/kv/top"} {
		if got := as(team, "PUT", path, "mine"); got != "true" {
			t.Fatalf("PUT %s: %s", path, got)
		}
	}
	if got := as(team, "PUT", "/v1/bulk/", `[{"key": "bulk/a", "value": "eA=="}]`); !strings.Contains(got, `"Done":1`) {
		t.Errorf("an import: %s", got)
	}
	keys := func(secret, path string) (list []string) {
		t.Helper()
		if err := json.Unmarshal([]byte(as(secret, "GET", path, "")), &list); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		return list
	}
	want := []string{"app/a", "app/b", "bulk/a", "top"}
	if got := keys(team, "/v1/kv/?keys"); !slices.Equal(got, want) {
		t.Errorf("the whole store has %q, not %q", got, want)
	}
	if got := keys(team, "/v1/kv/?keys&separator=/"); !slices.Equal(got, []string{"app/", "bulk/", "top"}) {
		t.Errorf("its folders are %q", got)
	}
	if got := keys(s.root, "/v1/kv/team-a/?keys"); len(got) != len(want) || got[0] != "team-a/app/a" {
		t.Errorf("others see %q", got)
	}
	// No read route reveals the root or a key outside of it.
	for _, path := range []string{
		"/v1/kv/app/a", "/v1/kv/?recurse", "/v1/kv/?recurse&rev=" + "9", "/v1/bulk/", "/v1/history/app/a", "/v1/changes/?from=1", "/v1/changes/app/?from=1",
	} {
		got := as(team, "GET", path, "")
		if !strings.Contains(got, `app/a"`) || strings.Contains(got, "team-") || strings.Contains(got, `"other"`) {
			t.Errorf("%s: %s", path, got)
		}
	}
	if got := as(team, "DELETE", "/v1/kv/?recurse", ""); got != "true" {
		t.Errorf("to delete all: %s", got)
	}
	if got := keys(s.root, "/v1/kv/?keys"); !slices.Equal(got, []string{"other", "team-b/a"}) {
		t.Errorf("of the rest there is %q", got)
	}
}

// Tokens with different roots are isolated, even if they use the same names or have policies that
// allow more.
func TestRootedToken_IsIsolatedFromOtherRoots(t *testing.T) {
	s := newGuarded(t)
	a, b := s.rootedToken("team-a/"), s.rootedToken("team-b/")
	once := func(secret, value string) string {
		return ask(t, s, "PUT", "/v1/kv/deploy", value, "X-Consul-Token", secret, "Idempotency-Key", "deploy-17").Body.String()
	}
	if once(a, "a") != "true" || once(b, "b") != "true" {
		t.Error("a write that is to happen once is refused")
	}
	var keys []string
	for _, c := range s.n.proposed {
		if o, ok := c.(*command.Once); ok {
			keys = append(keys, o.Key)
		}
	}
	if len(keys) != 2 || keys[0] == keys[1] {
		t.Errorf("the writes of two teams have the idempotency keys %q", keys)
	}

	var session struct{ ID string }
	s.json(&session, a, "PUT", "/v1/session/create", `{"Behavior": "delete"}`)
	list := func(secret string) int {
		var all []struct{ ID string }
		s.json(&all, secret, "GET", "/v1/session/list", "")
		return len(all)
	}
	if x, y, all := list(a), list(b), list(s.root); x != 1 || y != 0 || all != 1 {
		t.Errorf("one team sees %d sessions, the other %d, the operator %d", x, y, all)
	}
	before := len(s.n.proposed)
	if w := ask(t, s, "PUT", "/v1/session/destroy/"+session.ID, nil, "X-Consul-Token", b); w.Code != 404 || len(s.n.proposed) > before {
		t.Errorf("another team's session is ended: %d %s", w.Code, w.Body)
	}

	var token struct{ SecretID, AccessorID string }
	s.json(&token, s.root, "PUT", "/v1/acl/token", `{"Root": "team-a/", "Policies": [{"ID": "`+acl.ManagementPolicy+`"}]}`)
	for _, path := range []string{"PUT /v1/acl/token", "GET /v1/acl/tokens", "GET /v1/snapshot", "PUT /v1/replica/pause", "DELETE /v1/operator/raft/peer?id=n2"} {
		method, target, _ := strings.Cut(path, " ")
		if w := ask(t, s, method, target, "{}", "X-Consul-Token", token.SecretID); w.Code != 403 {
			t.Errorf("%s by a token that sees a folder only: %d %s", path, w.Code, w.Body)
		}
	}
	can := func(secret, query, segment string) (answer []struct{ Allow bool }) {
		s.json(&answer, secret, "POST", "/v1/internal/acl/authorize"+query, `[{"Resource": "key", "Access": "write", "Segment": "`+segment+`"}]`)
		return answer
	}
	if can(s.root, "?accessor="+token.AccessorID, "team-b/x")[0].Allow || !can(s.root, "?accessor="+token.AccessorID, "team-a/x")[0].Allow || !can(token.SecretID, "", "x")[0].Allow {
		t.Error("what a token may do is told without its root")
	}
}

// Some tools create a key that equals the prefix, as a folder marker.
func TestRootedToken_OmitsKeyEqualToRoot(t *testing.T) {
	s := newGuarded(t)
	team := s.rootedToken("team-a/")
	for _, path := range []string{"/v1/kv/team-a/", "/v1/kv/team-a/x"} {
		want(t, ask(t, s, "PUT", path, "1", "X-Consul-Token", s.root), 200, "true")
	}
	for path, n := range map[string]int{"/v1/kv/?recurse": 1, "/v1/bulk/": 1, "/v1/changes/?from=1": 1, "/v1/kv/?recurse&limit=1": 1} {
		var all []json.RawMessage
		s.json(&all, team, "GET", path, "")
		if len(all) != n {
			t.Errorf("%s: %s", path, all)
		}
	}
	var size struct{ Keys int }
	s.json(&size, team, "GET", "/v1/kv/?count", "")
	if size.Keys != 1 {
		t.Errorf("there are %d keys", size.Keys)
	}
}

func TestPutToken_ValidatesRootAndKeepsBindings(t *testing.T) {
	s := newGuarded(t)
	for _, root := range []string{"team", "/", "/team/", strings.Repeat("r", command.MaxKey) + "/"} {
		if w := ask(t, s, "PUT", "/v1/acl/token", `{"Root": "`+root+`"}`, "X-Consul-Token", s.root); w.Code != 400 || !strings.Contains(w.Body.String(), "Invalid Root") {
			t.Errorf("%.20q: %d %s", root, w.Code, w.Body)
		}
	}
	var token struct {
		AccessorID, Root    string
		Sites, Certificates []string
	}
	s.json(&token, s.root, "PUT", "/v1/acl/token", `{"Root": "a/", "Sites": ["home"], "Certificates": ["web"]}`)
	path := "/v1/acl/token/" + token.AccessorID
	if w := ask(t, s, "PUT", path, `{"Root": "b/"}`, "X-Consul-Token", s.root); w.Code != 400 {
		t.Errorf("another root: %d %s", w.Code, w.Body)
	}
	// Consul's clients do not know the binding fields, so an update that omits them must keep them.
	s.json(&token, s.root, "PUT", path, `{"Description": "changed"}`)
	if token.Root != "a/" || !slices.Equal(token.Sites, []string{"home"}) || !slices.Equal(token.Certificates, []string{"web"}) {
		t.Errorf("after a change by a client of Consul it is %+v", token)
	}
	token.Sites = nil
	s.json(&token, s.root, "PUT", path, `{"Sites": []}`)
	if len(token.Sites) > 0 {
		t.Errorf("it is still bound to %q", token.Sites)
	}
	if w := ask(t, s, "PUT", "/v1/acl/token", `{"Certificates": ["web"]}`, "X-Consul-Token", s.root); w.Code != 400 || !strings.Contains(w.Body.String(), token.AccessorID) {
		t.Errorf("a certificate for two tokens: %d %s", w.Code, w.Body)
	}
}

func TestReportUses_RecordsLastUseOfToken(t *testing.T) {
	s := newGuarded(t)
	secret, accessor := s.token(`key_prefix "" { policy = "read" }`)
	var token struct{ LastUsed, LastAddress string }
	read := func() string {
		token.LastUsed, token.LastAddress = "", ""
		s.json(&token, s.root, "GET", "/v1/acl/token/"+accessor, "")
		return token.LastUsed + " " + token.LastAddress
	}
	if got := read(); got != " " {
		t.Errorf("before its first use it was used %s", got)
	}
	ask(t, s, "GET", "/v1/kv/a", nil, "X-Consul-Token", secret)
	if err := s.security().ReportUses(t.Context()); err != nil {
		t.Fatal(err)
	}
	first := read()
	if token.LastAddress != "192.0.2.1" || token.LastUsed == "" {
		t.Errorf("it was used %s", first)
	}
	proposed := len(s.n.proposed)
	ask(t, s, "GET", "/v1/kv/a", nil, "X-Consul-Token", secret)
	if err := s.security().ReportUses(t.Context()); err != nil || len(s.n.proposed) != proposed {
		t.Errorf("the cluster is told of each use: %v", err)
	}
}

func TestRootedToken_RejectsKeyThatIsTooLongWithRoot(t *testing.T) {
	s := newGuarded(t)
	w := ask(t, s, "PUT", "/v1/kv/"+strings.Repeat("k", command.MaxKey), "v", "X-Consul-Token", s.rootedToken("team/"))
	want(t, w, 400, "Invalid key: it is too long once the token's root prefix team/ is added")
}

func TestRootedToken_CountsSameBytesAtPastRevision(t *testing.T) {
	s := newGuarded(t)
	team := s.rootedToken("team-a/")
	want(t, ask(t, s, "PUT", "/v1/kv/x", "1", "X-Consul-Token", team), 200, "true")
	then := ask(t, s, "GET", "/v1/kv/?count", "", "X-Consul-Token", team)
	want(t, ask(t, s, "PUT", "/v1/kv/y", "2", "X-Consul-Token", team), 200, "true")
	want(t, ask(t, s, "GET", "/v1/kv/?count&rev="+then.Header().Get("X-Consul-Index"), "", "X-Consul-Token", team), 200, then.Body.String())
}

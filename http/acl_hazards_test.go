package http

import (
	"fmt"
	"testing"

	"github.com/holdfast-db/holdfast/internal/acl"
)

func TestACLChange_RejectsLikelyMistakes(t *testing.T) {
	s := newLoginServer(t)
	var root, policy bindingReply
	s.json(&root, s.root, "PUT", "/v1/acl/binding-rule?allow=none", `{"AuthMethod": "k8s", "BindType": "root", "BindName": "${value.ns}/"}`)
	s.json(&policy, s.root, "PUT", "/v1/acl/binding-rule?allow=none", `{"AuthMethod": "k8s", "BindType": "policy", "BindName": "team-a", "Selector": "value.ns == a"}`)
	_, id := s.token(`key_prefix "" { policy = "write" }`)
	const management = `{"Policies": [{"Name": "global-management"}]}`
	for _, test := range []struct {
		method, path, body string
		status             int
		text               string
	}{
		{"PUT", "binding-rule/" + policy.ID + "?allow=none", `{"BindType": "policy", "BindName": "team-a"}`, 409, "every login"},
		{"DELETE", "binding-rule/" + root.ID + "?allow=none", "", 409, "root prefix"},
		{"DELETE", "binding-rule/" + root.ID, "", 200, ""},
		{"PUT", "binding-rule?allow=none", `{"AuthMethod": "k8s", "BindType": "policy", "BindName": "global-management"}`, 409, "every login"},
		{"PUT", "policy", `{"Name": "till", "Rules": "key_prefix \"{site}/\" { policy = \"read\" }"}`, 200, ""},
		{"PUT", "binding-rule?allow=none", `{"AuthMethod": "k8s", "BindType": "policy", "BindName": "till"}`, 409, "--token-scope site"},
		{"PUT", "binding-rule?allow=none", `{"AuthMethod": "k8s", "BindType": "root", "BindName": "{site}/"}`, 409, "--token-scope site"},
		{"PUT", "token/" + id + "/clone", `{"ExpirationTTL": "1h"}`, 400, "only its Description"},
		{"PUT", "token/" + id + "/clone", `{"Root": "a/"}`, 400, "only its Description"},
		{"PUT", "token/" + id + "/clone", `{"Description": "copy", "Policies": []}`, 200, ""},
		{"PUT", "token/" + id, `null`, 400, "null"},
		{"PUT", "token", `{"Sites": ["east"], "sites": []}`, 400, "twice"},
		{"PUT", "token/" + acl.Anonymous + "?allow=none", management, 409, "anonymous"},
		{"PUT", "token/" + acl.Anonymous, management, 200, ""},
		{"PUT", "token/" + acl.Anonymous + "?allow=none", management, 200, ""},
	} {
		wantCode(t, test.path+test.body, ask(t, s, test.method, "/v1/acl/"+test.path, test.body, "X-Consul-Token", s.root), test.status, test.text)
	}
}

func TestAdmission_RejectsAnEmptyNode(t *testing.T) {
	s := newGuarded(t)
	for _, path := range []string{lockoutsPath, readmissionsPath} {
		for _, node := range []string{`""`, "null"} {
			wantCode(t, path, ask(t, s, "PUT", path, `{"Site": "east", "Node": `+node+`}`, "X-Consul-Token", s.root), 400, "whole site")
		}
	}
}

func TestACLChange_ChecksFutureLogins(t *testing.T) {
	s := newLoginServer(t)
	policy := func(name, prefix, access string) string {
		return fmt.Sprintf(`{"Name": %q, "Rules": %q}`, name, fmt.Sprintf("key_prefix %q { policy = %q }", prefix, access))
	}
	create := func(path, body string) string {
		var reply struct{ ID string }
		s.json(&reply, s.root, "PUT", "/v1/acl/"+path, body)
		return path + "/" + reply.ID
	}
	bind := func(name string) string {
		return create("binding-rule", fmt.Sprintf(`{"AuthMethod": "k8s", "BindType": "policy", "BindName": %q}`, name))
	}
	grant, limit, team := create("policy", policy("grant", "x/", "read")), create("policy", policy("limit", "x/secret/", "deny")), create("policy", policy("ns-y", "y/", "read"))
	bind("grant")
	bind("ns-${value.ns}")
	for _, test := range []struct{ method, path, body string }{
		{"DELETE", bind("limit"), ""},
		{"DELETE", limit, ""},
		{"PUT", grant, policy("grant", "z/", "read")},
		{"PUT", team, policy("ns-y", "z/", "read")},
	} {
		wantCode(t, test.path, ask(t, s, test.method, "/v1/acl/"+test.path+"?allow=none", test.body, "X-Consul-Token", s.root), 409, "a login of k8s")
	}
}

func TestAdministration_ReportsAndEnforcesEffects(t *testing.T) {
	s := newLoginServer(t)
	var self struct{ AccessorID string }
	s.json(&self, s.root, "GET", "/v1/acl/token/self", "")
	token := "acl/token/" + self.AccessorID
	const wider = `{"Prefixes": ["a/", "b/{site}"]}` // which also covers sites with longer names
	for _, test := range []struct {
		method, path, body string
		status             int
		text               string
	}{
		{"PUT", "site-policies/shop-*", `{"Prefixes": ["a/"]}`, 200, ""},
		{"PUT", "plan/site-policies/shop-*", wider, 200, "b/{site}"},
		{"PUT", "site-policies/shop-*", wider, 409, "allow=expose"},
		{"PUT", "site-policies/shop-*?allow=expose", wider, 200, ""},
		{"DELETE", "plan/acl/auth-method/k8s", "", 200, "Effects"},
		{"GET", "acl/auth-method/k8s", "", 200, ""},
		{"PUT", "plan/" + token, `{"Policies": []}`, 200, "lock-out"},
		{"DELETE", token + "?allow=none", "", 409, "allow=lock-out"},
		{"DELETE", token, "", 200, ""}, // Consul's routes are exempt
	} {
		wantCode(t, test.path, ask(t, s, test.method, "/v1/"+test.path, test.body, "X-Consul-Token", s.root), test.status, test.text)
	}
}

package security_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/feature/security/login/logintest"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

// loginCluster is a voter with the policy team-a, and the issuer that its auth method k8s trusts.
type loginCluster struct {
	*agenttest.Host
	issuer *logintest.Issuer
}

func simulateLogins(t *testing.T, test func(w *agenttest.World, c loginCluster)) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		c := loginCluster{w.StartHomeWithACLs(), logintest.New("https://issuer.test")}
		c.expect("PUT policy", `{"Name": "team-a", "Rules": "key_prefix \"\" { policy = \"write\" }"}`, 200, "")
		test(w, c)
	})
}

// expect sends "METHOD PATH" to the ACL API with the management token, checks the response, and returns the ID in it.
func (c loginCluster) expect(request, body string, status int, text string) string {
	c.World.Helper()
	method, path, _ := strings.Cut(request, " ")
	got, response := c.Request(method, "/v1/acl/"+path, body, "X-Consul-Token", c.World.Token)
	if got != status || !strings.Contains(response, text) {
		c.World.Errorf("%s %s: got %d %s, want %d with %q", request, body, got, response, status, text)
	}
	var record struct{ ID string }
	_ = json.Unmarshal([]byte(response), &record)
	return record.ID
}

// config returns the member Config of an auth method, with the given further settings.
func (c loginCluster) config(more string) string {
	return fmt.Sprintf(`"Config": {"JWTValidationPubKeys": [%q], "JWTSupportedAlgs": ["ES256"], "BoundAudiences": ["holdfast"]%s}`, c.issuer.PublicKey(), more)
}

func (c loginCluster) createMethod(rules ...client.BindingRule) {
	c.World.Helper()
	config := c.config(`, "ClaimMappings": {"/kubernetes.io/namespace": "ns", "app": "app"}, "ListClaimMappings": {"groups": "groups"}`)
	c.expect("PUT auth-method", `{"Name": "k8s", "Type": "jwt", "TokenNameFormat": "${auth_method_name}-${value.ns}", `+config+"}", 200, "")
	for _, rule := range rules {
		c.putRule(rule, 200)
	}
}

func binds(kind, name, selector string) client.BindingRule {
	return client.BindingRule{AuthMethod: "k8s", BindType: kind, BindName: name, Selector: selector}
}

func (c loginCluster) putRule(rule client.BindingRule, status int) (id string) {
	c.World.Helper()
	body, err := json.Marshal(rule)
	c.World.Must(err)
	return c.expect("PUT binding-rule", string(body), status, "")
}

func (c loginCluster) loginAs(namespace string) (status int, response string) {
	jwt := c.issuer.JWT(namespace, map[string]any{"groups": []string{"dev"}, "app": "web"})
	return c.Request("POST", "/v1/acl/login", fmt.Sprintf(`{"AuthMethod": "k8s", "BearerToken": %q}`, jwt), "X-Consul-Token", "expired")
}

func TestLogin_AppliesBindingRules(t *testing.T) {
	simulateLogins(t, func(w *agenttest.World, c loginCluster) {
		policy, root := binds("policy", "team-a", ""), binds("root", "teams/${value.ns}/", "")
		for name, test := range map[string]struct {
			rules           []client.BindingRule
			namespace, want string
		}{
			"a policy from a claim":  {[]client.BindingRule{binds("policy", "${value.ns}", `"dev" in list.groups`)}, "team-a", `"Name":"team-a"`},
			"a root from a claim":    {[]client.BindingRule{policy, root}, "a", `"Root":"teams/a/"`},
			"the token's name":       {[]client.BindingRule{policy}, "a", `"Name":"k8s-a"`},
			"no matching rule":       {[]client.BindingRule{binds("policy", "team-a", `value.ns == "b"`)}, "a", "no binding rule"},
			"a missing role":         {[]client.BindingRule{binds("role", "${value.ns}", "")}, "a", "no binding rule"},
			"a built-in policy":      {[]client.BindingRule{binds("policy", "${value.ns}", "")}, "global-management", "built-in"},
			"a slash":                {[]client.BindingRule{policy, root}, "a/b", "cannot be applied"},
			"two dots":               {[]client.BindingRule{policy, root}, "..", "cannot be applied"},
			"an empty claim":         {[]client.BindingRule{policy, root}, "", "cannot be applied"},
			"a separator in a claim": {[]client.BindingRule{policy, binds("root", "${value.ns}-${value.app}/", "")}, "a-b", "separates"},
			"two roots":              {[]client.BindingRule{policy, root, binds("root", "other/", "")}, "a", "different root"},
			"no root":                {[]client.BindingRule{policy, binds("root", "b/", `value.ns == "b"`)}, "a", "none of them matches"},
		} {
			c.createMethod(test.rules...)
			status, body := c.loginAs(test.namespace)
			if granted := test.want[0] == '"'; !strings.Contains(body, test.want) || granted != (status == 200) || (!granted && status != 403) {
				w.Errorf("%s: got %d %s, want %s", name, status, body, test.want)
			}
			c.expect("DELETE auth-method/k8s", "", 200, "")
		}
	})
}

func TestBindingRule_FollowsARenaming(t *testing.T) {
	simulateLogins(t, func(w *agenttest.World, c loginCluster) {
		for _, kind := range []string{"policy", "role"} {
			c.createMethod(binds(kind, "old", ""), binds(kind, "old", `value.ns == "b"`))
			id := c.expect("PUT "+kind, `{"Name": "old"}`, 200, "")
			c.expect("PUT "+kind+"/"+id, `{"Name": "new"}`, 200, "")
			if status, body := c.loginAs("a"); status != 200 || !strings.Contains(body, `"Name":"new"`) {
				w.Errorf("%s: got %d %s", kind, status, body)
			}
			c.expect("DELETE auth-method/k8s", "", 200, "")
		}
	})
}

func TestBindingRule_IsValidated(t *testing.T) {
	simulateLogins(t, func(_ *agenttest.World, c loginCluster) {
		c.createMethod(binds("policy", "${value.ns}", `any list.groups as g { g matches "^d" }`))
		for _, rule := range []client.BindingRule{
			binds("service", "a", ""), binds("policy", "", ""), binds("policy", "${value.typo}", ""), binds("role", "${value.ns}${value.app}", ""),
			binds("root", "${value.ns}", ""), binds("root", "../", ""), binds("policy", "a", `value.typo != "a"`), binds("policy", "a", `value.ns ==`),
			binds("policy", "a", `value.ns == "a" and value.ns matches "("`), {AuthMethod: "none", BindType: "policy", BindName: "a"},
		} {
			c.putRule(rule, 400)
		}
		for fields, want := range map[string]string{
			`"Type": "jwt"`: "would break binding rule", `"Type": "oidc"`: "not supported", `"Type": "jwt", "MaxTokenTTL": "25h"`: "MaxTokenTTL",
		} {
			c.expect("PUT auth-method/k8s", "{"+fields+", "+c.config("")+"}", 400, want)
		}
	})
}

func TestPutAuthMethod_KeepsTheTokenScopeUnlessItIsGiven(t *testing.T) {
	simulateLogins(t, func(_ *agenttest.World, c loginCluster) {
		c.createMethod()
		withScope := func(scope string) string {
			return fmt.Sprintf(`{"TokenScope": %q, "Type": "jwt", %s}`, scope, c.config(""))
		}
		for _, step := range [][2]string{{"", "cluster"}, {"site", "site"}, {"", "site"}, {"cluster", "cluster"}} {
			c.expect("PUT auth-method/k8s", withScope(step[0]), 200, fmt.Sprintf(`"TokenScope":%q`, step[1]))
		}
		status, body := c.Request("PUT", "/v1/acl/auth-method/k8s", withScope("local"), "X-Consul-Token", c.World.Token)
		if status != 400 || body != `Invalid Auth Method: TokenScope must be "cluster" or "site"` {
			c.World.Errorf("an unknown scope gets %d %s", status, body)
		}
	})
}

func TestACLRecords_AreReadAndListedUntilTheyAreDeleted(t *testing.T) {
	simulateLogins(t, func(w *agenttest.World, c loginCluster) {
		c.createMethod()
		for _, record := range []struct {
			kind, list, id string
			missing        int // the status of a read after the deletion
		}{
			{"binding-rule", "binding-rules?authmethod=k8s", c.putRule(binds("policy", "team-a", ""), 200), 404},
			{"policy", "policies", c.expect("PUT policy", `{"Name": "spare"}`, 200, ""), 403},
			{"role", "roles", c.expect("PUT role", `{"Name": "dev", "Policies": [{"Name": "team-a"}]}`, 200, ""), 404},
			{"auth-method", "auth-methods", "k8s", 404},
		} {
			path := record.kind + "/" + record.id
			c.expect("GET "+path, "", 200, record.id)
			c.expect("GET "+record.list, "", 200, record.id)
			c.expect("DELETE "+path, "", 200, "")
			c.expect("GET "+path, "", record.missing, "")
			if status, body := c.Request("GET", "/v1/acl/"+record.list, "", "X-Consul-Token", w.Token); status != 200 || strings.Contains(body, record.id) {
				w.Errorf("after the deletion of %s, the list is %d %s", path, status, body)
			}
		}
	})
}

package doctor

import (
	"io"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// fixedBodies responds with the body that it has for the request's path.
type fixedBodies map[string]string

func (f fixedBodies) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(f[r.URL.Path])), Request: r}, nil
}

func TestPlaceholders_FindsTheSettingsWithoutEffect(t *testing.T) {
	node := fixedBodies{
		"/v1/quotas":               `[{"Prefix": "a/{site}/"}, {"Prefix": "b/{site}/", "PerSite": true}, {"Prefix": "c/"}]`,
		"/v1/site-policies":        `[{"Site": "open", "Prefixes": ["a/{site}"]}, {"Site": "dollar", "WritePrefixes": ["${site}/"]}, {"Site": "good", "Prefixes": ["{site}/"]}]`,
		"/v1/acl/tokens":           `[{"AccessorID": "old", "Root": "{site}/"}, {"AccessorID": "good", "Root": "{site}/", "PerSite": true}]`,
		"/v1/acl/auth-methods":     "[]",
		"/v1/acl/binding-rules":    `[{"ID": "old", "Selector": "value.a == \"{site}\""}, {"ID": "good", "BindName": "{site}/"}]`,
		"/v1/acl/policy/name/old":  `{"Name": "old", "Rules": "key_prefix \"{site}/\" { policy = \"deny\" }"}`,
		"/v1/acl/policy/name/good": `{"Name": "good", "Rules": "# {site}\noperator = \"read\""}`,
	}
	dial := func(string) (*client.Client, error) {
		return client.New(client.Config{HTTP: &http.Client{Transport: node}})
	}
	old := []string{"old"}
	want := Placeholders{Quotas: 1, SitePolicies: []string{"open", "dollar"}, Policies: old, Tokens: old, BindingRules: old}
	for older, policies := range map[bool]string{
		true:  `[{"Name": "old"}, {"Name": "good"}]`,
		false: `[{"Name": "old", "Warnings": ["literal"]}, {"Name": "good"}]`,
	} {
		node["/v1/acl/policies"] = policies
		var got Placeholders
		if err := got.fetch(t.Context(), dial, "", older, nil); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("older %v: got %+v, %v", older, got, err)
		}
	}
}

func TestPlaceholders_NamesTheEdgesThatRejectARootForEachSite(t *testing.T) {
	older := command.EdgeReport{Older: true}
	edges := []command.Edge{{Name: "new", Site: "shop-1"}, {Name: "till", Site: "shop-2", EdgeReport: older}, {Name: "scanner", Site: "depot", EdgeReport: older}}
	for _, c := range []struct{ tokens, rules, want string }{
		{`[{"PerSite": true, "Sites": ["shop-*"]}, {"PerSite": true, "Sites": ["depot"]}, {}]`, `[]`, "till"},
		{`[]`, `[{"BindName": "shops/{site}/"}]`, "till scanner"},
		{`[{}]`, `[{"BindName": "shops/"}]`, ""},
	} {
		node := fixedBodies{"/v1/quotas": "[]", "/v1/site-policies": "[]", "/v1/acl/policies": "[]", "/v1/acl/auth-methods": "[]", "/v1/acl/tokens": c.tokens, "/v1/acl/binding-rules": c.rules}
		dial := func(string) (*client.Client, error) {
			return client.New(client.Config{HTTP: &http.Client{Transport: node}})
		}
		var got Placeholders
		if err := got.fetch(t.Context(), dial, "", false, edges); err != nil || strings.Join(got.OlderEdges, " ") != c.want {
			t.Errorf("%+v: got %q, %v", c, got.OlderEdges, err)
		}
	}
}

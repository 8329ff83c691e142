package acl

import (
	"strings"
	"testing"
)

func TestParse_AcceptsConsulSpellings(t *testing.T) {
	for _, text := range []string{
		`key_prefix "A/" { policy = "Read" }`,
		`KEY_PREFIX "A/" { Policy = "read" }`,
		`{"key_prefix": {"A/": {"Policy": "read"}}}`,
		`operator = "" acl = "" key_prefix "A/" { policy = "read" }`,
		"# comment\r\nkey_prefix \"A/\" {\r policy = \"read\" }\r",
	} {
		rules, _, err := Parse(text)
		a := New(rules, Deny)
		if err != nil || !a.May(Read, Key, "A/x") || a.May(Read, Key, "a/x") || a.May(Read, Operator, "") {
			t.Errorf("%q: rules %v, error %v", text, rules, err)
		}
	}
}

func TestParse_RejectsMisleadingPolicies(t *testing.T) {
	for text, want := range map[string]string{
		`key_prefix "/" { policy = "write" }`:                       "do not begin with a slash",
		"# guests\rkey_prefix \"a\" { policy = \"deny\" }\r":        "carriage return",
		`operator = "write" operator = "read"`:                      "set twice",
		`key "a" { policy = "write" policy = "read" }`:              "set twice",
		`namespace_prefix "" { key_prefix "" { policy = "read" } }`: "only one namespace",
	} {
		if _, _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want %q", text, err, want)
		}
	}
}

func TestResolver_StoredPoliciesGrantNoMoreThanInConsul(t *testing.T) {
	for text, want := range map[string]Access{
		`key_prefix "/" { policy = "write" }`:                                         Deny,
		`key_prefix "" { policy = "read" } key "/a" { policy = "write" }`:             Read,
		`key_prefix "" { policy = "write" } key_prefix "/a" { policy = "read" }`:      Read,
		`key_prefix "" { policy = "write" } key_prefix "/a" { policy = "deny" }`:      Deny,
		`key "a" { policy = "write" policy = "read" }`:                                Read,
		`key "a" { policy = "deny" policy = "read" }`:                                 Deny,
		`key "a" { policy = "Write" } key "a" { policy = "read" }`:                    Read,
		"key \"a\" { policy = \"read\" } # comment\rkey \"a\" { policy = \"write\" }": Read,
	} {
		rules, err := new(Resolver).rulesOf(&Policy{Rules: text})
		a := New(rules, Deny)
		if err != nil || a.May(Write, Key, "a") || a.May(Read, Key, "a") != (want == Read) {
			t.Errorf("%q: rules %v, error %v, want %v", text, rules, err, want)
		}
	}
}

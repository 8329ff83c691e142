package login

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/acl"
)

func TestOpenRules_FindsRulesThatAdmitEveryRepository(t *testing.T) {
	check := func(source string, open bool, rules ...*acl.BindingRule) {
		t.Helper()
		m := &acl.AuthMethod{Config: []byte(`{` + source + `, "BoundAudiences": ["holdfast"],
			"ClaimMappings": {"repository": "repo", "repository_owner": "owner", "ref": "branch", "sub": "sub"}}`)}
		if _, err := ParseConfig(m.Config); err != nil {
			t.Fatal(err)
		}
		if got := OpenRules(m, rules); len(got) > 0 != open {
			t.Errorf("%s, %+v: got %q", source, *rules[len(rules)-1], got)
		}
	}
	rule := func(bindType, name, selector string) *acl.BindingRule {
		return &acl.BindingRule{ID: bindType, BindType: bindType, BindName: name, Selector: selector}
	}
	const github = `"OIDCDiscoveryURL": "https://token.actions.githubusercontent.com"`
	everyone := rule("policy", "deploy", "")
	for source, open := range map[string]bool{
		github: true,
		`"OIDCDiscoveryURL": "https://gitlab.com/"`:                                                 true,
		`"JWKSURL": "https://gitlab.com/oauth/discovery/keys", "BoundIssuer": "https://gitlab.com"`: true,
		`"OIDCDiscoveryURL": "https://token.actions.githubusercontent.com/acme"`:                    false,
		`"OIDCDiscoveryURL": "https://gitlab.company.example"`:                                      false,
	} {
		check(source, open, everyone)
	}
	for selector, open := range map[string]bool{
		`value.repo == "acme/shop"`:                                   false,
		`value.repo matches "^acme/"`:                                 false,
		`"repo:acme/" in value.sub`:                                   false,
		`not (value.owner != "acme")`:                                 false,
		`value.owner == "acme" and value.branch == "refs/heads/main"`: false,
		`value.owner == "acme" or value.branch == "refs/heads/main"`:  true,
		`value.branch == "refs/heads/main"`:                           true,
		`value.repo != "acme/sandbox"`:                                true,
		`value.repo is not empty`:                                     true,
		`value.repo matches ".*"`:                                     true,
		`value.sub matches ":ref:refs/heads/main$"`:                   true,
	} {
		check(github, open, rule("role", "deploy", selector))
	}
	check(github, false, rule("policy", "ci-${value.owner}", ""))
	check(github, true, rule("policy", "ci-${value.branch}", ""))
	check(github, false, everyone, rule("root", "ci/", `value.owner == "acme"`))
	check(github, true, everyone, rule("root", "ci/${value.owner}/", ""))
}

package sites

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/health"
)

func TestConditions_NamePoliciesThatSelectUnintendedKeys(t *testing.T) {
	facts := health.Facts{Sites: []command.Site{{Name: "hq", Home: true}}, Edges: command.Edges{Edges: []command.Edge{{Site: "hq"}, {Site: "shop"}}}}
	policy := func(p ...command.SitePolicy) (found string) {
		for _, c := range condition.Leading(Conditions(p, facts)) {
			found += c.Code + ":" + c.Subject
		}
		return found
	}
	for i, c := range []struct{ got, want string }{
		{policy(), ""},
		{policy(command.SitePolicy{Site: "shop", NoKeys: true}), ""},
		{policy(command.SitePolicy{Site: "*", NoKeys: true}), "site_without_keys:shop"},
		{policy(command.SitePolicy{Site: "*", Prefixes: []string{"a/{site}/"}}), ""},
		{policy(command.SitePolicy{Site: "*", Prefixes: []string{"a/{site}"}}), "placeholder_misused:site policies"},
	} {
		if c.got != c.want {
			t.Errorf("case %d: got %q, want %q", i, c.got, c.want)
		}
	}
}

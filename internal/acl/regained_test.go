package acl

import (
	"maps"
	"strings"
	"testing"
	"time"
)

func TestRegained_NamesOnlyLostAccess(t *testing.T) {
	const read = `key_prefix \"a/\" { policy = \"read\" }\n`
	earlier := map[string]string{
		spacePolicies + "p": `{"Name":"p","Rules":"` + read + `"}`,
		spaceRoles + "r":    `{"Name":"r","Policies":["p"]}`,
		spaceTokens + "t":   `{"Accessor":"t","Roles":["r"]}`,
		spaceTokens + "old": `{"Accessor":"old","Expires":"2001-01-01T00:00:00Z"}`,
		spaceMethods + "m":  `{"Name":"m"}`,
	}
	for _, c := range []struct{ setting, value, want string }{
		{spaceTokens + "old", "", ""},
		{spaceTokens + "t", "", `token "t" was deleted`},
		{spaceTokens + "t", `{"Roles":["r"],"Sites":["east"]}`, `token "t" was restricted`},
		{spaceTokens + "t", `{"Policies":["` + ManagementPolicy + `"]}`, ""},
		{spaceRoles + "r", `{}`, `role "r" was restricted`},
		{spacePolicies + "p", `{"Rules":"` + read + `key \"a/k\" { policy = \"deny\" }"}`, `policy "p" was restricted`},
		{spacePolicies + "p", `{"Rules":"` + read + `key \"a/k\" { policy = \"write\" }"}`, ""},
		{spaceMethods + "m", `{}`, `auth-method "m" was changed`},
		{"acl/mode", `{"Mode":"deny"}`, "set to deny"},
	} {
		later := maps.Clone(earlier)
		later[c.setting] = c.value
		if got := strings.Join(Regained(earlier, later, time.Now()), "; "); !strings.Contains(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

package operatorcmd

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
)

func TestSafeguards_SurviveARestore(t *testing.T) {
	clitest.StartStrictWithACLs(t, "a")
	clitest.SucceedLines(t, "operator safeguards warn", "snapshot save s.snap")
	clitest.WantLine(t, "operator safeguards --json", 0, "false")
	clitest.Enforce(t, "")
	clitest.SucceedLines(t, "snapshot restore s.snap --yes")
	clitest.WantLine(t, "operator safeguards --json", 0, "true")
}

func TestSafeguards_RefuseAdministrativeEffectsUntilAllowed(t *testing.T) {
	clitest.StartBootstrapped(t)
	clitest.Enforce(t, "")
	clitest.Run(t, `key_prefix "a/" {policy="read"}`, "acl", "policy", "put", "app", "-").WantResult(t, 0)
	clitest.WantNoWarning(t, "sites label shop-1,shop-2 ring=a", "sites set shop-* --prefix config/",
		"acl role put team --policy app", "acl token create --role team --policy app --site ring=a", "acl mode deny --yes")
	for _, c := range []struct{ line, kind string }{
		{"sites set shop-* --prefix config/ --prefix shops/{site}/", "expose"},
		{"sites label shop-1,shop-2 ring=b", "lock-out"},
		{"sites unset shop-*", "expose"},
		{"acl role delete team", "lock-out"},
		{"acl policy delete app", "lock-out"},
		{"acl token delete self", "lock-out"},
	} {
		for range 2 { // The first refusal must have changed nothing.
			if r := clitest.WantLine(t, c.line, 1, "--allow "+c.kind); strings.Count(r.Err, c.kind+":") != 1 {
				t.Errorf("%s: want one effect: %s", c.line, r.Err)
			}
		}
		clitest.WantNoWarning(t, c.line+" --allow "+c.kind)
	}
}

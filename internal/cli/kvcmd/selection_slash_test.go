package kvcmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
)

func TestMissingSlash_IsGuardedIfTheIntendedPrefixHasNoKeys(t *testing.T) {
	clitest.StartStrictWithACLs(t, "shop-10/k", "shop-11/k")
	for _, line := range []string{"kv delete --recurse --yes shop-1", "kv mv --recurse shop-1 old", "kv export shop-1", "send shop-1 --to here/new"} {
		clitest.WantLine(t, line, 1, `"shop-10/"`)
	}
	clitest.SucceedLines(t, "kv get shop-10/k", "kv delete --recurse --yes --all shop-1")
}

func TestMissingSlash_IsGuardedIfItAffectsFutureKeys(t *testing.T) {
	clitest.StartStrictWithACLs(t, "app/k")
	clitest.EditFile(t, "rules", `key_prefix "app" {policy="read"}`)
	for _, line := range []string{"acl policy put p rules", "acl token create --read-prefix app", "sites set shop --prefix app", "mirror app --to here/copy"} {
		clitest.WantLine(t, line, 1, `"app2/key"`)
	}
}

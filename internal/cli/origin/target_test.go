package origin_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
)

func TestKVSync_GuardsTheTargetOfAnotherDirectory(t *testing.T) {
	clitest.NeedExtendedAttributes(t)
	clitest.StartStrictWithKeys(t, "test/k")
	t.Chdir(clitest.DirWith(t, map[string]string{"staging/k": "staging", "production/k": "production"}))
	clitest.WantNoWarning(t, "kv sync staging staging/", "kv sync production production/", "kv sync staging new/")
	clitest.WantLine(t, "kv sync staging production/", 1, "these keys come from production")
	clitest.WantLine(t, "kv sync staging test/", 0, "has so far been stored")
}

func TestKVPull_GuardsAForgottenExclude(t *testing.T) {
	clitest.StartStrictWithKeys(t, "p/a p/secret/k")
	clitest.SucceedLines(t, "kv pull --exclude secret p/ d")
	clitest.WantLine(t, "kv pull p/ d", 1, "--exclude")
	clitest.WantNoWarning(t, "kv pull --force p/ d", "kv pull p/ d")
}

func TestKVLoad_RemembersWhereAnEditedFileWasStored(t *testing.T) {
	open := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, open)
	clitest.StartStrictWithACLs(t)
	t.Chdir(clitest.DirWith(t, map[string]string{"staging/f.yaml": "k: s\n", "production/f.yaml": "k: p\n"}))
	clitest.WantNoWarning(t, "kv load staging/f.yaml staging/", "kv load production/f.yaml production/")
	clitest.SaveByRename(t, "staging/f.yaml", "k: edited\n")
	clitest.WantLine(t, "kv load staging/f.yaml production/", 1, "these keys come from")
	clitest.WantLine(t, "kv load staging/f.yaml staging/ --http-addr "+open.Config.HTTP, 1, "--allow-wider")
}

func TestKVSync_RemembersAnExcludeThroughARunWithoutPrune(t *testing.T) {
	clitest.NeedExtendedAttributes(t)
	clitest.StartStrictWithKeys(t, "app/a app/run/k")
	t.Chdir(clitest.DirWith(t, map[string]string{"d/a": "1"}))
	clitest.SucceedLines(t, "kv sync --prune --yes --exclude run d app/", "kv sync d app/")
	clitest.WantLine(t, "kv sync --prune --yes d app/", 1, "excluded")
}

package origin_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestKVFiles_EverydayUseHasNoEffects(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithKeys(t, "app/a app/b app/c")
	clitest.WantNoWarning(t, "kv pull app/ d")
	for _, text := range []string{"2", "\n", "3", "2"} {
		clitest.SaveByRename(t, "d/a", text)
		checkout := clitest.DirWith(t, map[string]string{"a": text, "b": "1"})
		clitest.WantNoWarning(t, "kv sync --prune --yes d app/", "kv sync --prune --yes "+checkout+" staging/", "kv sync --prune --yes "+checkout+" production/")
	}
	clitest.WantNoWarning(t, "kv pull app/ d", "kv put app/a value", "kv render app/ -o f.yaml")
	for range 3 {
		clitest.SaveByRename(t, "f.yaml", strings.Replace(string(clitest.ContentsOf("f.yaml")), "value", "values", 1))
		clitest.WantNoWarning(t, "kv load --prune --yes f.yaml app/")
	}
}

func TestKVFiles_EffectsNeedAllow(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithKeys(t, "k")
	for i, c := range []struct{ steps, line, kind string }{
		{"kv pull @ d; kv put @/a 2", "kv sync d @", "overwrite"},
		{"kv pull @ d; kv delete @/b", "kv sync d @", "overwrite"},
		{"kv render @ -o f.json; kv put @/a 2", "kv load f.json @", "overwrite"},
		{"kv put @/c 1", "kv sync --prune d @", "mass-delete"},
		{"kv put --ttl 1h @x/a 1", "kv sync d @x", "lifetime"},
	} {
		t.Run(c.kind+"/"+c.line, func(t *testing.T) {
			t.Chdir(clitest.DirWith(t, map[string]string{"d/a": "1"}))
			fill := strings.NewReplacer("@", fmt.Sprint("p", i)).Replace
			clitest.SucceedLines(t, strings.Split(fill("kv put @/a 1; kv put @/b 1; "+c.steps), "; ")...)
			clitest.WantLine(t, fill(c.line)+" --dry-run", 1, c.kind)
			clitest.WantLine(t, fill(c.line), 1, "--allow "+c.kind)
			clitest.WantNoWarning(t, fill(c.line)+" --allow "+c.kind)
		})
	}
}

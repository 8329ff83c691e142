package filescmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
)

func TestKVLoad_GuardsPruningByAnEmptyEntry(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a/x/1", "a/x/2", "a/x/3", "a/y/1")
	t.Chdir(clitest.DirWith(t, map[string]string{"d.yaml": "x: {1: v, 2: v, 3: v}\ny:\n"}))
	t.Setenv("HOLDFAST_STRICT", "1")
	clitest.Run(t, "", "kv", "load", "--prune", "--yes", "d.yaml", "a/").WantError(t, "an empty entry")
	clitest.Succeed(t, "kv", "load", "--prune", "--yes", "--allow-empty", "d.yaml", "a/")
}

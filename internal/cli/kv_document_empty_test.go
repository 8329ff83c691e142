package cli

import "testing"

func TestKVLoad_GuardsPruningByAnEmptyEntry(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "a/x/1", "a/x/2", "a/x/3", "a/y/1")
	t.Chdir(dirWith(t, map[string]string{"d.yaml": "x: {1: v, 2: v, 3: v}\ny:\n"}))
	t.Setenv("HOLDFAST_STRICT", "1")
	cli(t, "", "kv", "load", "--prune", "--yes", "d.yaml", "a/").wantError(t, "an empty entry")
	succeed(t, "kv", "load", "--prune", "--yes", "--allow-empty", "d.yaml", "a/")
}

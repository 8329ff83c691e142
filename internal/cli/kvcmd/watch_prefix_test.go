package kvcmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestKVWatch_ObjectsToAPrefixThatSelectsOtherKeys(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "apple/a")
	t.Setenv(cliutil.StrictVariable, "1")
	// The invalid ID ends a watch that has passed the checks.
	const invalid = "--after=nonsense"
	for _, prefix := range []string{"", "app"} {
		clitest.WantOnStderr(t, 1, "--all", "kv", "watch", prefix, invalid)
		clitest.WantOnStderr(t, 1, "nonsense", "kv", "watch", prefix, invalid, "--all")
	}
	clitest.WantOnStderr(t, 1, "nonsense", "kv", "watch", invalid)
	clitest.WantOnStderr(t, 1, "nonsense", "kv", "watch", "app/", invalid)
}

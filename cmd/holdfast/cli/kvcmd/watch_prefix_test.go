package kvcmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKVWatch_ObjectsToAnEmptyPrefix(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "apple/a")
	// The invalid ID ends a watch that has passed the checks.
	const invalid = "--after=nonsense"
	clitest.WantOnStderr(t, 1, "--all", "kv", "watch", "", invalid)
	clitest.WantOnStderr(t, 1, "nonsense", "kv", "watch", "", invalid, "--all")
	clitest.WantOnStderr(t, 1, "nonsense", "kv", "watch", invalid)
	clitest.WantOnStderr(t, 1, "nonsense", "kv", "watch", "app/", invalid)
}

package cli

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestKVWatch_ObjectsToAPrefixThatSelectsOtherKeys(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "app/a", "apple/a")
	t.Setenv(cliutil.StrictVariable, "1")
	// The invalid ID ends a watch that has passed the checks.
	const invalid = "--after=nonsense"
	for _, prefix := range []string{"", "app"} {
		wantOnStderr(t, 1, "--all", "kv", "watch", prefix, invalid)
		wantOnStderr(t, 1, "nonsense", "kv", "watch", prefix, invalid, "--all")
	}
	wantOnStderr(t, 1, "nonsense", "kv", "watch", invalid)
	wantOnStderr(t, 1, "nonsense", "kv", "watch", "app/", invalid)
}

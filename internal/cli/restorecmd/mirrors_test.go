package restorecmd

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestCheckRevivedMirrors_AcceptsOnlyTheMirrorsOfTheTimeline(t *testing.T) {
	c, cmd := clitest.StartLocalMirror(t), &cobra.Command{}
	cmd.SetContext(t.Context())
	t.Setenv(cliutil.StrictVariable, "1")
	for prefix, accepted := range map[string]bool{"copy/": true, "other/": false} {
		if err := checkRevivedMirrors(cmd, c, command.MirroredScopes{{Scope: command.Scope{Prefix: prefix}}}); (err == nil) != accepted {
			t.Errorf("with a mirror at %q in the timeline: %v", prefix, err)
		}
	}
}

package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestAutopilotSetConfig_GuardsTheCleanupOfLearners(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "a")
	t.Setenv(cliutil.StrictVariable, "1")
	enable := []string{"operator", "autopilot", "set-config", "--cleanup-dead-servers"}
	if r := cli(t, "", enable...); r.status == 0 || !strings.Contains(r.err, "--learner-cleanup-time") {
		t.Errorf("cleanup was enabled without a time for learners: %+v", r)
	}
	succeed(t, append(enable, "--learner-cleanup-time", "2000h")...)
	succeed(t, enable...)
}

package operatorcmd

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestAutopilotSetConfig_WarnsOfTheCleanupOfLearners(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	enable := []string{"operator", "autopilot", "set-config", "--cleanup-dead-servers"}
	if r := clitest.Run(t, "", enable...); r.Status != 0 || !strings.Contains(r.Err, "--learner-cleanup-time") {
		t.Errorf("cleanup was enabled without a warning about learners: %+v", r)
	}
	clitest.Succeed(t, append(enable, "--learner-cleanup-time", "2000h")...)
	clitest.Succeed(t, enable...)
}

package agentcmd_test

import (
	"github.com/holdfast-db/holdfast/internal/cli/agentcmd"
	"github.com/holdfast-db/holdfast/internal/cli/clitest"
)

func init() { clitest.Subprocesses[agentcmd.ShowsSlack] = agentcmd.ShowSlack }

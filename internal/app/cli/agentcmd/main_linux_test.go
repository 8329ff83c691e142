package agentcmd_test

import (
	"github.com/holdfast-db/holdfast/internal/app/cli/agentcmd"
	"github.com/holdfast-db/holdfast/internal/app/cli/clitest"
)

func init() { clitest.Subprocesses[agentcmd.ShowsSlack] = agentcmd.ShowSlack }

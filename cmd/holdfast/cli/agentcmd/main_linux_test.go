package agentcmd_test

import (
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func init() { clitest.Subprocesses[agentcmd.ShowsSlack] = agentcmd.ShowSlack }

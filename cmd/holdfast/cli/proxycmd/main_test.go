package proxycmd_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m, cli.Execute) }

package recovercmd_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/app/cli"
	"github.com/holdfast-db/holdfast/internal/app/cli/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m, cli.Execute) }

package effectstest

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli"
	"github.com/holdfast-db/holdfast/internal/cli/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m, cli.Execute) }

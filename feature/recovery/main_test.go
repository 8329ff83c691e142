package recovery_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/openapitest"
)

func TestMain(m *testing.M) { clitest.Main(openapitest.Checked(m), cli.Execute) }

package teams_test

import (
	"os"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/openapitest"
)

func TestMain(m *testing.M) { os.Exit(openapitest.Checked(m).Run()) }

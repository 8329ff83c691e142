package backup_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestRestoreDir_StopsInStrictModeIfTheBackupHasMoved(t *testing.T) {
	long.Skip(t)
	old, next := t.TempDir(), t.TempDir()
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	clitest.Succeed(t, "backup", "set", "--to", old)
	clitest.Succeed(t, "backup", "set", "--to", next)
	clitest.WantOnStderr(t, 1, next, "restore", "--from", old, "--data-dir", t.TempDir(), "--node", "r", "--site", "home")
}

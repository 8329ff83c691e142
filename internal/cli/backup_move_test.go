package cli

import "testing"

func TestRestoreDir_StopsInStrictModeIfTheBackupHasMoved(t *testing.T) {
	old, next := t.TempDir(), t.TempDir()
	startNodeWithKeys(t, newSingleNode(t), "a")
	succeed(t, "backup", "set", "--to", old)
	succeed(t, "backup", "set", "--to", next)
	t.Setenv("HOLDFAST_STRICT", "1")
	wantOnStderr(t, 1, next, "restore", "--from", old, "--data-dir", t.TempDir(), "--node", "r", "--site", "home")
}

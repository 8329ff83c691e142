package filescmd

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
)

func TestKVSync_ProtectsWritesAfterDryRun(t *testing.T) {
	dir := t.TempDir()
	if origin.SetFileNote(dir, "user.probe", "1"); origin.FileNote(dir, "user.probe") == "" {
		t.Skip("the file system has no extended attributes")
	}
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "other")
	t.Setenv(cliutil.StrictVariable, "1")
	if err := os.WriteFile(filepath.Join(dir, "a"), []byte("1"), 0o600); err != nil {
		t.Fatal(err)
	}
	sync := "kv sync " + dir + " app/"
	clitest.SucceedLines(t, sync+" --dry-run", "kv put app/a hotfix")
	clitest.WantOnStderr(t, 1, "after the dry run", "kv", "sync", dir, "app/")
	clitest.SucceedLines(t, sync+" --dry-run", "kv put app/unrelated 1", sync, "kv put app/a drift", sync)
}

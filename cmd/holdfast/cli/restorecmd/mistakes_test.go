package restorecmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestRestore_ObjectsToTheDataOfAnotherCluster(t *testing.T) {
	long.Skip(t)
	dir := t.TempDir()
	file, backup := filepath.Join(dir, "staging.snap"), filepath.Join(dir, "backup")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "new/a")
	clitest.Succeed(t, "snapshot", "save", file)
	clitest.Succeed(t, "backup", "set", "--to", backup)
	clitest.Succeed(t, "kv", "put", "app/a", "2", "--reason", "deploy", "--journaled", "backup", "--wait", "1m")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	clitest.Succeed(t, "restore", "--from", file, "--prefix", "new/", "--yes") // nothing is replaced
	clitest.WantOnStderr(t, 1, "check the address", "backup", "journal", "recover", backup, "--yes")
	for _, args := range [][]string{
		{"undo", "app/", "--from", backup, "--author", "reason:deploy", "--force"},
		{"undo", "app/", "--from", file, "--force"},
		{"restore", "--from", backup, "--prefix", "app/"},
		{"restore", "--from", backup},
		{"snapshot", "restore", file},
	} {
		clitest.Succeed(t, "kv", "put", "app/a", "production")
		clitest.WantOnStderr(t, 1, "mismatch", append(args, "--dry-run")...)
		clitest.WantOnStderr(t, 1, "--allow mismatch", append(args, "--yes")...)
		clitest.Succeed(t, "kv", "get", "app/a").WantOutput(t, "production\n")
		clitest.Succeed(t, append(args, "--yes", "--allow=mismatch")...)
	}
	clitest.WantOnStderr(t, 1, "--yes", "snapshot", "restore", file, "--allow", "mismatch")
}

func TestJournalRecover_RejectsTheSetAsideFileOfAnotherCluster(t *testing.T) {
	l, file := clitest.NewNode(t), filepath.Join(t.TempDir(), "aside.jsonl")
	clitest.StartNodeWithKeys(t, l)
	clitest.Succeed(t, "kv", "put", "secret", "1")
	if err := l.Stop(); err != nil {
		t.Fatal(err)
	}
	id, _, err := datadir.Inspect(l.Config.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	dir, err := datadir.Open(l.Config.DataDir, id, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = agent.WithReplayedState(dir, id, func(s *store.State) error {
		_, err := s.SetAside(t.Context(), 1, file)
		return err
	})
	_ = dir.Close()
	if err != nil {
		t.Fatal(err)
	}
	l.Start()
	l.Request("PUT", "/v1/kv/other", "1")
	clitest.Succeed(t, "backup", "journal", "recover", file, "--yes")

	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	clitest.WantOnStderr(t, 1, "--allow mismatch", "backup", "journal", "recover", file, "--yes")
	clitest.Succeed(t, "kv", "list").WantOutput(t, "")
	clitest.Succeed(t, "backup", "journal", "recover", file, "--yes", "--allow=mismatch")
	clitest.Succeed(t, "kv", "list").WantOutput(t, "secret\n")
	clitest.Succeed(t, "kv", "import", file, "--allow", "overwrite")
}

func TestJournalRecover_RejectsAnEmptyFile(t *testing.T) {
	clitest.NewFakeNode(t)
	clitest.WantOnStderr(t, 1, "is empty", "backup", "journal", "recover", os.DevNull, "--yes")
}

func TestRestore_NamesTheBackupOfAForeignFile(t *testing.T) {
	b := clitest.StartMirrorPair(t, "a")
	clitest.SucceedLines(t, "backup set --to "+t.TempDir(), "snapshot save s.snap")
	for _, restore := range []string{"restore --from", "snapshot restore"} {
		clitest.WantLine(t, restore+" s.snap --yes --allow mismatch --http-addr "+b, 1, "later writes may be in the backup")
	}
}

func TestRestore_DeletesTheKeysSinceANamedPointInTime(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	t.Chdir(t.TempDir())
	_, saved, _ := strings.Cut(clitest.SucceedLines(t, "snapshot save s.snap"), "at index ")
	clitest.SucceedLines(t, "kv put b 1", "kv delete a")
	clitest.WantLine(t, "restore --from s.snap --yes", 1, "--allow mass-delete")
	clitest.SucceedLines(t, "restore --from s.snap --yes --rev "+strings.Fields(saved)[0])
	clitest.Succeed(t, "kv", "list").WantOutput(t, "a\n")
}

package cli

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/agent"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestRestore_ObjectsToTheDataOfAnotherCluster(t *testing.T) {
	dir := t.TempDir()
	file, backup := filepath.Join(dir, "staging.snap"), filepath.Join(dir, "backup")
	startNodeWithKeys(t, newSingleNode(t), "app/a", "new/a")
	succeed(t, "snapshot", "save", file)
	succeed(t, "backup", "set", "--to", backup)
	succeed(t, "kv", "put", "app/a", "2", "--reason", "deploy", "--journaled", "backup", "--wait", "1m")
	startNodeWithKeys(t, newSingleNode(t), "app/a")
	t.Setenv(cliutil.StrictVariable, "1")
	succeed(t, "restore", "--from", file, "--prefix", "new/", "--yes") // nothing is replaced
	wantOnStderr(t, 1, "check the address", "journal", "recover", backup, "--yes")
	for _, args := range [][]string{
		{"undo", "app/", "--from", backup, "--author", "reason:deploy", "--force"},
		{"undo", "app/", "--from", file, "--force"},
		{"restore", "--from", backup, "--prefix", "app/"},
		{"restore", "--from", backup},
		{"snapshot", "restore", file},
	} {
		succeed(t, "kv", "put", "app/a", "production")
		wantOnStderr(t, 0, "--allow-foreign", append(args, "--dry-run")...)
		wantOnStderr(t, 1, "--allow-foreign", append(args, "--yes")...)
		succeed(t, "kv", "get", "app/a").wantOutput(t, "production\n")
		succeed(t, append(args, "--yes", "--allow-foreign")...)
	}
	t.Setenv(cliutil.StrictVariable, "")
	wantOnStderr(t, 0, "--allow-foreign", "snapshot", "restore", file)
}

func TestJournalRecover_RejectsTheSetAsideFileOfAnotherCluster(t *testing.T) {
	l, file := newSingleNode(t), filepath.Join(t.TempDir(), "aside.jsonl")
	startNodeWithKeys(t, l)
	succeed(t, "kv", "put", "secret", "1")
	if err := l.stop(); err != nil {
		t.Fatal(err)
	}
	id, _, err := datadir.Inspect(l.cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	dir, err := datadir.Open(l.cfg.DataDir, id, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = agent.WithReplayedState(dir, id, func(s *store.State) error {
		_, err := s.SetAside(t.Context(), 1, file)
		return err
	})
	if _ = dir.Close(); err != nil {
		t.Fatal(err)
	}
	l.start()
	l.request("PUT", "/v1/kv/other", "1")
	succeed(t, "journal", "recover", file, "--yes")

	startNodeWithKeys(t, newSingleNode(t))
	wantOnStderr(t, 1, "--allow-foreign", "journal", "recover", file, "--yes")
	succeed(t, "kv", "list").wantOutput(t, "")
	succeed(t, "journal", "recover", file, "--yes", "--allow-foreign")
	succeed(t, "kv", "list").wantOutput(t, "secret\n")
	succeed(t, "kv", "import", file)
}

func TestJournalRecover_RejectsAnEmptyFile(t *testing.T) {
	newFakeNode(t)
	wantOnStderr(t, 1, "is empty", "journal", "recover", os.DevNull, "--yes")
}

func TestRestore_OutputKeepsAFileWithOtherData(t *testing.T) {
	t.Chdir(t.TempDir())
	startNodeWithKeys(t, newSingleNode(t), "app/a")
	succeed(t, "snapshot", "save", "other.snap")
	startNodeWithKeys(t, newSingleNode(t))
	succeed(t, "snapshot", "save", "empty.snap")
	succeed(t, "kv", "put", "app/a", "1")
	succeed(t, "kv", "put", "db/a", "1")
	succeed(t, "snapshot", "save", "all.snap")
	editFile(t, "only-copy", `{"revision":7,"at":"2026-03-01T14:05:00Z","op":"put"}`)
	wantOnStderr(t, 1, "a set-aside file", "restore", "--from", "all.snap", "-o", "only-copy")
	editFile(t, "reused", "age-encryption.org/v1\n") // Released scripts may encrypt their output in place.
	wantOnStderr(t, 0, "an encrypted file", "restore", "--from", "all.snap", "-o", "reused")
	t.Setenv(cliutil.StrictVariable, "1")
	editFile(t, "only-copy", "age-encryption.org/v1\n")
	wantOnStderr(t, 1, "an encrypted file", "restore", "--from", "all.snap", "-o", "only-copy")
	for range 2 {
		succeed(t, "restore", "--from", "all.snap", "--prefix", "app/", "-o", "app.snap")
	}
	wantOnStderr(t, 1, "snapshot of cluster", "restore", "--from", "all.snap", "-o", "other.snap")
	wantOnStderr(t, 1, `"db/a"`, "restore", "--from", "all.snap", "--prefix", "app/", "-o", "all.snap")
	wantOnStderr(t, 1, `"app/a"`, "restore", "--from", "empty.snap", "-o", "all.snap")
}

func TestUndo_ObjectsToATimeOfDayFromAZoneFurtherEast(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t))
	succeed(t, "kv", "put", "app/a", "1")
	t.Setenv(cliutil.StrictVariable, "1")
	now := time.Now().UTC()
	ahead := now.Add(3 * time.Hour).Format("15:04 UTC")
	wantOnStderr(t, 1, "add the date", "undo", "app/", "--since", ahead, "--yes")
	wantOnStderr(t, 1, "add the date", "undo", "app/", "--to", ahead, "--yes")
	wantOnStderr(t, 1, "add the date", "restore", "--from", t.TempDir(), "--at", ahead, "--yes")
	succeed(t, "kv", "history", "app/a", "--since", ahead)
	for _, meant := range []string{"21h ago", "yesterday 0:00 UTC", now.Add(-21 * time.Hour).Format(time.RFC3339), now.Add(-time.Hour).Format("15:04 UTC")} {
		succeed(t, "undo", "app/", "--since", meant, "--yes")
	}
}

func TestRestore_GuardsAForgottenPrefixThatCannotBeUndone(t *testing.T) {
	startStrictWithKeys(t, "app/a db/a")
	succeedLines(t, "snapshot save s.snap", "kv put app/a bad", "kv put db/a good")
	wantLine(t, "restore --from s.snap --yes", 1, "cannot be undone")
	succeedLines(t, "restore --from s.snap --yes --all")
}

func TestRestore_GuardsAForgottenPrefixIfItCannotListJournals(t *testing.T) {
	startStrictWithACLs(t, "app/a", "db/a")
	editFile(t, "rules", `acl = "write" key_prefix "" { policy = "write" }`)
	succeedLines(t, "acl policy put restore rules")
	t.Setenv("CONSUL_HTTP_TOKEN", tokenFrom(t, "acl", "token", "create", "--policy", "restore").SecretID)
	succeedLines(t, "snapshot save s.snap", "kv put db/a good")
	wantLine(t, "restore --from s.snap --yes", 1, "cannot be undone")
}

func TestRestore_NamesTheBackupOfAForeignFile(t *testing.T) {
	b := startMirrorPair(t, "a")
	succeedLines(t, "backup set --to "+t.TempDir(), "snapshot save s.snap")
	for _, restore := range []string{"restore --from", "snapshot restore"} {
		wantLine(t, restore+" s.snap --yes --allow-foreign --http-addr "+b, 1, "later writes may be in the backup")
	}
}

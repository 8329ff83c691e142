package recovery_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestJournalRecover_NeedsOnlyTheFilesWithLostWrites(t *testing.T) {
	long.Skip(t)
	l, backup, saved, abandoned := clitest.NewNode(t), t.TempDir(), t.TempDir(), t.TempDir()
	clitest.StartNodeWithKeys(t, l, "k")
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	put := func(key string) { clitest.Succeed(t, "kv", "put", key, "new", "--journaled", "backup", "--wait", "1m") }
	start := func() { l.Start(); l.Request("GET", "/v1/kv/k?consistent", "") }
	clitest.Succeed(t, "backup", "set", "--to", backup)
	put("first")
	id := strings.TrimSpace(clitest.Succeed(t, "session", "create", "--ttl", "1h", "--behavior", "delete").Out)
	put("shared")
	check(l.Stop(), os.CopyFS(saved, os.DirFS(l.Config.DataDir)))
	start()
	l.Request("PUT", "/v1/kv/ephemeral?acquire="+id, "")
	put("k")
	put("lost")
	check(l.Stop(), os.CopyFS(abandoned, os.DirFS(backup)), os.RemoveAll(l.Config.DataDir), os.CopyFS(l.Config.DataDir, os.DirFS(saved)))
	start()
	clitest.Succeed(t, "backup", "journal", "recover", abandoned, "--timeline", "1", "--dry-run") // reveals the rollback

	for _, fault := range []string{"missing segment", "corrupt segment", "missing base", "corrupt base", "last segment"} {
		dir := t.TempDir()
		check(os.CopyFS(dir, os.DirFS(abandoned)))
		how, kind, _ := strings.Cut(fault, " ")
		switch files, _ := filepath.Glob(filepath.Join(dir, "*."+kind)); how {
		case "missing":
			check(os.Remove(files[0]))
		case "corrupt":
			check(os.Truncate(files[0], 9))
		default:
			check(os.Truncate(files[len(files)-1], 9))
		}
		for _, repaired := range []bool{false, true} {
			if repaired {
				clitest.Succeed(t, "backup", "journal", "--repair", "--to", dir, "--yes")
			}
			r := clitest.Run(t, "", "backup", "journal", "recover", dir, "--timeline", "1", "--dry-run")
			complete := strings.Contains(r.Out, "2 keys; 0 conflicts") && strings.Contains(r.Out, "ephemeral  ends with its session")
			if want := how != "last"; (r.Status == 0) != want || (want && !complete) {
				t.Errorf("%s, repaired %v: %+v", fault, repaired, r)
			}
		}
	}
}

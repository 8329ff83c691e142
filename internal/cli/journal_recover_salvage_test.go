package cli

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestJournalRecover_NeedsOnlyTheFilesWithLostWrites(t *testing.T) {
	l, backup, saved, abandoned := newSingleNode(t), t.TempDir(), t.TempDir(), t.TempDir()
	startNodeWithKeys(t, l, "k")
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	put := func(key string) { succeed(t, "kv", "put", key, "new", "--journaled", "backup", "--wait", "1m") }
	start := func() { l.start(); l.request("GET", "/v1/kv/k?consistent", "") }
	succeed(t, "backup", "set", "--to", backup)
	put("first")
	id := strings.TrimSpace(succeed(t, "session", "create", "--ttl", "1h", "--behavior", "delete").out)
	put("shared")
	check(l.stop(), os.CopyFS(saved, os.DirFS(l.cfg.DataDir)))
	start()
	l.request("PUT", "/v1/kv/ephemeral?acquire="+id, "")
	put("k")
	put("lost")
	check(l.stop(), os.CopyFS(abandoned, os.DirFS(backup)), os.RemoveAll(l.cfg.DataDir), os.CopyFS(l.cfg.DataDir, os.DirFS(saved)))
	start()
	succeed(t, "journal", "recover", abandoned, "--timeline", "1", "--dry-run") // reveals the rollback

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
				succeed(t, "journal", "--repair", "--to", dir, "--yes")
			}
			r := cli(t, "", "journal", "recover", dir, "--timeline", "1", "--dry-run")
			complete := strings.Contains(r.out, "2 keys; 0 conflicts") && strings.Contains(r.out, "ephemeral  ends with its session")
			if want := how != "last"; (r.status == 0) != want || want && !complete {
				t.Errorf("%s, repaired %v: %+v", fault, repaired, r)
			}
		}
	}
}

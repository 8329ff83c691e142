package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestRestore_AllowsForQuarantinedRevisions(t *testing.T) {
	old, backup, file := newSingleNode(t), t.TempDir(), filepath.Join(t.TempDir(), "file")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	startNodeWithKeys(t, old, "a")
	succeed(t, "backup", "set", "--to", backup)
	putNow(old, "a", "kept")
	putNow(old, "a", "damaged")
	segments, _ := filepath.Glob(filepath.Join(backup, "*.segment"))
	damaged := segments[len(segments)-1]
	old.request("PUT", "/v1/lock/l?session="+strings.TrimSpace(succeed(t, "session", "create", "--ttl", "1h").out), "")
	putNow(old, "a", "late")
	check(old.stop())
	defer old.start() // the cleanup stops it again
	refetched := t.TempDir()
	check(os.CopyFS(refetched, os.DirFS(backup)))
	check(os.WriteFile(filepath.Join(refetched, "quarantine-"+filepath.Base(damaged)), nil, 0o600))
	check(os.Truncate(damaged, 0))
	succeed(t, "journal", "--repair", "--to", backup, "--yes")
	wantOnStderr(t, 0, "journal recover", "restore", "--from", backup, "-o", file)

	for _, from := range []string{backup, file} {
		for _, offline := range []bool{true, false} {
			l := newSingleNode(t)
			if offline {
				succeed(t, "restore", "--from", from, "--data-dir", l.cfg.DataDir, "--node", "n1", "--site", "home")
			}
			if startNodeWithKeys(t, l, "a"); !offline {
				succeed(t, "restore", "--from", from, "--yes")
			}
			if _, pause := savedState(t, l); !pause.Unknown || pause.Length < time.Hour {
				t.Errorf("from %s, offline %v: %+v", from, offline, pause)
			}
		}
	}
	t.Setenv(cliutil.StrictVariable, "1")
	wantOnStderr(t, 1, "are not restored", "restore", "--from", backup, "-o", file+"2")
	succeed(t, "restore", "--from", refetched, "-o", file+"2")
}

package restorecmd

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// wantPauseOnEveryRoute restores source, and a file that is made from it, into new clusters. All locks must be
// paused indefinitely. A restore of the prefix l/ must pause only that prefix.
func wantPauseOnEveryRoute(t *testing.T, source string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file")
	clitest.Succeed(t, "restore", "--from", source, "-o", file, "--allow", "overwrite")
	for _, from := range []string{source, file} {
		for _, offline := range []bool{true, false} {
			l := clitest.NewNode(t)
			if offline {
				clitest.Succeed(t, "restore", "--from", from, "--data-dir", l.Config.DataDir, "--node", "n1", "--site", "home", "--allow", "overwrite")
			}
			clitest.StartNodeWithKeys(t, l, "a")
			if !offline {
				clitest.Succeed(t, "restore", "--from", from, "--yes", "--allow", "overwrite,mismatch")
			}
			if _, pause := savedState(t, l); pause.End("free") < command.Never {
				t.Errorf("from %s, offline %v: %+v", from, offline, pause)
			}
		}
	}
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	clitest.WantOnStderr(t, 0, command.LocksStayPaused, "restore", "--from", source, "--prefix", "l/", "--yes", "--allow", "overwrite,break-lock")
	clitest.Succeed(t, "kv", "delete", "l/k")
	clitest.Succeed(t, "operator", "advance-revision", "--yes")
	clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
	clitest.Succeed(t, "restore", "--from", file, "--prefix", "l/", "--yes", "--allow", "overwrite,mismatch")
	clitest.WantOnStderr(t, 1, "no locks are granted", "lock", "--try", "l/free", "--", "true")
	clitest.Succeed(t, "lock", "--try", "other", "--", "true")
}

func TestRestore_RemembersALostEnd(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, corruption := range []string{"corrupt", "purged", "missing", "no manifest"} {
		t.Run(corruption, func(t *testing.T) {
			old, backup := clitest.NewNode(t), t.TempDir()
			list := func(pattern string) []string {
				names, _ := filepath.Glob(filepath.Join(backup, pattern))
				return names
			}
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			remove := func(names []string) {
				for _, name := range names {
					check(os.Remove(name))
				}
			}
			clitest.StartNodeWithKeys(t, old, "a", "l/k")
			clitest.Succeed(t, "backup", "set", "--to", backup)
			clitest.PutNow(old, "a", "kept")
			clitest.PutNow(old, "a", "damaged")
			first := len(list("*.segment")) - 1
			old.Request("PUT", "/v1/lock/l/endless?session="+strings.TrimSpace(clitest.Succeed(t, "session", "create").Out), "")
			clitest.PutNow(old, "a", "late")
			check(old.Stop())
			defer old.Start() // the cleanup stops it again
			lost := list("*.segment")[first:]
			if corruption == "corrupt" || corruption == "purged" {
				check(os.Truncate(lost[0], 0))
			} else {
				remove(lost)
			}
			if corruption == "no manifest" {
				remove(list("manifest.json"))
			}
			clitest.Succeed(t, "backup", "journal", "--repair", "--to", backup, "--yes")
			if corruption != "corrupt" {
				remove(list("quarantine-*"))
			}
			wantPauseOnEveryRoute(t, backup)
			if corruption != "no manifest" {
				clitest.WantOnStderr(t, 1, "are not restored", "restore", "--from", backup, "-o", filepath.Join(t.TempDir(), "file"))
			}
		})
	}
}

func TestRestore_ContinuesARunningPause(t *testing.T) {
	long.Skip(t)
	old, backup, file := clitest.NewNode(t), t.TempDir(), filepath.Join(t.TempDir(), "file")
	clitest.StartNodeWithKeys(t, old, "a", "l/k")
	clitest.Succeed(t, "backup", "set", "--to", backup)
	old.Request("POST", "/v1/operator/lock-pause", `{"Length": "1h"}`)
	clitest.PutNow(old, "a", "paused")
	clitest.Succeed(t, "snapshot", "save", file)
	for name, source := range map[string]string{"backup": backup, "snapshot": file} {
		t.Run(name, func(t *testing.T) { wantPauseOnEveryRoute(t, source) })
	}
}

func TestRestore_NamesTheJournalsThatMayHaveLaterWrites(t *testing.T) {
	long.Skip(t)
	old, backup := clitest.NewNode(t), t.TempDir()
	clitest.StartNodeWithKeys(t, old, "a", "l/k", "m/k")
	clitest.Succeed(t, "backup", "set", "--to", backup)
	clitest.PutNow(old, "a", "started")
	var vault sync.WaitGroup
	defer vault.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	args := []string{"backup", "journal", "--name", "vault", "--to", t.TempDir()}
	vault.Go(func() { clitest.Execute(ctx, args, strings.NewReader(""), io.Discard, io.Discard, nil) })
	clitest.Eventually(t, "the journal confirms a write", func() bool { return clitest.Run(t, "", "kv", "put", "a", "1", "--journaled", "vault").Status == 0 })
	for journaled, status := range map[string]int{"backup,vault": 0, "1:backup,vault": 1, "vault": 1} {
		clitest.Succeed(t, "backup", "require", "l/", "--journaled", journaled, "--allow", "weaken-backup")
		clitest.PutNow(old, "a", journaled)
		want := []string{"using revision", "only in vault"}[status]
		clitest.WantOnStderr(t, status, want, "restore", "--from", backup, "--data-dir", t.TempDir(), "--node", "n1", "--site", "home")
		clitest.WantOnStderr(t, 0, want, "restore", "--from", backup, "-o", filepath.Join(t.TempDir(), "file"))
		clitest.WantOnStderr(t, status, want, "restore", "--from", backup, "--prefix", "l/", "--dry-run")
		clitest.Succeed(t, "restore", "--from", backup, "--prefix", "m/", "--yes")
	}
}

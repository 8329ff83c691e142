package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// saveHolders acquires locks, and returns a journal and a snapshot that show them.
func saveHolders(s keyStager, l *singleNode) (dir, snapshot string) {
	dir = s.TempDir()
	stop := followWithJournal(s.T, "vault", dir)
	succeed(s.T, "kv", "put", "l/a", "new", "--reason", "mistake")
	s.move("l/endless", absentKey, keyState{"delete", "a"})
	s.move("outside", absentKey, keyState{"delete", "a"})
	l.request("PUT", "/v1/kv/l/timed?acquire="+strings.TrimSpace(succeed(s.T, "session", "create", "--ttl", "1h").out), "")
	stop()
	return dir, l.request("GET", "/v1/snapshot", "")
}

func wantHoldersCovered(t *testing.T, l *singleNode, route string) {
	t.Helper()
	_, p := savedState(t, l)
	if timed := p.End("l/timed"); max(time.Duration(timed), p.Length, p.Extension) < time.Hour || timed >= command.Never || p.End("l/endless") < command.Never {
		t.Errorf("%s: the pause is %+v", route, p)
	}
}

func TestRestore_PausesLostLocksOnEveryRoute(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "k", "l/a")
	s := newKeyStager(t, l.cfg.HTTP)
	rollBack := saveDisk(s, l)
	dir, snapshot := saveHolders(s, l)
	routes := map[string]func(){
		"full":      func() { l.request("PUT", "/v1/snapshot", snapshot) },
		"prefix":    func() { l.request("PUT", "/v1/restore/l/?force", snapshot) },
		"selection": func() { succeed(t, "undo", "l/", "--from", dir, "--author", "reason:mistake", "--force", "--yes") },
	}
	for _, restore := range routes { // the cluster's own past needs no pause
		restore()
		succeed(t, "lock", "--try", "l/free", "--", "true")
	}
	for route, restore := range routes {
		rollBack()
		succeed(t, "operator", "advance-revision", "--yes")
		restore()
		if wantHoldersCovered(t, l, route); route != "full" {
			succeed(t, "operator", "lock-pause", "end", "--yes")
			restore()
			succeed(t, "lock", "--try", "l/endless", "--", "true")
		}
	}
}

func TestRestorePrefix_PausesOnlyTheLocksThatAnotherClusterHeld(t *testing.T) {
	l, file := newSingleNode(t), filepath.Join(t.TempDir(), "file")
	startNodeWithKeys(t, l, "k", "l/a")
	s := newKeyStager(t, l.cfg.HTTP)
	dir, snapshot := saveHolders(s, l)
	s.must(os.WriteFile(file, []byte(snapshot), 0o600))
	for _, from := range []string{"HTTP", dir, file} {
		l = newSingleNode(t)
		startNodeWithKeys(t, l, "k")
		l.request("POST", "/v1/restore/l/", snapshot)
		if _, p := savedState(t, l); p.LastEnd() > 0 {
			t.Errorf("a plan has paused locks: %+v", p)
		}
		if from == "HTTP" {
			l.request("PUT", "/v1/restore/l/", snapshot)
		} else {
			succeed(t, "restore", "--from", from, "--prefix", "l/", "--yes")
		}
		wantHoldersCovered(t, l, from)
		wantDiagnostic(t, cliutil.ExitLockHeld, "paused", "lock", "--try", "l/timed", "--", "true")
		succeed(t, "lock", "--try", "l/free", "--", "true")
		succeed(t, "lock", "--try", "outside", "--", "true")
	}
	startNodeWithKeys(t, newSingleNode(t), "k")
	succeed(t, "restore", "--from", file, "--prefix", "outside", "--yes") // changes no key
	wantDiagnostic(t, cliutil.ExitLockHeld, "paused", "lock", "--try", "outside", "--", "true")

	undo := []string{"undo", "l/", "--from", dir, "--author", "reason:mistake", "--force", "--yes", "--allow-foreign"}
	wantOnStderr(t, 0, "second holder", undo...)
	succeed(t, "kv", "put", "l/a", "new")
	succeed(t, "operator", "advance-revision", "--yes")
	succeed(t, "operator", "lock-pause", "end", "--yes")
	t.Setenv(cliutil.StrictVariable, "1")
	succeed(t, undo...)
	wantDiagnostic(t, cliutil.ExitLockHeld, "paused", "lock", "--try", "l/timed", "--", "true")
}

package restorecmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// saveHolders acquires locks, and returns a journal and a snapshot that show them.
func saveHolders(s clitest.KeyStager, l *clitest.Node) (dir, snapshot string) {
	dir = s.TempDir()
	stop := clitest.FollowWithJournal(s.T, "vault", dir)
	clitest.Succeed(s.T, "kv", "put", "l/a", "new", "--reason", "mistake")
	s.Move("l/endless", clitest.AbsentKey, clitest.KeyState{Kind: "delete", Value: "a"})
	s.Move("outside", clitest.AbsentKey, clitest.KeyState{Kind: "delete", Value: "a"})
	l.Request("PUT", "/v1/kv/l/timed?acquire="+strings.TrimSpace(clitest.Succeed(s.T, "session", "create", "--ttl", "1h").Out), "")
	stop()
	return dir, l.Request("GET", "/v1/snapshot", "")
}

func wantHoldersCovered(t *testing.T, l *clitest.Node, route string) {
	t.Helper()
	_, p := savedState(t, l)
	if p.End("l/timed") < command.Never || p.End("l/endless") < command.Never {
		t.Errorf("%s: the pause is %+v", route, p)
	}
}

func TestRestore_PausesLostLocksOnEveryRoute(t *testing.T) {
	long.Skip(t)
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "k", "l/a")
	s := clitest.NewKeyStager(t, l.Config.HTTP)
	revertDisk := clitest.SaveDisk(s, l)
	dir, snapshot := saveHolders(s, l)
	routes := map[string]func(){
		"full":   func() { l.Request("PUT", "/v1/snapshot", snapshot) },
		"prefix": func() { l.Request("PUT", "/v1/restore/l/?force", snapshot) },
		"selection": func() {
			clitest.Succeed(t, "undo", "l/", "--from", dir, "--author", "reason:mistake", "--force", "--yes")
		},
	}
	for _, restore := range routes { // the cluster's own past needs no pause
		restore()
		clitest.Succeed(t, "lock", "--try", "l/free", "--", "true")
	}
	for route, restore := range routes {
		revertDisk()
		clitest.SucceedLines(t, "operator advance-revision --yes", "operator lock-pause end --yes")
		restore()
		wantHoldersCovered(t, l, route)
		if route != "full" {
			clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
			restore()
			clitest.Succeed(t, "lock", "--try", "l/endless", "--", "true")
		}
	}
}

func TestRestorePrefix_PausesOnlyTheLocksThatAnotherClusterHeld(t *testing.T) {
	long.Skip(t)
	l, file := clitest.NewNode(t), filepath.Join(t.TempDir(), "file")
	clitest.StartNodeWithKeys(t, l, "k", "l/a")
	s := clitest.NewKeyStager(t, l.Config.HTTP)
	dir, snapshot := saveHolders(s, l)
	s.Must(os.WriteFile(file, []byte(snapshot), 0o600))
	for _, from := range []string{"HTTP", dir, file} {
		l = clitest.NewNode(t)
		clitest.StartNodeWithKeys(t, l, "k")
		l.Request("POST", "/v1/restore/l/", snapshot)
		if _, p := savedState(t, l); p.LastEnd() > 0 {
			t.Errorf("a plan has paused locks: %+v", p)
		}
		if from == "HTTP" {
			l.Request("PUT", "/v1/restore/l/?allow=break-lock", snapshot)
		} else {
			clitest.Succeed(t, "restore", "--from", from, "--prefix", "l/", "--yes", "--allow", "break-lock")
		}
		wantHoldersCovered(t, l, from)
		clitest.WantOnStderr(t, 1, "no locks are granted", "lock", "--try", "l/timed", "--", "true")
		clitest.Succeed(t, "lock", "--try", "l/free", "--", "true")
		clitest.Succeed(t, "lock", "--try", "outside", "--", "true")
	}
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "k")
	clitest.Succeed(t, "restore", "--from", file, "--prefix", "outside", "--yes", "--allow", "break-lock") // changes no key
	clitest.WantOnStderr(t, 1, "no locks are granted", "lock", "--try", "outside", "--", "true")

	undo := []string{"undo", "l/", "--from", dir, "--author", "reason:mistake", "--force", "--yes", "--allow", "mismatch,break-lock"}
	clitest.WantOnStderr(t, 0, command.LocksStayPaused, undo...)
	clitest.Succeed(t, "kv", "put", "l/a", "new")
	clitest.Succeed(t, "operator", "advance-revision", "--yes")
	clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
	clitest.Succeed(t, undo...)
	clitest.WantOnStderr(t, 1, "no locks are granted", "lock", "--try", "l/timed", "--", "true")
}

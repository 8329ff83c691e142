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

func TestRestore_AllowsForQuarantinedRevisions(t *testing.T) {
	long.Skip(t)
	old, backup, file := clitest.NewNode(t), t.TempDir(), filepath.Join(t.TempDir(), "file")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	clitest.StartNodeWithKeys(t, old, "a")
	clitest.Succeed(t, "backup", "set", "--to", backup)
	clitest.PutNow(old, "a", "kept")
	clitest.PutNow(old, "a", "damaged")
	segments, _ := filepath.Glob(filepath.Join(backup, "*.segment"))
	corrupt := segments[len(segments)-1]
	old.Request("PUT", "/v1/lock/l?session="+strings.TrimSpace(clitest.Succeed(t, "session", "create", "--ttl", "1h").Out), "")
	clitest.PutNow(old, "a", "late")
	check(old.Stop())
	defer old.Start() // the cleanup stops it again
	refetched := t.TempDir()
	check(os.CopyFS(refetched, os.DirFS(backup)))
	check(os.WriteFile(filepath.Join(refetched, "quarantine-"+filepath.Base(corrupt)), nil, 0o600))
	check(os.Truncate(corrupt, 0))
	clitest.Succeed(t, "backup", "journal", "--repair", "--to", backup, "--yes")
	clitest.WantOnStderr(t, 1, "journal recover", "restore", "--from", backup, "-o", file)
	clitest.Succeed(t, "restore", "--from", backup, "-o", file, "--allow", "overwrite")

	for _, from := range []string{backup, file} {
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
	clitest.WantOnStderr(t, 1, "are not restored", "restore", "--from", backup, "-o", file+"2")
	clitest.Succeed(t, "restore", "--from", refetched, "-o", file+"2")
}

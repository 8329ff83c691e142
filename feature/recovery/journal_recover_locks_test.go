package recovery_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestJournalRecover_ProtectsLostLocksAndNamesLostRequirements(t *testing.T) {
	long.Skip(t)
	l, backup, saved := clitest.NewNode(t), t.TempDir(), t.TempDir()
	clitest.StartNodeWithKeys(t, l, "a/k")
	flush := func(value string) {
		clitest.Succeed(t, "kv", "put", "a/k", value, "--journaled", "backup", "--wait", "1m")
	}
	whileStopped := func(from, to string) {
		if err := errors.Join(l.Stop(), os.RemoveAll(to), os.CopyFS(to, os.DirFS(from))); err != nil {
			t.Fatal(err)
		}
		l.Start()
		l.Request("GET", "/v1/kv/a/k?consistent", "")
	}
	clitest.Succeed(t, "backup", "set", "--to", backup)
	flush("2")
	whileStopped(l.Config.DataDir, saved)
	flush("3")
	id := strings.TrimSpace(clitest.Succeed(t, "session", "create", "--ttl", "5h30m").Out)
	for _, request := range []string{"long?acquire=", "freed?acquire=", "freed?release="} {
		l.Request("PUT", "/v1/kv/"+request+id, "")
	}
	clitest.Succeed(t, "backup", "require", "a/", "--wait", "10s")
	flush("4")
	whileStopped(saved, l.Config.DataDir)

	id = strings.TrimSpace(clitest.Succeed(t, "session", "create", "--ttl", "1h").Out)
	wantPause := func(text string, want bool) {
		t.Helper()
		r := clitest.Run(t, `[{"KV":{"Verb":"lock","Key":"long","Session":"`+id+`"}},{"KV":{"Verb":"check-index","Key":"absent","Index":1}}]`, "txn", "-")
		if strings.Contains(r.Err+r.Out, text) != want {
			t.Errorf("a pause %q should be %v: %+v", text, want, r)
		}
	}
	clitest.Succeed(t, "backup", "journal", "recover", backup, "--timeline", "1", "--dry-run") // reveals the rollback
	clitest.Succeed(t, "kv", "put", "other", "1", "--journaled", "backup", "--wait", "1m")
	wantPause("until an operator ends", true) // the backup's writer has reported the loss
	clitest.Succeed(t, "backup", "require", "a/", "--wait", "9s")
	clitest.WantOnStderr(t, 0, "now has another requirement", "backup", "journal", "recover", backup, "--timeline", "1", "--dry-run")
	clitest.Succeed(t, "backup", "require", "a/", "--remove", "--allow", "weaken-backup")
	clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
	r := clitest.Succeed(t, "backup", "journal", "recover", backup, "--timeline", "1", "--dry-run")
	if !strings.Contains(r.Err, `"long"`) || strings.Contains(r.Err, "freed") || !strings.Contains(r.Err, `holdfast backup require "a/" --journaled backup --wait 10s`) {
		t.Errorf("%+v", r)
	}
	wantPause("until an operator ends", false)
	clitest.Succeed(t, "backup", "journal", "recover", backup, "--timeline", "1", "--yes")
	wantPause("until an operator ends", true)
	clitest.Succeed(t, "backup", "require", "a/", "--remove", "--allow", "weaken-backup") // fails unless the requirement is back
	clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
	clitest.Succeed(t, "backup", "journal", "recover", backup, "--timeline", "1", "--yes")
	wantPause("until an operator ends", false)
	clitest.Succeed(t, "operator", "lock-pause", "indefinite", "--yes")
	l.Request("POST", "/v1/operator/lock-pause", `{"Length":"1m","Extend":true}`)
	wantPause("until an operator ends", true)
}

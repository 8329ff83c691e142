package cli

import (
	"errors"
	"os"
	"strings"
	"testing"
)

func TestJournalRecover_ProtectsLostLocksAndNamesLostRequirements(t *testing.T) {
	l, backup, saved := newSingleNode(t), t.TempDir(), t.TempDir()
	startNodeWithKeys(t, l, "a/k")
	flush := func(value string) { succeed(t, "kv", "put", "a/k", value, "--journaled", "backup", "--wait", "1m") }
	whileStopped := func(from, to string) {
		if err := errors.Join(l.stop(), os.RemoveAll(to), os.CopyFS(to, os.DirFS(from))); err != nil {
			t.Fatal(err)
		}
		l.start()
		l.request("GET", "/v1/kv/a/k?consistent", "")
	}
	succeed(t, "backup", "set", "--to", backup)
	flush("2")
	whileStopped(l.cfg.DataDir, saved)
	flush("3")
	id := strings.TrimSpace(succeed(t, "session", "create", "--ttl", "5h30m").out)
	for _, request := range []string{"long?acquire=", "freed?acquire=", "freed?release="} {
		l.request("PUT", "/v1/kv/"+request+id, "")
	}
	succeed(t, "backup", "require", "a/", "--wait", "10s")
	flush("4")
	whileStopped(saved, l.cfg.DataDir)

	id = strings.TrimSpace(succeed(t, "session", "create", "--ttl", "1h").out)
	wantPause := func(text string, want bool) {
		t.Helper()
		r := cli(t, `[{"KV":{"Verb":"lock","Key":"probe","Session":"`+id+`"}},{"KV":{"Verb":"check-index","Key":"absent","Index":1}}]`, "txn", "-")
		if strings.Contains(r.err+r.out, text) != want {
			t.Errorf("a pause %q should be %v: %+v", text, want, r)
		}
	}
	succeed(t, "journal", "recover", backup, "--timeline", "1", "--dry-run") // reveals the rollback
	succeed(t, "kv", "put", "other", "1", "--journaled", "backup", "--wait", "1m")
	wantPause("for another 5h", true) // the backup's writer has reported the lock
	succeed(t, "backup", "require", "a/", "--wait", "9s")
	wantOnStderr(t, 0, "now has another requirement", "journal", "recover", backup, "--timeline", "1", "--dry-run")
	succeed(t, "backup", "require", "a/", "--remove")
	succeed(t, "operator", "lock-pause", "end", "--yes")
	r := succeed(t, "journal", "recover", backup, "--timeline", "1", "--dry-run")
	if !strings.Contains(r.err, `"long"`) || strings.Contains(r.err, "freed") || !strings.Contains(r.err, `holdfast backup require "a/" --journaled backup --wait 10s`) {
		t.Errorf("%+v", r)
	}
	wantPause("for another 5h", false)
	succeed(t, "journal", "recover", backup, "--timeline", "1", "--yes")
	wantPause("for another 5h", true)
	succeed(t, "backup", "require", "a/", "--remove") // fails unless the requirement is back
	succeed(t, "operator", "lock-pause", "end", "--yes")
	succeed(t, "journal", "recover", backup, "--timeline", "1", "--yes")
	wantPause("for another 5h", false)
	succeed(t, "operator", "lock-pause", "indefinite", "--yes")
	l.request("POST", "/v1/operator/lock-pause", `{"Length":"1m","Extend":true}`)
	wantPause("until an operator ends", true)
}

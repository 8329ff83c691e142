package restorecmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestRestore_DoesNotMakeEphemeralKeysPermanent(t *testing.T) {
	long.Skip(t)
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "other")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := client.New(client.Config{Addresses: []string{l.Config.HTTP}})
	must(err)
	defer c.Close()
	var meta client.Meta
	for _, behavior := range []client.Behavior{command.BehaviorDelete, command.BehaviorRelease} {
		id, _, err := c.CreateSession(t.Context(), client.Session{Behavior: behavior})
		must(err)
		_, meta, err = c.Put(t.Context(), "m/"+string(behavior), nil, client.Acquire(id))
		must(err)
	}
	file, part := filepath.Join(t.TempDir(), "all.snap"), filepath.Join(t.TempDir(), "part.snap")
	clitest.Succeed(t, "snapshot", "save", file)
	clitest.Succeed(t, "restore", "--from", file, "--prefix", "m/", "-o", part)
	backup, rewritten := t.TempDir(), t.TempDir()
	clitest.Succeed(t, "backup", "set", "--to", backup)
	clitest.Succeed(t, "backup", "off", "--allow", "weaken-backup")
	if r := clitest.Run(t, clitest.Succeed(t, "backup", "journal", "print", backup, "--json").Out, "backup", "journal", "write", rewritten); r.Status != 0 {
		t.Fatalf("%+v", r)
	}
	sessions, _, err := c.Sessions(t.Context())
	must(err)
	for _, s := range sessions {
		clitest.Succeed(t, "session", "destroy", s.ID)
	}
	for _, args := range [][]string{
		{"undo", "m/", "--rev", fmt.Sprint(meta.Index)},
		{"restore", "--from", file, "--prefix", "m/"},
		{"restore", "--from", part, "--prefix", "m/"},
		{"restore", "--from", file},
		{"snapshot", "restore", file},
		{"restore", "--from", rewritten, "--prefix", "m/"},
		{"restore", "--from", rewritten},
	} {
		t.Log(args)
		clitest.Succeed(t, "kv", "delete", "m/release")
		clitest.WantOnStderr(t, 0, "left out 1 key", append(args, "--yes", "--allow", "mismatch,break-lock")...)
		clitest.Succeed(t, "kv", "list", "m/").WantOutput(t, "m/release\n")
	}
	r := clitest.Succeed(t, "restore", "--from", file, "--data-dir", filepath.Join(t.TempDir(), "new"), "--node", "n1", "--site", "home")
	for _, want := range []string{"restored 2 keys", "left out 1 key", command.LocksStayPaused} {
		if !strings.Contains(r.Out, want) {
			t.Errorf("%q is missing from %+v", want, r)
		}
	}
}

func TestJournalRecover_ShowsTTLsAndSkipsEphemeralKeys(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	file := filepath.Join(t.TempDir(), "set-aside.jsonl")
	const lines = `{"revision":90,"op":"put","key":"beat","ttl":"1h"} {"revision":91,"op":"put","key":"member","ephemeral":true}`
	if err := os.WriteFile(file, []byte(lines), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := clitest.Succeed(t, "backup", "journal", "recover", file, "--yes"); !strings.Contains(r.Out, "TTL 1h") || !strings.Contains(r.Out, "member  ends with its session") {
		t.Errorf("%+v", r)
	}
	clitest.Succeed(t, "kv", "list").WantOutput(t, "a\nbeat\n")
}

func TestJournalRecover_NeedsAllowPermanentForAKeyThatMayBeEphemeral(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	file := filepath.Join(t.TempDir(), "set-aside.jsonl")
	if err := os.WriteFile(file, []byte(`{"revision":91,"op":"put","key":"member","maybe_ephemeral":true}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := clitest.Run(t, "", "backup", "journal", "recover", file, "--yes"); r.Status != 1 || !strings.Contains(r.Out, "end with its session") {
		t.Errorf("%+v", r)
	}
	clitest.WantOnStderr(t, 1, "--allow lifetime", "backup", "journal", "recover", file, "--yes", "--force")
	clitest.Succeed(t, "kv", "list").WantOutput(t, "a\n")
	clitest.Succeed(t, "backup", "journal", "recover", file, "--yes", "--allow=lifetime")
	clitest.Succeed(t, "kv", "list").WantOutput(t, "a\nmember\n")
}

func TestJournalPrint_ShowsTTLs(t *testing.T) {
	dir := t.TempDir()
	clitest.Run(t, `{"Op":"put","KV":{"Key":"a","TTL":"1h"}}`, "backup", "journal", "write", dir)
	if r := clitest.Succeed(t, "backup", "journal", "print", dir); !strings.Contains(r.Out, "TTL 1h") {
		t.Errorf("%+v", r)
	}
}

func TestKVImport_ObjectsToAKeyThatMayBeEphemeral(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	const record = `{"key":"member","value":"","maybe_ephemeral":true}`
	if r := clitest.Run(t, record, "kv", "import"); r.Status != 1 || !strings.Contains(r.Err, "may end with its session") {
		t.Errorf("%+v", r)
	}
	if r := clitest.Run(t, record, "kv", "import", "--allow=lifetime"); r.Status != 0 {
		t.Errorf("%+v", r)
	}
}

func TestMirror_DoesNotSilentlyMakeEphemeralKeysPermanent(t *testing.T) {
	long.Skip(t)
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "m/plain")
	for _, behavior := range []string{"delete", "release"} {
		id := strings.TrimSpace(clitest.Succeed(t, "session", "create", "--behavior", behavior).Out)
		l.Request("PUT", "/v1/kv/m/"+behavior+"?acquire="+id, "")
	}
	want := func(prefix string) {
		t.Helper()
		clitest.Succeed(t, "kv", "list", prefix).WantOutput(t, prefix+"plain\n"+prefix+"release\n")
	}
	clitest.Succeed(t, "copy", "mirror", "m/", "--id", "switched", "--to", "here/switched/")
	clitest.Succeed(t, "copy", "jobs", "switch", "switched", "--allow", "break-lock,lifetime")
	want("switched/")

	clitest.Succeed(t, "backup", "set", "--to", filepath.Join(filepath.Dir(l.Config.DataDir), "backup"))
	clitest.Succeed(t, "backup", "require", "m/")
	clitest.Succeed(t, "copy", "mirror", "m/", "--id", "ended", "--to", "here/ended/")
	if r := clitest.Run(t, "", "copy", "jobs", "end", "ended"); r.Status != 1 || !strings.Contains(r.Err, "backup require") || !strings.Contains(r.Err, "permanent") {
		t.Errorf("%+v", r)
	}

	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	consul := "consul://" + l.Config.HTTP + "/m/"
	clitest.Succeed(t, "migrate", "from", "--once", consul, "--prefix", "once/")
	want("once/")
	clitest.Succeed(t, "migrate", "from", "--id", "imported", consul, "--prefix", "imported/")
	clitest.Succeed(t, "copy", "jobs", "switch", "imported", "--allow", "break-lock,lifetime")
	want("imported/")
}

func TestUndoAndRestore_RestoreOrReportEveryStateOfAKey(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "k")
	s, file := clitest.NewKeyStager(t, l.Config.HTTP), filepath.Join(t.TempDir(), "all.snap")
	for _, prefix := range []string{"undo/", "restore/"} {
		each := func(fn func(key string, then, now clitest.KeyState, recreated bool)) {
			for _, then := range clitest.KeyStates("a") {
				for _, now := range clitest.KeyStates("a", "b") {
					for _, recreated := range []bool{false, true} {
						fn(fmt.Sprint(prefix, then, now, recreated), then, now, recreated)
					}
				}
			}
		}
		each(func(key string, then, _ clitest.KeyState, _ bool) { s.Move(key, clitest.AbsentKey, then) })
		_, meta, err := s.Client.Put(t.Context(), "k", []byte(prefix))
		s.Must(err)
		args := []string{"undo", prefix, "--force", "--rev", fmt.Sprint(meta.Index)}
		if prefix == "restore/" {
			clitest.Succeed(t, "snapshot", "save", file)
			args = []string{"restore", "--from", file, "--prefix", prefix}
		}
		each(func(key string, then, now clitest.KeyState, recreated bool) {
			if recreated {
				s.Move(key, then, clitest.AbsentKey)
				then = clitest.AbsentKey
			}
			s.Move(key, then, now)
		})
		r := clitest.Run(t, "", append(args, "--yes", "--json")...)
		each(func(key string, then, now clitest.KeyState, recreated bool) {
			want := then.AfterSession()
			if then.Kind == "delete" && now != clitest.AbsentKey && now.Kind != "delete" && !recreated {
				want = clitest.KeyState{Kind: "permanent", Value: then.Value} // its holder has released it
			}
			is, listed := s.State(key), strings.Contains(r.Out, key)
			if (now.Locked() && is != now) || (is.AfterSession() != want && (!now.Locked() || !listed)) {
				t.Errorf("%s is %v; listed: %v", key, is, listed)
			}
		})
	}
}

package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestRestore_DoesNotMakeEphemeralKeysPermanent(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "other")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := client.New(client.Config{Addresses: []string{l.cfg.HTTP}})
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
	succeed(t, "snapshot", "save", file)
	succeed(t, "restore", "--from", file, "--prefix", "m/", "-o", part)
	backup, rewritten := t.TempDir(), t.TempDir()
	succeed(t, "backup", "set", "--to", backup)
	succeed(t, "backup", "off")
	if r := cli(t, succeed(t, "journal", "print", backup, "--json").out, "journal", "write", rewritten); r.status != 0 {
		t.Fatalf("%+v", r)
	}
	sessions, _, err := c.Sessions(t.Context())
	must(err)
	for _, s := range sessions {
		succeed(t, "session", "destroy", s.ID)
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
		succeed(t, "kv", "delete", "m/release")
		wantDiagnostic(t, 0, "left out 1 key", append(args, "--yes")...)
		succeed(t, "kv", "list", "m/").wantOutput(t, "m/release\n")
	}
	r := succeed(t, "restore", "--from", file, "--data-dir", filepath.Join(t.TempDir(), "new"), "--node", "n1", "--site", "home")
	for _, want := range []string{"restored 2 keys", "left out 1 key", "no locks for its first 30s"} {
		if !strings.Contains(r.out, want) {
			t.Errorf("%q is missing from %+v", want, r)
		}
	}
}

func TestJournalRecover_ShowsTTLsAndSkipsEphemeralKeys(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "a")
	file := filepath.Join(t.TempDir(), "set-aside.jsonl")
	const lines = `{"revision":90,"op":"put","key":"beat","ttl":"1h"} {"revision":91,"op":"put","key":"member","ephemeral":true}`
	if err := os.WriteFile(file, []byte(lines), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := succeed(t, "journal", "recover", file, "--yes"); !strings.Contains(r.out, "TTL 1h") || !strings.Contains(r.out, "member  ends with its session") {
		t.Errorf("%+v", r)
	}
	succeed(t, "kv", "list").wantOutput(t, "a\nbeat\n")
}

func TestJournalRecover_NeedsAllowPermanentForAKeyThatMayBeEphemeral(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "a")
	file := filepath.Join(t.TempDir(), "set-aside.jsonl")
	if err := os.WriteFile(file, []byte(`{"revision":91,"op":"put","key":"member","maybe_ephemeral":true}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := cli(t, "", "journal", "recover", file, "--yes"); r.status != 1 || !strings.Contains(r.out, "end with its session") {
		t.Errorf("%+v", r)
	}
	wantOnStderr(t, 1, "--allow-permanent", "journal", "recover", file, "--yes", "--force")
	succeed(t, "kv", "list").wantOutput(t, "a\n")
	succeed(t, "journal", "recover", file, "--yes", "--allow-permanent")
	succeed(t, "kv", "list").wantOutput(t, "a\nmember\n")
}

func TestJournalPrint_ShowsTTLs(t *testing.T) {
	dir := t.TempDir()
	cli(t, `{"Op":"put","KV":{"Key":"a","TTL":"1h"}}`, "journal", "write", dir)
	if r := succeed(t, "journal", "print", dir); !strings.Contains(r.out, "TTL 1h") {
		t.Errorf("%+v", r)
	}
}

func TestKVImport_ObjectsToAKeyThatMayBeEphemeral(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "a")
	const record = `{"key":"member","value":"","maybe_ephemeral":true}`
	for strict, status := range []int{0, 1} {
		t.Setenv(cliutil.StrictVariable, fmt.Sprint(strict))
		if r := cli(t, record, "kv", "import"); r.status != status || !strings.Contains(r.err, "may end with its session") {
			t.Errorf("%+v", r)
		}
	}
	if r := cli(t, record, "kv", "import", "--force"); r.status != 0 {
		t.Errorf("%+v", r)
	}
}

func TestMirror_DoesNotSilentlyMakeEphemeralKeysPermanent(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "m/plain")
	for _, behavior := range []string{"delete", "release"} {
		id := strings.TrimSpace(succeed(t, "session", "create", "--behavior", behavior).out)
		l.request("PUT", "/v1/kv/m/"+behavior+"?acquire="+id, "")
	}
	want := func(prefix string) {
		t.Helper()
		succeed(t, "kv", "list", prefix).wantOutput(t, prefix+"plain\n"+prefix+"release\n")
	}
	succeed(t, "mirror", "m/", "--id", "switched", "--to", "here/switched/")
	succeed(t, "jobs", "switch", "switched")
	want("switched/")

	succeed(t, "backup", "set", "--to", filepath.Join(filepath.Dir(l.cfg.DataDir), "backup"))
	succeed(t, "backup", "require", "m/")
	succeed(t, "mirror", "m/", "--id", "ended", "--to", "here/ended/")
	if r := succeed(t, "jobs", "end", "ended"); !strings.Contains(r.err, "backup require") || !strings.Contains(r.err, "permanent") {
		t.Errorf("%+v", r)
	}

	startNodeWithKeys(t, newSingleNode(t), "a")
	consul := "consul://" + l.cfg.HTTP + "/m/"
	succeed(t, "import", "--once", "--from", consul, "--prefix", "once/")
	want("once/")
	succeed(t, "import", "--id", "imported", "--from", consul, "--prefix", "imported/")
	succeed(t, "jobs", "switch", "imported")
	want("imported/")
}

func TestUndoAndRestore_RestoreOrReportEveryStateOfAKey(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "k")
	s, file := newKeyStager(t, l.cfg.HTTP), filepath.Join(t.TempDir(), "all.snap")
	for _, prefix := range []string{"undo/", "restore/"} {
		each := func(fn func(key string, then, now keyState, recreated bool)) {
			for _, then := range keyStates("a") {
				for _, now := range keyStates("a", "b") {
					for _, recreated := range []bool{false, true} {
						fn(fmt.Sprint(prefix, then, now, recreated), then, now, recreated)
					}
				}
			}
		}
		each(func(key string, then, _ keyState, _ bool) { s.move(key, absentKey, then) })
		_, meta, err := s.c.Put(t.Context(), "k", []byte(prefix))
		s.must(err)
		args := []string{"undo", prefix, "--force", "--rev", fmt.Sprint(meta.Index)}
		if prefix == "restore/" {
			succeed(t, "snapshot", "save", file)
			args = []string{"restore", "--from", file, "--prefix", prefix}
		}
		each(func(key string, then, now keyState, recreated bool) {
			if recreated {
				s.move(key, then, absentKey)
				then = absentKey
			}
			s.move(key, then, now)
		})
		r := cli(t, "", append(args, "--yes", "--json")...)
		each(func(key string, then, now keyState, recreated bool) {
			want := then.afterSession()
			if then.kind == "delete" && now != absentKey && now.kind != "delete" && !recreated {
				want = keyState{"permanent", then.value} // its holder has released it
			}
			is, listed := s.state(key), strings.Contains(r.out, key)
			if now.locked() && is != now || is.afterSession() != want && (!now.locked() || !listed) {
				t.Errorf("%s is %v; listed: %v", key, is, listed)
			}
		})
	}
}

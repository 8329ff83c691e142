package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
)

func acquireKeyAt(t *testing.T, address, session, key, value string) {
	t.Helper()
	c, err := client.New(client.Config{Addresses: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, _, err := c.Put(t.Context(), key, []byte(value), client.Acquire(session)); err != nil {
		t.Fatal(err)
	}
}

func TestRestore_KeepsTheHoldersOfASemaphoreInUse(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "s/.lock")
	succeed(t, "kv", "put", "s/idle/.lock", "old")
	file := filepath.Join(t.TempDir(), "all.snap")
	succeed(t, "snapshot", "save", file)
	id := strings.TrimSpace(succeed(t, "session", "create").out)
	acquireKeyAt(t, l.cfg.HTTP, id, "s/"+id, "contender")
	for _, flags := range [][]string{{"--prefix", "s/"}, nil} {
		succeed(t, "kv", "put", "s/.lock", id)
		succeed(t, "kv", "put", "s/idle/.lock", "new")
		r := cli(t, "", append([]string{"restore", "--from", file, "--yes"}, flags...)...)
		for key, want := range map[string]string{"s/.lock": id, "s/idle/.lock": "old"} {
			if got := strings.TrimSpace(succeed(t, "kv", "get", key).out); got != want {
				t.Errorf("%s is %q, want %q, after %+v", key, got, want, r)
			}
		}
	}
}

func TestSend_DoesNotEndLocksAtTheTarget(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "a/k")
	succeed(t, "kv", "put", "--ttl", "1h", "a/expiring", "v")
	id := strings.TrimSpace(succeed(t, "session", "create").out)
	keys := []string{"b/extra", "b/expiring"}
	for _, key := range keys {
		acquireKeyAt(t, l.cfg.HTTP, id, key, "mine")
	}
	for _, flag := range []string{"--dry-run", "--yes"} {
		if r := cli(t, "", "send", "a/", "--to", "here/b/", "--mode", "repair", flag); strings.Count(r.out, "end its lock") != len(keys) {
			t.Errorf("%s: %+v", flag, r)
		}
	}
	for _, key := range keys {
		if r := succeed(t, "kv", "get", key); strings.TrimSpace(r.out) != "mine" {
			t.Errorf("%s: %+v", key, r)
		}
	}
}

func TestMirror_DoesNotForwardAWriteThatRequiresAJournal(t *testing.T) {
	l := newSingleNode(t)
	dir := t.TempDir()
	startNodeWithKeys(t, l, "a/k")
	succeed(t, "mirror", "a/", "--to", "here/b/", "--forward", "--owner", "http://"+l.cfg.HTTP)
	succeed(t, "backup", "set", "--to", dir)
	succeed(t, "backup", "require", "b/state/", "--wait", "10s")
	succeed(t, "kv", "put", "b/other", "v")
	wantOnStderr(t, 1, "requires journals", "kv", "put", "b/state/k", "v")
}

func TestSyncAndRecover_KeepTheHoldersOfASemaphoreInUse(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "s/k")
	id := strings.TrimSpace(succeed(t, "session", "create").out)
	acquireKeyAt(t, l.cfg.HTTP, id, "s/"+id, "contender")
	dir := t.TempDir()
	file := filepath.Join(dir, ".lock")
	const lost = `{"revision":90,"op":"put","key":"s/.lock","flags":0,"value":"eA=="}
{"revision":91,"op":"delete","key":"s/idle/.lock","flags":0,"value":null}
`
	if err := os.WriteFile(file, []byte(lost), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		args      []string
		status    int
		keepsIdle bool
	}{
		"prune":     {[]string{"kv", "sync", t.TempDir(), "s/", "--hidden", "--prune", "--allow-empty", "--force", "--yes"}, 0, false},
		"overwrite": {[]string{"kv", "sync", dir, "s/", "--hidden"}, 1, true},
		"recover":   {[]string{"journal", "recover", file, "--force", "--yes"}, 1, false},
	} {
		succeed(t, "kv", "put", "s/.lock", id)
		succeed(t, "kv", "put", "s/idle/.lock", "idle")
		r := cli(t, "", tc.args...)
		holders := strings.TrimSpace(cli(t, "", "kv", "get", "s/.lock").out)
		keptIdle := cli(t, "", "kv", "get", "s/idle/.lock").status == 0
		if r.status != tc.status || holders != id || keptIdle != tc.keepsIdle {
			t.Errorf("%s: holders %q, kept the idle semaphore: %t, after %+v", name, holders, keptIdle, r)
		}
	}
}

func TestCopies_KeepTheHoldersOfASemaphoreInUse(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "s/.lock")
	source, export := os.Getenv("HOLDFAST_HTTP_ADDR"), succeed(t, "kv", "export", "s/").out
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "other")
	id := strings.TrimSpace(succeed(t, "session", "create").out)
	acquireKeyAt(t, l.cfg.HTTP, id, "s/"+id, "contender")
	for _, args := range [][]string{
		{"kv", "import", "-"},
		{"kv", "cp", "--overwrite", "other", "s/.lock"},
		{"kv", "mv", "s/.lock", "moved"},
		{"send", "s/", "--http-addr", source, "--to", l.cfg.HTTP, "--mode", "overwrite", "--yes"},
	} {
		succeed(t, "kv", "put", "s/.lock", id)
		r := cli(t, export, args...)
		if holders := strings.TrimSpace(cli(t, "", "kv", "get", "s/.lock").out); r.status != 1 || holders != id || !strings.Contains(r.out+r.err, "semaphore") {
			t.Errorf("%v: the holders are %q after %+v", args, holders, r)
		}
	}
}

func TestRestore_SkipsTheHoldersOfADeletedSemaphore(t *testing.T) {
	l, file := newSingleNode(t), filepath.Join(t.TempDir(), "a.snap")
	startNodeWithKeys(t, l, "app/config")
	l.request("PUT", "/v1/kv/app/sem/.lock", "aaaaaaaa-0000-4000-8000-000000000000")
	succeedLines(t, "snapshot save "+file, "kv cp app/sem/.lock earlier")
	id := strings.TrimSpace(succeed(t, "session", "create", "--ttl", "10m").out)
	l.request("PUT", "/v1/kv/app/sem/"+id+"?acquire="+id, "")
	l.request("PUT", "/v1/kv/app/sem/.lock", id)
	succeedLines(t, "kv cp app/sem/.lock latest")
	l.request("DELETE", "/v1/kv/app/?recurse", "")
	if r := cli(t, "", "restore", "--from", file, "--prefix", "app/", "--yes"); !strings.Contains(r.out, "1 conflict") {
		t.Errorf("restore: %+v", r)
	}
	if r := cli(t, "", "kv", "cp", "earlier", "app/sem/.lock"); r.status == 0 || !strings.Contains(r.err, "semaphore") {
		t.Errorf("kv cp: %+v", r)
	}
	succeedLines(t, "kv get app/config", "kv cp latest app/sem/.lock")
}

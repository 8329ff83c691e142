package effectstest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestRestore_KeepsTheHoldersOfASemaphoreInUse(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "s/.lock")
	clitest.Succeed(t, "kv", "put", "s/idle/.lock", "old")
	file := filepath.Join(t.TempDir(), "all.snap")
	clitest.Succeed(t, "snapshot", "save", file)
	id := strings.TrimSpace(clitest.Succeed(t, "session", "create").Out)
	clitest.AcquireKeyAt(t, l.Config.HTTP, id, "s/"+id, "contender")
	for _, flags := range [][]string{{"--prefix", "s/"}, nil} {
		clitest.Succeed(t, "kv", "put", "s/.lock", id)
		clitest.Succeed(t, "kv", "put", "s/idle/.lock", "new")
		r := clitest.Run(t, "", append([]string{"restore", "--from", file, "--yes"}, flags...)...)
		for key, want := range map[string]string{"s/.lock": id, "s/idle/.lock": "old"} {
			if got := strings.TrimSpace(clitest.Succeed(t, "kv", "get", key).Out); got != want {
				t.Errorf("%s is %q, want %q, after %+v", key, got, want, r)
			}
		}
	}
}

func TestSend_DoesNotEndLocksAtTheTarget(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "a/k")
	clitest.Succeed(t, "kv", "put", "--ttl", "1h", "a/expiring", "v")
	id := strings.TrimSpace(clitest.Succeed(t, "session", "create").Out)
	keys := []string{"b/extra", "b/expiring"}
	for _, key := range keys {
		clitest.AcquireKeyAt(t, l.Config.HTTP, id, key, "mine")
	}
	for _, flag := range []string{"--dry-run", "--yes"} {
		if r := clitest.Run(t, "", "copy", "send", "a/", "--to", "here/b/", "--mode", "repair", flag); strings.Count(r.Out, "end its lock") != len(keys) {
			t.Errorf("%s: %+v", flag, r)
		}
	}
	for _, key := range keys {
		if r := clitest.Succeed(t, "kv", "get", key); strings.TrimSpace(r.Out) != "mine" {
			t.Errorf("%s: %+v", key, r)
		}
	}
}

func TestMirror_DoesNotForwardAWriteThatRequiresAJournal(t *testing.T) {
	long.Skip(t)
	l := clitest.NewNode(t)
	dir := t.TempDir()
	clitest.StartNodeWithKeys(t, l, "a/k")
	clitest.Succeed(t, "copy", "mirror", "a/", "--to", "here/b/", "--forward", "--owner", "http://"+l.Config.HTTP)
	clitest.Succeed(t, "backup", "set", "--to", dir)
	clitest.Succeed(t, "backup", "require", "b/state/", "--wait", "10s")
	clitest.Succeed(t, "kv", "put", "b/other", "v")
	clitest.WantOnStderr(t, 1, "requires journals", "kv", "put", "b/state/k", "v")
}

func TestSyncAndRecover_KeepTheHoldersOfASemaphoreInUse(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "s/k")
	id := strings.TrimSpace(clitest.Succeed(t, "session", "create").Out)
	clitest.AcquireKeyAt(t, l.Config.HTTP, id, "s/"+id, "contender")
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
		"prune":     {[]string{"kv", "sync", t.TempDir(), "s/", "--hidden", "--prune", "--allow-empty", "--yes"}, 0, false},
		"overwrite": {[]string{"kv", "sync", dir, "s/", "--hidden"}, 1, true},
		"recover":   {[]string{"backup", "journal", "recover", file, "--force", "--yes"}, 1, false},
	} {
		clitest.Succeed(t, "kv", "put", "s/.lock", id)
		clitest.Succeed(t, "kv", "put", "s/idle/.lock", "idle")
		r := clitest.Run(t, "", tc.args...)
		holders := strings.TrimSpace(clitest.Run(t, "", "kv", "get", "s/.lock").Out)
		keptIdle := clitest.Run(t, "", "kv", "get", "s/idle/.lock").Status == 0
		if r.Status != tc.status || holders != id || keptIdle != tc.keepsIdle {
			t.Errorf("%s: holders %q, kept the idle semaphore: %t, after %+v", name, holders, keptIdle, r)
		}
	}
}

func TestCopies_KeepTheHoldersOfASemaphoreInUse(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "s/.lock")
	source, export := os.Getenv("HOLDFAST_HTTP_ADDR"), clitest.Succeed(t, "kv", "export", "s/").Out
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "other")
	id := strings.TrimSpace(clitest.Succeed(t, "session", "create").Out)
	clitest.AcquireKeyAt(t, l.Config.HTTP, id, "s/"+id, "contender")
	for _, args := range [][]string{
		{"kv", "import", "-", "--allow=mismatch"},
		{"kv", "cp", "--overwrite", "other", "s/.lock"},
		{"kv", "mv", "s/.lock", "moved"},
		{"copy", "send", "s/", "--http-addr", source, "--to", l.Config.HTTP, "--mode", "overwrite", "--yes"},
	} {
		clitest.Succeed(t, "kv", "put", "s/.lock", id)
		r := clitest.Run(t, export, args...)
		if holders := strings.TrimSpace(clitest.Run(t, "", "kv", "get", "s/.lock").Out); r.Status != 1 || holders != id || !strings.Contains(r.Out+r.Err, "semaphore") {
			t.Errorf("%v: the holders are %q after %+v", args, holders, r)
		}
	}
}

func TestRestore_SkipsASemaphoreThatWaitsForARevokedHolder(t *testing.T) {
	l, file := clitest.NewNode(t), filepath.Join(t.TempDir(), "a.snap")
	clitest.StartNodeWithKeys(t, l, "app/config")
	l.Request("PUT", "/v1/kv/app/sem/.lock", "aaaaaaaa-0000-4000-8000-000000000000")
	clitest.SucceedLines(t, "snapshot save "+file, "kv cp app/sem/.lock earlier")
	id := strings.TrimSpace(clitest.Succeed(t, "session", "create", "--ttl", "10m").Out)
	l.Request("PUT", "/v1/kv/app/sem/"+id+"?acquire="+id, "")
	l.Request("PUT", "/v1/kv/app/sem/.lock", id)
	clitest.SucceedLines(t, "kv cp app/sem/.lock latest")
	l.Request("PUT", "/v1/session/revoke/"+id, "")
	l.Request("DELETE", "/v1/kv/app/?recurse", "")
	if r := clitest.Run(t, "", "restore", "--from", file, "--prefix", "app/", "--yes"); !strings.Contains(r.Out, "1 conflict") {
		t.Errorf("restore: %+v", r)
	}
	if r := clitest.Run(t, "", "kv", "cp", "earlier", "app/sem/.lock"); r.Status == 0 || !strings.Contains(r.Err, "semaphore") {
		t.Errorf("kv cp: %+v", r)
	}
	clitest.SucceedLines(t, "kv get app/config", "kv cp latest app/sem/.lock")
}

package cli

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/client"
)

// dirWith creates a directory with the given files.
func dirWith(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, value := range files {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(value), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// wantResult checks the exit status, and that the output or the messages contain all of parts.
func (r cliResult) wantResult(t *testing.T, status int, parts ...string) {
	t.Helper()
	if len(parts) == 0 && r.status != status {
		t.Errorf("want status %d, got %+v", status, r)
	}
	for _, p := range parts {
		if r.status != status || !strings.Contains(r.out+r.err, p) {
			t.Errorf("want status %d and %q, got %+v", status, p, r)
		}
	}
}

// runUntilCleanup runs a command line in the background, and checks that an interrupt stops it cleanly.
func runUntilCleanup(t *testing.T, args ...string) {
	ctx, cancel := context.WithCancel(context.Background())
	status := make(chan int)
	go func() { status <- execute(ctx, args, strings.NewReader(""), io.Discard, io.Discard, nil) }()
	t.Cleanup(func() {
		cancel()
		if s := <-status; s != 0 {
			t.Errorf("%q exited with %d", args, s)
		}
	})
}

func TestKVFiles(t *testing.T) {
	l, management := startBootstrapped(t)
	c, err := client.New(client.Config{Addresses: []string{l.cfg.HTTP}, Token: management})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	put := func(key, value string, opts ...client.WriteOption) {
		if ok, _, err := c.Put(t.Context(), key, []byte(value), opts...); !ok {
			t.Errorf("put %s: %v", key, err)
		}
	}
	kv := func(args ...string) cliResult { return cli(t, "", append([]string{"kv"}, args...)...) }
	// beforeTxn returns the address of a proxy that calls fn before it forwards the nth transaction.
	beforeTxn := func(t *testing.T, n int32, fn func()) string {
		proxy, seen := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: l.cfg.HTTP}), new(atomic.Int32)
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/multiplex" {
				return
			}
			if r.URL.Path == "/v1/txn" && seen.Add(1) == n {
				fn()
			}
			proxy.ServeHTTP(w, r)
		}))
		t.Cleanup(s.Close)
		return "--http-addr=" + s.URL
	}

	t.Run("sync", func(t *testing.T) {
		for _, key := range []string{"app/a", "app/old", "app/d/", "app/gone/", "app/.hidden", "apple"} {
			put(key, "", client.Flags(7))
		}
		dir := dirWith(t, map[string]string{"a": "1\n", "d/b": "2", ".git/config": "x"})
		kv("sync", dir, "app", "--dry-run", "--diff", "--prune").wantResult(t, 0, "update app/a\n    @@ -0,0 +1 @@\n    +1\ncreate app/d/b", "1 to create, 1 to update, 2 to delete", "skipped .git")
		kv("sync", dir, "app").wantResult(t, 0, "1 created, 1 updated, 0 deleted, 0 unchanged, in 1 transaction", "kept 2 keys")
		var report planReport
		if r := kv("sync", dir, "app", "--prune", "--json"); json.Unmarshal([]byte(r.out), &report) != nil || len(report.Changes) != 2 || report.Index == 0 {
			t.Errorf("%+v", r)
		}
		kv("list", "app").wantOutput(t, "app/.hidden\napp/a\napp/d/\napp/d/b\napple\n")
		kv("get", "app/a", "--json").wantResult(t, 0, `"Flags": 7`)
		kv("sync", dir, "app/", "--prune", "--await=all").wantResult(t, 0, "no changes, 2 unchanged")
	})

	t.Run("mistakes with prune delete nothing", func(t *testing.T) {
		put("safe/a", "1")
		other := dirWith(t, map[string]string{"b": "2"})
		kv("sync", "--prune", t.TempDir(), "safe").wantError(t, "--allow-empty")
		kv("sync", "--prune", other+"x", "safe").wantError(t, "no such file")
		kv("sync", "--prune", other, "safe").wantError(t, "--force")
		kv("sync", "--prune", other, "").wantError(t, "prefix is empty")
		kv("sync", "--prune", "", "safe").wantError(t, "directory is empty")
		kv("sync", dirWith(t, map[string]string{"a": "2", "b\n": ""}), "safe").wantError(t, "control character")
		kv("sync", dirWith(t, map[string]string{"a": "2", "b": strings.Repeat("x", 600<<10)}), "safe").wantResult(t, 1, "nothing was changed", "--max-value")
		kv("pull", "--prune", "typo", other).wantError(t, "--allow-empty")
		kv("pull", "--prune", "safe", other).wantError(t, "--force")
		kv("get", "--recurse", "safe").wantOutput(t, "safe/a:1\n")
		kv("pull", "--prune", "--force", "safe", other).wantResult(t, 0, "delete b\ncreate a\n")
		kv("sync", "--prune", "--allow-empty", t.TempDir(), "safe").wantResult(t, 0, "1 deleted")
	})

	t.Run("a concurrent change is kept, and a second run finishes", func(t *testing.T) {
		files := map[string]string{"large": strings.Repeat("x", 500<<10)}
		for i := range 130 {
			files[fmt.Sprintf("%03d", i)] = "v"
		}
		dir := dirWith(t, files)
		kv("sync", dir, "many", "--atomic").wantResult(t, 1, "nothing was changed, because the changes need 3 transactions")
		kv("sync", dir, "many", beforeTxn(t, 2, func() { put("many/129", "theirs") })).
			wantResult(t, 1, "readers can see some changes before others", `129 of 131 changes were applied: another client has changed "many/129"`)
		kv("get", "many/129").wantOutput(t, "theirs\n")
		kv("sync", dir, "many", beforeTxn(t, 1, func() { kv("delete", "many/000") })).wantResult(t, 1, `nothing was changed: another client has changed "many/000"`)
		kv("sync", dir, "many").wantResult(t, 0, "2 created, 1 updated, 0 deleted, 128 unchanged")
	})

	t.Run("locks and hidden keys are kept", func(t *testing.T) {
		var session struct{ ID string }
		if err := json.Unmarshal([]byte(l.request("PUT", "/v1/session/create?token="+management, "")), &session); err != nil {
			t.Fatal(err)
		}
		put("team/a", "1")
		put("team/lock", "me", client.Acquire(session.ID))
		dir := dirWith(t, map[string]string{"a": "1"})
		kv("sync", dir, "team", "--prune").wantResult(t, 0, "no changes", "locked keys are not deleted: team/lock")
		kv("sync", dirWith(t, map[string]string{"lock": "x"}), "team").wantError(t, "locked by session")
		cli(t, "lock: {x: 1}", "kv", "load", "--format=yaml", "-", "team").wantError(t, "locked by session")
		cli(t, `key "team/a" { policy = "write" }`, "acl", "policy", "put", "one", "-")
		token := "--token=" + tokenFrom(t, "acl", "token", "create", "--policy=one").SecretID
		kv("sync", dir, "team", "--prune", token).wantError(t, "needs to read all keys")
		kv("pull", "team", dir, "--prune", token).wantError(t, "needs to read all keys")
		kv("sync", dir, "team", token).wantResult(t, 0, "cannot read all keys")
		kv("sync", dirWith(t, map[string]string{"b": "1"}), "team", token).wantResult(t, 1, "nothing was changed", "ermission")

		cli(t, "{h: [1, 2, 3], m: {x: 1}}", "kv", "load", "--format=yaml", "-", "part").wantResult(t, 0, "5 created")
		for i, c := range []struct{ rules, file string }{
			{`key_prefix "part/" { policy = "write" } key "part/h/2" { policy = "deny" }`, "h: [9]"},
			{`key "part/h/0" { policy = "write" }`, "h: {0: 7}"},
			{`key "part/m" { policy = "write" }`, "m: text"},
		} {
			policy := fmt.Sprint("part", i)
			cli(t, c.rules, "acl", "policy", "put", policy, "-")
			token = "--token=" + tokenFrom(t, "acl", "token", "create", "--policy="+policy).SecretID
			cli(t, c.file, "kv", "load", "--format=yaml", "-", "part", token).wantError(t, "kv load needs to read all keys")
		}
		token = "--token=" + tokenFrom(t, "acl", "token", "create", "--write-prefix=part/m/").SecretID
		cli(t, "x: 2", "kv", "load", "--format=yaml", "-", "part/m", token).wantResult(t, 0, "1 updated")

		t.Setenv("CONSUL_HTTP_TOKEN", "")
		kv("pull", "team", dir, "--prune", "--allow-empty").wantError(t, "needs to read all keys")
	})

	t.Run("load and render", func(t *testing.T) {
		dir := dirWith(t, map[string]string{"a.yml": string(asUTF16(binary.LittleEndian, "\ufeffid: 0042\r\nlist: [1, '1', no]\r\n")), "bad.json": "{\n,}", "x": ""})
		kv("load", filepath.Join(dir, "a.yml"), "doc").wantResult(t, 0, "5 created")
		kv("render", "doc").wantOutput(t, "id: 0042\nlist:\n  - 1\n  - \"1\"\n  - no\n")
		cli(t, `{"list": [2]}`, "kv", "load", "--format=json", "-", "doc").wantResult(t, 0, "1 updated, 2 deleted")
		kv("render", "doc", "--json").wantOutput(t, "{\n  \"id\": \"0042\",\n  \"list\": [\n    2\n  ]\n}\n")
		kv("load", filepath.Join(dir, "bad.json"), "doc").wantError(t, "bad.json: line 2")
		kv("load", filepath.Join(dir, "x"), "doc").wantError(t, "--format")
		kv("render", "doc", "--watch").wantError(t, "--output")
	})

	t.Run("pull reports keys that cannot be files", func(t *testing.T) {
		put("clash/a", "1")
		put("clash/a/b", "2")
		kv("pull", "clash", t.TempDir()).wantResult(t, 1, "create a/b", "cannot update a: the key is also a prefix")
	})

	t.Run("watch", func(t *testing.T) {
		dir, file := filepath.Join(t.TempDir(), "new"), filepath.Join(t.TempDir(), "app.env")
		runUntilCleanup(t, "kv", "pull", "--watch", "live", dir)
		runUntilCleanup(t, "kv", "render", "--watch", "-o", file, "live")
		put("live/a", "1")
		eventually(t, "the files exist", func() bool {
			return fileEquals(filepath.Join(dir, "a"), []byte("1")) && fileEquals(file, []byte("a=1\n"))
		})
		kv("sync", "--prune", "--force", dirWith(t, map[string]string{"b": "2"}), "live")
		eventually(t, "the files are current", func() bool {
			return fileEquals(filepath.Join(dir, "b"), []byte("2")) && fileEquals(file, []byte("b=2\n"))
		})
		if _, err := os.Stat(filepath.Join(dir, "a")); err == nil {
			t.Error("the file of a deleted key remains")
		}
	})
}

// contentsOf returns the contents of a file, or nil if it cannot be read.
func contentsOf(path string) []byte {
	contents, _ := os.ReadFile(path)
	return contents
}

// fileEquals reports whether a file exists and has exactly these contents.
func fileEquals(path string, contents []byte) bool {
	current, err := os.ReadFile(path)
	return err == nil && bytes.Equal(current, contents)
}

// fileHasMode reports whether a file has exactly these permissions.
func fileHasMode(path string, mode os.FileMode) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().Perm() == mode
}

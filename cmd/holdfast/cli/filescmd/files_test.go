package filescmd

import (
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
	"sync"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
)

// runUntilCleanup runs a command line in the background, and checks that an interrupt stops it cleanly.
func runUntilCleanup(t *testing.T, args ...string) {
	ctx, cancel := context.WithCancel(context.Background())
	status := make(chan int)
	go func() { status <- clitest.Execute(ctx, args, strings.NewReader(""), io.Discard, io.Discard, nil) }()
	t.Cleanup(func() {
		cancel()
		if s := <-status; s != 0 {
			t.Errorf("%q exited with %d", args, s)
		}
	})
}

func TestKVFiles(t *testing.T) {
	l, management := clitest.StartBootstrapped(t)
	c, err := client.New(client.Config{Addresses: []string{l.Config.HTTP}, Token: management})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	put := func(key, value string, opts ...client.WriteOption) {
		if ok, _, err := c.Put(t.Context(), key, []byte(value), opts...); !ok {
			t.Errorf("put %s: %v", key, err)
		}
	}
	kv := func(args ...string) clitest.Result { return clitest.Run(t, "", append([]string{"kv"}, args...)...) }
	// beforeDeploy returns the address of a proxy that calls fn before it forwards a deploy.
	beforeDeploy := func(t *testing.T, fn func()) string {
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: l.Config.HTTP})
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/multiplex" {
				return
			}
			if strings.HasPrefix(r.URL.Path, "/v1/deploy/") {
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
		dir := clitest.DirWith(t, map[string]string{"a": "1\n", "d/b": "2", ".git/config": "x"})
		kv("sync", dir, "app", "--dry-run", "--diff", "--prune").WantResult(t, 0, "update app/a\n    @@ -0,0 +1 @@\n    +1\ncreate app/d/b", "1 to create, 1 to update, 2 to delete", "skipped .git")
		kv("sync", dir, "app").WantResult(t, 0, "1 created, 1 updated, 0 deleted, 0 unchanged, in 1 transaction", "kept 2 keys")
		var report planReport
		if r := kv("sync", dir, "app", "--prune", "--json"); json.Unmarshal([]byte(r.Out), &report) != nil || len(report.Changes) != 2 || report.Index == 0 {
			t.Errorf("%+v", r)
		}
		kv("list", "app").WantOutput(t, "app/.hidden\napp/a\napp/d/\napp/d/b\napple\n")
		kv("get", "app/a", "--json").WantResult(t, 0, `"Flags": 7`)
		kv("sync", dir, "app/", "--prune", "--await=all").WantResult(t, 0, "no changes, 2 unchanged")
	})

	t.Run("mistakes with prune delete nothing", func(t *testing.T) {
		put("safe/a", "1")
		other := clitest.DirWith(t, map[string]string{"b": "2"})
		kv("sync", "--prune", t.TempDir(), "safe").WantError(t, "--allow-empty")
		kv("sync", "--prune", other+"x", "safe").WantError(t, "no such file")
		kv("sync", "--prune", other, "safe").WantResult(t, 1, "--allow mass-delete")
		kv("sync", "--prune", other, "").WantError(t, "prefix is empty")
		kv("sync", "--prune", "", "safe").WantError(t, "directory is empty")
		kv("sync", clitest.DirWith(t, map[string]string{"a": "2", "b\n": ""}), "safe").WantError(t, "control character")
		kv("sync", clitest.DirWith(t, map[string]string{"a": "2", "b": strings.Repeat("x", 600<<10)}), "safe").WantResult(t, 1, "nothing was changed", "--max-value")
		kv("pull", "--prune", "typo", other).WantError(t, "--allow-empty")
		kv("pull", "--prune", "safe", other).WantResult(t, 1, "--allow mass-delete")
		kv("get", "--recurse", "safe").WantOutput(t, "safe/a:1\n")
		kv("pull", "--prune", "--force", "safe", other).WantResult(t, 0, "delete b\ncreate a\n")
		kv("sync", "--prune", "--allow-empty", t.TempDir(), "safe").WantResult(t, 0, "1 deleted")
	})

	t.Run("a concurrent change is kept, and a second run finishes", func(t *testing.T) {
		files := map[string]string{"large": strings.Repeat("x", 500<<10)}
		for i := range 130 {
			files[fmt.Sprintf("%03d", i)] = "v"
		}
		dir := clitest.DirWith(t, files)
		kv("sync", dir, "many", beforeDeploy(t, func() { put("many/129", "theirs") })).WantResult(t, 1, `nothing was changed: another client has changed "many/129"`)
		kv("get", "--recurse", "many").WantOutput(t, "many/129:theirs\n")
		kv("sync", dir, "many").WantResult(t, 0, "130 created, 1 updated, 0 deleted, 0 unchanged, in 1 transaction")

		files["large"] = "small"
		dir = clitest.DirWith(t, files)
		kv("sync", dir, "many", beforeDeploy(t, func() { kv("delete", "many/128") })).WantResult(t, 1, `another client has changed "many/128"`)
		kv("sync", dir, "many", "--prune", beforeDeploy(t, func() { put("many/new", "") })).WantResult(t, 1, `another client has changed "many/new"`)
		kv("sync", dir, "many").WantResult(t, 0, "1 created, 1 updated, 0 deleted, 129 unchanged")
	})

	t.Run("keys that a deploy leaves alone may keep changing", func(t *testing.T) {
		beats := 0
		busy := beforeDeploy(t, func() {
			beats++
			put("busy/beat", fmt.Sprint(beats))
			put(fmt.Sprint("busy/status/", beats), "")
		})
		kv("sync", clitest.DirWith(t, map[string]string{"a": "1"}), "busy", busy).WantResult(t, 0, "1 created")
		clitest.Run(t, "a: 2", "kv", "load", "--format=yaml", "-", "busy", busy).WantResult(t, 0, "1 updated")
		kv("sync", clitest.DirWith(t, map[string]string{"a": "3"}), "busy", "--prune", "--exclude=be*", "--exclude=status", busy).WantResult(t, 0, "1 updated, 0 deleted")

		// A new element would become the tail of the list.
		clitest.Run(t, "h: [1]", "kv", "load", "--format=yaml", "-", "busy").WantResult(t, 0, "2 created")
		clitest.Run(t, "h: [2]", "kv", "load", "--format=yaml", "-", "busy", beforeDeploy(t, sync.OnceFunc(func() { put("busy/h/1", "x") }))).
			WantResult(t, 1, `another client has changed "busy/h/1"`)
	})

	t.Run("review, apply and drift", func(t *testing.T) {
		dir := clitest.DirWith(t, map[string]string{"a": "new"})
		review := func(status int) string {
			var report planReport
			if r := kv("sync", dir, "rev", "--exclude=status", "--dry-run", "--exit-code", "--json"); r.Status != status || json.Unmarshal([]byte(r.Out), &report) != nil {
				t.Fatalf("%+v", r)
			}
			return fmt.Sprint("--cas=", report.Revision)
		}
		put("rev/a", "old")
		put("rev/status/1", "")
		for _, hotFix := range []func(){func() { put("rev/switch", "on") }, func() { kv("delete", "rev/switch") }} {
			reviewed := review(5)
			hotFix()
			kv("sync", dir, "rev", "--exclude=status", reviewed).WantResult(t, 1, `nothing was changed: the keys under "rev/" have changed since revision`)
		}
		reviewed := review(5)
		put("elsewhere", "")
		kv("delete", "rev/status/1")
		kv("sync", dir, "rev", "--exclude=status", reviewed).WantResult(t, 0, "1 updated")
		kv("sync", dir, "rev", "--exclude=status", review(0)).WantResult(t, 0, "no changes")
		kv("sync", dir, "rev", "--exit-code").WantError(t, "--dry-run")
	})

	t.Run("a deploy beyond the limit changes nothing", func(t *testing.T) {
		var file strings.Builder
		for i := range command.MaxDeployKeys + 1 {
			fmt.Fprintf(&file, "k%d=1\n", i)
		}
		clitest.Run(t, file.String(), "kv", "load", "--format=env", "-", "huge").WantResult(t, 1, "nothing was changed", "holdfast kv import")
	})

	t.Run("locks and hidden keys are kept", func(t *testing.T) {
		var session struct{ ID string }
		if err := json.Unmarshal([]byte(l.Request("PUT", "/v1/session/create?token="+management, "")), &session); err != nil {
			t.Fatal(err)
		}
		put("team/a", "1")
		put("team/lock", "me", client.Acquire(session.ID))
		dir := clitest.DirWith(t, map[string]string{"a": "1"})
		kv("sync", dir, "team", "--prune").WantResult(t, 0, "no changes", "keep team/lock (locked)")
		kv("sync", clitest.DirWith(t, map[string]string{"lock": "x"}), "team").WantError(t, "locked by session")
		clitest.Run(t, "lock: {x: 1}", "kv", "load", "--format=yaml", "-", "team").WantError(t, "locked by session")
		clitest.Run(t, `key "team/a" { policy = "write" }`, "acl", "policy", "put", "one", "-")
		token := "--token=" + clitest.TokenFrom(t, "acl", "token", "create", "--policy=one").SecretID
		kv("sync", dir, "team", "--prune", token).WantError(t, "needs to read all keys")
		kv("pull", "team", dir, "--prune", token).WantError(t, "needs to read all keys")
		kv("sync", dir, "team", token).WantResult(t, 0, "cannot read all keys")
		edited := clitest.DirWith(t, map[string]string{"a": "2"})
		kv("sync", edited, "team", token, beforeDeploy(t, func() { put("team/a", "3") })).WantResult(t, 1, `another client has changed "team/a"`)
		kv("sync", edited, "team", token, beforeDeploy(t, func() { put("team/hidden", "") })).WantResult(t, 0, "1 updated")
		kv("sync", clitest.DirWith(t, map[string]string{"b": "1"}), "team", token).WantResult(t, 1, "nothing was changed", "ermission")

		clitest.Run(t, "{h: [1, 2, 3], m: {x: 1}}", "kv", "load", "--format=yaml", "-", "part").WantResult(t, 0, "5 created")
		for i, c := range []struct{ rules, file string }{
			{`key_prefix "part/" { policy = "write" } key "part/h/2" { policy = "deny" }`, "h: [9]"},
			{`key "part/h/0" { policy = "write" }`, "h: {0: 7}"},
			{`key "part/m" { policy = "write" }`, "m: text"},
		} {
			policy := fmt.Sprint("part", i)
			clitest.Run(t, c.rules, "acl", "policy", "put", policy, "-")
			token = "--token=" + clitest.TokenFrom(t, "acl", "token", "create", "--policy="+policy).SecretID
			clitest.Run(t, c.file, "kv", "load", "--format=yaml", "-", "part", token).WantError(t, "kv load needs to read all keys")
		}
		token = "--token=" + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=part/m/").SecretID
		clitest.Run(t, "x: 2", "kv", "load", "--format=yaml", "-", "part/m", token).WantResult(t, 0, "1 updated")

		t.Setenv("CONSUL_HTTP_TOKEN", "")
		kv("pull", "team", dir, "--prune", "--allow-empty").WantError(t, "needs to read all keys")
	})

	t.Run("load and render", func(t *testing.T) {
		dir := clitest.DirWith(t, map[string]string{"a.yml": string(clitest.AsUTF16(binary.LittleEndian, "\ufeffid: 0042\r\nlist: [1, '1', no]\r\n")), "bad.json": "{\n,}", "x": ""})
		kv("load", filepath.Join(dir, "a.yml"), "doc").WantResult(t, 0, "5 created")
		kv("render", "doc").WantOutput(t, "id: 0042\nlist:\n  - 1\n  - \"1\"\n  - no\n")
		clitest.Run(t, `{"list": [2]}`, "kv", "load", "--format=json", "-", "doc").WantResult(t, 0, "1 updated, 2 deleted")
		kv("render", "doc", "--json").WantOutput(t, "{\n  \"id\": \"0042\",\n  \"list\": [\n    2\n  ]\n}\n")
		kv("load", filepath.Join(dir, "bad.json"), "doc").WantError(t, "bad.json: line 2")
		kv("load", filepath.Join(dir, "x"), "doc").WantError(t, "--format")
		kv("render", "doc", "--watch").WantError(t, "--output")
	})

	t.Run("pull reports keys that cannot be files", func(t *testing.T) {
		put("clash/a", "1")
		put("clash/a/b", "2")
		kv("pull", "clash", t.TempDir()).WantResult(t, 1, "create a/b", "cannot update a: the key is also a prefix")
	})

	t.Run("watch", func(t *testing.T) {
		dir, file := filepath.Join(t.TempDir(), "new"), filepath.Join(t.TempDir(), "app.env")
		runUntilCleanup(t, "kv", "pull", "--watch", "live", dir)
		runUntilCleanup(t, "kv", "render", "--watch", "-o", file, "live")
		put("live/a", "1")
		clitest.Eventually(t, "the files exist", func() bool {
			return clitest.FileEquals(filepath.Join(dir, "a"), []byte("1")) && clitest.FileEquals(file, []byte("a=1\n"))
		})
		kv("sync", "--prune", "--allow=mass-delete", clitest.DirWith(t, map[string]string{"b": "2"}), "live")
		clitest.Eventually(t, "the files are current", func() bool {
			return clitest.FileEquals(filepath.Join(dir, "b"), []byte("2")) && clitest.FileEquals(file, []byte("b=2\n"))
		})
		if _, err := os.Stat(filepath.Join(dir, "a")); err == nil {
			t.Error("the file of a deleted key remains")
		}
	})
}

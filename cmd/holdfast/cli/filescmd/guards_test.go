package filescmd

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// warningFlag is a writer that records whether it has received a text.
type warningFlag struct {
	text string
	seen atomic.Bool
}

func (w *warningFlag) Write(p []byte) (int, error) {
	if strings.Contains(string(p), w.text) {
		w.seen.Store(true)
	}
	return len(p), nil
}

func TestKVFiles_Guards(t *testing.T) {
	long.Skip(t)
	clitest.StartBootstrapped(t)
	run := func(line string, more ...string) clitest.Result {
		return clitest.Run(t, "", append(strings.Fields(line), more...)...)
	}

	t.Run("a watch keeps the files of keys that become hidden", func(t *testing.T) {
		const all = `key_prefix "w/" { policy = "read" } key "w/never" { policy = "deny" } `
		clitest.Run(t, all, "acl", "policy", "put", "w", "-")
		token := "--token=" + clitest.TokenFrom(t, "acl", "token", "create", "--policy=w").SecretID
		for _, key := range []string{"w/a", "w/b", "w/never"} {
			run("kv put", key, "1")
		}
		dir, file := t.TempDir(), filepath.Join(t.TempDir(), "w.env")
		warnings := []*warningFlag{{text: `"w/b"`}, {text: `"w/b"`}}
		for i, args := range [][]string{{"kv", "pull", "--watch", "--partial", token, "w", dir}, {"kv", "render", "--watch", "--partial", token, "-o", file, "w"}} {
			done := make(chan int)
			go func() {
				done <- clitest.Execute(t.Context(), args, strings.NewReader(""), io.Discard, warnings[i], nil)
			}()
			t.Cleanup(func() { <-done })
		}
		hold := func(a string) bool {
			return clitest.FileEquals(filepath.Join(dir, "a"), []byte(a)) && clitest.FileEquals(filepath.Join(dir, "b"), []byte("1")) && clitest.FileEquals(file, []byte("a="+a+"\nb=1\n"))
		}
		clitest.Eventually(t, "the files exist", func() bool { return hold("1") })
		clitest.Run(t, all+`key "w/b" { policy = "deny" }`, "acl", "policy", "put", "w", "-")
		run("kv put w/a 2")
		clitest.Eventually(t, "both have reacted", func() bool {
			return (warnings[0].seen.Load() && warnings[1].seen.Load()) || clitest.FileEquals(file, []byte("a=2\n"))
		})
		if !hold("1") {
			t.Fatal("the files were changed")
		}
		clitest.Run(t, all, "acl", "policy", "put", "w", "-", "--allow=expose")
		clitest.Eventually(t, "the files are current", func() bool { return hold("2") })
		run("kv delete w/b")
		clitest.Eventually(t, "a real delete is followed", func() bool { return clitest.FileEquals(file, []byte("a=2\n")) })
	})

	t.Run("a watch holds its file once it becomes incomplete", func(t *testing.T) {
		clitest.Run(t, `key_prefix "n/" { policy = "read" } key "n/secret" { policy = "deny" }`, "acl", "policy", "put", "n", "-")
		token := "--token=" + clitest.TokenFrom(t, "acl", "token", "create", "--policy=n").SecretID
		run("kv put n/a 1")
		file := filepath.Join(t.TempDir(), "n.env")
		p := clitest.StartProcess(t, "kv", "render", "--watch", token, "-o", file, "n")
		clitest.Eventually(t, "the file exists", func() bool { return clitest.FileEquals(file, []byte("a=1\n")) })
		clitest.Run(t, "a=2\nsecret=2\n", "kv", "load", "--format=env", "-", "n")
		p.Await("--partial")
		wantFile(t, file, "a=1\n")
		run("kv delete n/secret")
		clitest.Eventually(t, "the file is current", func() bool { return clitest.FileEquals(file, []byte("a=2\n")) })
	})

	t.Run("env names and values suit a shell", func(t *testing.T) {
		clitest.Run(t, `{"db": {"max-conns": 1}, "2fa": 2, "a.b": 3, "é": 4}`, "kv", "load", "--format=json", "-", "names")
		run("kv render --format=env names").WantOutput(t, "_2fa=2\na_b=3\ndb_max_conns=1\n_=4\n")
		run("kv put names/a-b 5")
		run("kv render --format=env names").WantError(t, "both become the variable a_b")
	})

	t.Run("a TTL is a difference", func(t *testing.T) {
		run("kv put --ttl=1h ttl/a 1")
		dir := clitest.DirWith(t, map[string]string{"a": "1"})
		run("kv sync --diff --allow lifetime", dir, "ttl").WantResult(t, 0, "TTL 1h0m0s -> none", "1 updated")
		run("kv sync", dir, "ttl").WantResult(t, 0, "no changes")
	})

	t.Run("a tiny lock delay is not taken for seconds", func(t *testing.T) {
		run("session create --lock-delay=500ns")
		run("session list").WantResult(t, 0, "1µs")
	})

	t.Run("prefixes and sizes", func(t *testing.T) {
		run("kv put top 1")
		run("kv tree /").WantResult(t, 0, "top")
		run("acl token create --write-prefix app/ --read-prefix app/sub/").WantResult(t, 0, `cannot write under "app/sub/"`)
		run("acl token create --read-prefix app/*").WantResult(t, 1, "not a wildcard")
		run("acl token create --read-prefix /").WantError(t, `key_prefix ""`)
		run("kv sync --dry-run", clitest.DirWith(t, map[string]string{"a": strings.Repeat("x", 524289)}), "big").WantResult(t, 1, "524289 > 524288 bytes")
	})

	t.Run("a pipe without a reader can be interrupted", func(t *testing.T) {
		pipe := filepath.Join(t.TempDir(), "pipe")
		if err := syscall.Mkfifo(pipe, 0o600); err != nil {
			t.Fatal(err)
		}
		run("kv put pipe/a 1")
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		done := make(chan int, 1)
		go func() {
			done <- clitest.Execute(ctx, []string{"kv", "render", "-o", pipe, "pipe"}, strings.NewReader(""), io.Discard, io.Discard, nil)
		}()
		select {
		case <-done:
		case <-time.After(time.Minute):
			t.Error("the command ignores the interrupt")
		}
		if f, err := os.OpenFile(pipe, os.O_RDWR, 0); err == nil { // releases the abandoned open
			_ = f.Close()
		}
	})

}

func TestKVFiles_HoldEmptyInput(t *testing.T) {
	clitest.StartBootstrapped(t)
	load := func(text string, flags ...string) clitest.Result {
		return clitest.Run(t, text, append([]string{"kv", "load", "--format=yaml", "-", "app"}, flags...)...)
	}
	const all = "{db: {host: h}, hosts: [a], name: x}"
	load(all).WantResult(t, 0, "4 created")
	for _, text := range []string{"[]", "[null]", "db:", "{db: null, name: y}", "{db: '', name: y}", "{db: [], name: y}", "{hosts: {}, name: y}", "{hosts: ~, name: y}", "name:"} {
		load(text).WantError(t, "--allow-empty")
	}
	load("{hosts: []}", "--prune").WantError(t, "--allow-empty")
	load("[a]").WantError(t, "--prune")
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "name"), []byte("\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	clitest.Run(t, "", "kv", "sync", "--prune", dir, "app").WantError(t, "only empty values")
	load(all).WantResult(t, 0, "no changes")

	load("{db: {}, hosts: []}").WantResult(t, 0, "1 deleted")
	load("db:", "--allow-empty").WantResult(t, 0, "2 deleted")
	load("a: 1\n---\nb: 2\nc: 3", "--document=2").WantResult(t, 0, "2 created")
}

package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
)

// The subtests share one node, because starting it takes most of the time.
func TestEverydayCommands_WorkAgainstANode(t *testing.T) {
	clitest.StartBootstrapped(t)
	t.Run("kv edit", testKVEdit)
	t.Run("kv incr", testKVIncr)
	t.Run("kv tree", testKVTree)
	t.Run("session create", testSessionCreate)
	t.Run("acl token create", testTokenForPrefix)
}

func mustSucceed(t *testing.T, args ...string) string {
	t.Helper()
	r := clitest.Run(t, "", args...)
	if r.Status != 0 {
		t.Fatalf("%q: %+v", args, r)
	}
	return r.Out
}

func testKVEdit(t *testing.T) {
	reader := clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix", "edit/").SecretID
	const holdfast = clitest.FakeAgents + `=1 "$HOLDFAST" `
	t.Setenv("HOLDFAST", os.Args[0])
	t.Setenv("EDITOR", "false")
	for name, c := range map[string]struct {
		old, script, flag string // old is empty if the key does not exist
		want, message     string
		flags             uint64
		kept              string // the text that stays in the file
	}{
		"it's.yaml":       {old: "a", script: `case $1 in */it_s.yaml) echo b >$1; esac`, want: "b", flags: 7, message: "set edit/"},
		"final newline":   {old: "a\n", script: `echo b >$1`, want: "b\n", flags: 7},
		"raw":             {old: "\xff", script: `echo b >$1`, flag: "--raw", want: "b\n", flags: 7},
		"new word":        {script: `echo b >$1`, want: "b"},
		"new text":        {script: `(echo b; echo c) >$1`, want: "b\nc\n"},
		"unchanged":       {old: "a", script: `echo a >$1`, want: "a", flags: 7, message: "not modified"},
		"binary":          {old: "\xff", script: `echo b >$1`, want: "\xff", flags: 7, message: "is not text"},
		"emptied":         {old: "a", script: `: >$1`, want: "a", flags: 7, message: "file is empty"},
		"editor fails":    {old: "a", script: `echo b >$1; false`, want: "a", flags: 7, message: "exit status 1", kept: "b\n"},
		"write is denied": {old: "a", script: `echo b >$1`, flag: "--token=" + reader, want: "a", flags: 7, message: "--flags 7 --ttl 1h0m0s -- 'edit/write is denied' @", kept: "b"},
		"conflict":        {old: "a", script: `echo b >$1; ` + holdfast + `kv put edit/conflict c`, want: "c", message: "(.theirs)", kept: "b"},
		"flags":           {old: "a", script: `echo b >$1; ` + holdfast + `kv put edit/flags a --flags 8`, want: "b", flags: 8},
	} {
		key, dir := "edit/"+name, t.TempDir()
		t.Setenv("TMPDIR", dir)
		t.Setenv("VISUAL", "edit() { "+c.script+"; }; edit")
		if c.old != "" {
			mustSucceed(t, "kv", "put", key, c.old, "--flags", "7", "--ttl", "1h")
		}
		r := clitest.Run(t, "", append([]string{"kv", "edit", key}, strings.Fields(c.flag)...)...)
		var got display.Entry
		_ = json.Unmarshal([]byte(mustSucceed(t, "kv", "get", key, "--json")), &got)
		if string(got.Value) != c.want || got.Flags != c.flags || (got.TTL != "") != (c.flags == 7) || !strings.Contains(r.Out+r.Err, c.message) {
			t.Errorf("%s: the value is %q with flags %d and TTL %q after %+v", name, got.Value, got.Flags, got.TTL, r)
		}
		var kept []byte
		if files, _ := filepath.Glob(dir + "/*/*"); len(files) > 0 {
			kept, _ = os.ReadFile(files[0])
			if r.Status != 1 || !strings.Contains(r.Err, files[0]) {
				t.Errorf("%s: the error does not name %s: %+v", name, files[0], r)
			}
		}
		if string(kept) != c.kept {
			t.Errorf("%s: the file has %q, want %q", name, kept, c.kept)
		}
	}
}

func testKVIncr(t *testing.T) {
	for by, want := range map[string]string{"3": "3", "00": "0", "010": "10", "-010": "-10", "+010": "10", "0x10": "16"} {
		if got := mustSucceed(t, "kv", "incr", "incr/"+by, "--by="+by); strings.TrimSpace(got) != want {
			t.Errorf("--by=%s gives %q, want %s", by, got, want)
		}
	}
	if r := clitest.Run(t, "", "kv", "incr", "incr/010", "--max", "010"); r.Status == 0 || !strings.Contains(r.Err, "above the maximum of 10") {
		t.Errorf("an increment beyond --max: %+v", r)
	}
}

func testKVTree(t *testing.T) {
	for _, key := range []string{"t/a", "t/a-b", "t/a/", "t/a//x", "t/a/y", "t/z"} {
		mustSucceed(t, "kv", "put", key, "v")
	}
	clitest.Run(t, "", "kv", "tree", "t/").WantOutput(t, `t/
├── a
├── a-b
├── a/
│   ├── /
│   │   └── x
│   └── y
└── z

6 keys
`)
	clitest.Run(t, "", "kv", "tree", "t/a", "--depth", "1", "--values").WantOutput(t, "t/\n├── a = v\n├── a-b = v\n└── a/ = v (3 keys)\n\n5 keys\n")
	clitest.Run(t, "", "kv", "tree", "none").WantOutput(t, ".\n\n0 keys\n")
}

func testSessionCreate(t *testing.T) {
	id := strings.TrimSpace(mustSucceed(t, "session", "create", "--name", "deploy", "--node", "web", "--ttl", "90s", "--lock-delay", "0", "--behavior", "delete"))
	if got := strings.Join(strings.Fields(mustSucceed(t, "session", "list")), " "); !strings.Contains(got, id+" deploy web 1m30s delete 0s") {
		t.Errorf("the sessions are %s", got)
	}
	clitest.Run(t, "", "session", "renew", id).WantOutput(t, "renewed session "+id+", whose TTL is 1m30s\n")
	mustSucceed(t, "session", "destroy", id)
	clitest.Run(t, "", "session", "renew", id).WantError(t)
	for _, flag := range []string{"--ttl=0", "--lock-delay=2m", "--behavior=keep"} {
		clitest.Run(t, "", "session", "create", flag).WantError(t, strings.Split(flag, "=")[0])
	}
}

func testTokenForPrefix(t *testing.T) {
	const odd = `a,"${b\c}"/`
	token := clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix", "shared/", "--write-prefix", odd, "--sessions")
	for asked, want := range map[string]int{
		"read shared/x": 0, "write shared/x": 1, "write " + odd + "x": 0, "read a": 1, "write n1 --resource session": 0,
	} {
		if r := clitest.Run(t, "", append([]string{"acl", "can", token.AccessorID}, strings.Fields(asked)...)...); r.Status != want {
			t.Errorf("%s: %+v", asked, r)
		}
	}
	again := clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix", "shared/")
	if len(again.Policies) != 1 || !slices.ContainsFunc(token.Policies, func(l client.Link) bool { return l.Name == again.Policies[0].Name }) {
		t.Fatalf("the policies %v are not among %v", again.Policies, token.Policies)
	}
	clitest.Run(t, `key_prefix "" { policy = "write" }`, "acl", "policy", "put", again.Policies[0].Name, "-", "--allow=expose")
	clitest.Run(t, "", "acl", "token", "create", "--read-prefix", "shared/").WantError(t, "has been edited")
	clitest.Run(t, "", "acl", "token", "create", "--read-prefix", "a/", "--root", "team/").WantError(t, "outside --root")
}

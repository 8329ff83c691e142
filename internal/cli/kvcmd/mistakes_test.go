package kvcmd

import (
	"encoding/json"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestKV_GuardsAgainstLikelyMistakes(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l)
	for _, c := range []struct{ line, cause, flag string }{
		{"kv load --prune --yes cut.env app", "2 of the 3 keys", "--force"},
		{"kv sync --prune --yes one app", "2 of the 3 keys", "--force"},
		{"kv pull --prune --yes apple three", "2 of the 3 files", "--force"},
		{"kv pull / out", "every key", "--all"},
		{"kv render /", "every key", "--all"},
		{"kv sync one /", "every key", "--all"},
		{"kv load cut.env /", "every key", "--all"},
		{`kv export ""`, "whole store", "--all"},
		{"kv export app", `also matches "apple/"`, "--all"},
		{"kv delete --recurse --yes app", `also matches "apple/"`, "--all"},
		{"kv mv --recurse --yes app new", `also matches "apple/"`, "--all"},
		{"kv import -", "no records", "--allow-empty"},
		{"kv mv --recurse --yes app/ /", "top level", "--allow-empty"},
		{"kv cp --recurse --yes app/ env//", "empty segment", "--allow-empty"},
		{"kv sync one env//", "empty segment", "--allow-empty"},
		{"kv load cut.env env//app", "empty segment", "--allow-empty"},
		{"kv import - --prefix env//", "empty segment", "--allow-empty"},
		{"kv put env//a 1", "empty segment", "--allow-empty"},
		{"kv load blank.env app", "no value for app/b", "--allow-empty"},
		{"kv put app/a -", "erases", "--allow-empty"},
		{`kv put app/a ""`, "erases", "--allow-empty"},
	} {
		t.Run(c.line, func(t *testing.T) {
			reset := func() {
				for _, key := range []string{"app/a", "app/b", "app/c", "apple/a"} {
					l.Request("PUT", "/v1/kv/"+key, "1")
				}
				t.Chdir(clitest.DirWith(t, map[string]string{
					"blank.env": "a=1\nb=", "cut.env": "a=1", "one/a": "1", "three/a": "1", "three/b": "1", "three/c": "1",
				}))
			}
			reset()
			t.Setenv(cliutil.StrictVariable, "1")
			clitest.WantLine(t, c.line, 1, c.cause).WantResult(t, 1, c.flag)
			t.Setenv(cliutil.StrictVariable, "")
			clitest.WantLine(t, c.line, 0, c.cause) // The cause remains, so the first run has changed nothing.
			reset()
			t.Setenv(cliutil.StrictVariable, "1")
			clitest.WantLine(t, c.line+" "+c.flag, 0, "")
		})
	}
}

func TestKV_ReportsLostAttributes(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "s/k")
	t.Chdir(clitest.DirWith(t, map[string]string{"a.env": "a=1", "dir/a": "1"}))
	clitest.WantLine(t, "kv put --ttl 1h --flags 42 app/a 1", 0, "")
	clitest.WantLine(t, "kv sync dir app", 0, "no longer expire: app/a")
	clitest.WantLine(t, "kv load a.env app", 0, "flags that another client has set: app/a")

	var session struct{ ID string }
	if err := json.Unmarshal([]byte(clitest.Succeed(t, "session", "create", "--json").Out), &session); err != nil {
		t.Fatal(err)
	}
	l.Request("PUT", "/v1/kv/s/k2?acquire="+session.ID, "1")
	if r := clitest.Succeed(t, "kv", "cp", "s/k", "unlocked"); r.Err != "" {
		t.Errorf("a key without a lock causes %q", r.Err)
	}
	for _, line := range []string{"kv cp s/k2 copy", "kv cp --recurse s/ t/", "kv export s/", "kv delete --recurse s/"} {
		clitest.WantLine(t, line, 0, "a session holds s/k2")
	}
}

func TestOutput_KeepsFilesThatCannotBeRecreated(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	t.Chdir(clitest.DirWith(t, map[string]string{"state.db": strings.Repeat("\x00", 16) + "\xed\xda\x0c\xed", "tls.key": "-----BEGIN EC PRIVATE KEY-----\n"}))
	clitest.WantLine(t, "journal keygen age.key", 0, "")
	writers := map[string]string{"snap": "snapshot save ", "export": "kv export -o ", "bundle": "support-bundle ", "yaml": "kv render app -o "}
	for file, line := range writers {
		clitest.WantLine(t, line+file, 0, "")
		clitest.WantLine(t, line+file, 0, "")
	}
	keeps := func(line, file, text string) {
		t.Helper()
		before, _ := os.ReadFile(file)
		if clitest.WantLine(t, line+file, 1, text); !clitest.FileEquals(file, before) {
			t.Errorf("%s%s has replaced the file", line, file)
		}
	}
	for own, line := range writers {
		for _, file := range []string{"snap", "age.key", "tls.key", "state.db"} {
			t.Setenv(cliutil.StrictVariable, map[string]string{"snap": "1"}[file]) // Other scripts may reuse a snapshot's name.
			if file != own {
				keeps(line, file, "name another file")
			}
		}
	}
	clitest.WantLine(t, "journal keygen -", 1, "name a file")
}

func TestOutput_IsPrivateOrWarns(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	t.Chdir(t.TempDir())
	defer syscall.Umask(syscall.Umask(0o022))
	for _, c := range []struct {
		strict, line, file string
		mode               os.FileMode
		warns              bool
	}{
		{"", "kv render app", "a", 0o644, true},
		{"", "kv export", "a", 0o644, true},
		{"1", "kv render app", "b", 0o600, false},
		{"1", "kv render app --mode 0644", "b", 0o644, false},
	} {
		t.Setenv(cliutil.StrictVariable, c.strict)
		r := clitest.WantLine(t, c.line+" -o "+c.file, 0, "")
		if info, err := os.Stat(c.file); err != nil || info.Mode() != c.mode || strings.Contains(r.Err, "all users") != c.warns {
			t.Errorf("%+v: got %v, %v and %q", c, info, err, r.Err)
		}
	}
}

func TestKVImport_NamesKeysThatLoseTheirTTL(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/plain")
	for _, key := range []string{"first", "kept", "last", "other"} {
		clitest.Succeed(t, "kv", "put", "--ttl", "1h", "app/"+key, "1")
	}
	input := `{"key":"first"}{"key":"kept","ttl":"1h"}{"key":"new"}` + strings.Repeat(`{"key":"plain"}`, 200) + `{"key":"last"}`
	clitest.Run(t, input, "kv", "import", "--prefix", "app/").WantResult(t, 0, `2 keys will no longer expire, such as "app/first"`)
}

func TestFlags_EmptyValuesThatSelectADefaultAreReported(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	clitest.WantLine(t, "kv history app/a --since=", 0, "--since is empty")
	t.Setenv(cliutil.StrictVariable, "1")
	for _, line := range []string{
		"kv history app/a --since", "kv history app/a --until", "backup set --to", "backup set --keep",
		"kv export app/ --output", "kv import --prefix", "kv get app/a --http-addr",
	} {
		clitest.WantLine(t, line+"=", 1, line[strings.Index(line, "--"):]+" is empty")
	}
}

func TestTxn_GuardsDeleteTree(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "apple/a", "db/a", "db2/a")
	t.Chdir(clitest.DirWith(t, map[string]string{
		"missing": `[{"KV":{"Verb":"delete-tree"}}]`,
		"app":     `[{"KV":{"Verb":"delete-tree","Key":"app"}}]`,
		"db":      `[{"KV":{"Verb":"delete-tree","Key":"db/"}}]`,
	}))
	clitest.WantGuarded(t, "txn app", `also matches "apple/"`)
	clitest.WantNoWarning(t, "txn db", "txn missing --all")
	clitest.WantGuarded(t, "txn missing", "every key")
}

func TestExcept_GuardsCommaLists(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a/k", "app/b/k", "app/ou=a,dc=b/k")
	clitest.WantGuarded(t, "send app/ --to here/x/ --except app/a/,b/", "repeat --except")
	clitest.WantGuarded(t, "send app/ --to here/y/ --except app/a,app/b", "repeat --except")
	clitest.WantNoWarning(t, "send app/ --to here/z/ --except app/a/ --except app/ou=a,dc=b/")
}

func TestExclude_GuardsPatternsThatMatchNothing(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "app/secret", "web/a", "web/web/secret", "web/x,y")
	dir := clitest.DirWith(t, map[string]string{"c/a": "1", "c/private/k": "1", "c/x,y": "1", "n/a": "1", "n/n/k": "1"})
	t.Chdir(dir)
	for line, cause := range map[string]string{
		"kv sync c k/ --exclude private,*.md":    "repeat --exclude",
		"kv pull app/ d --exclude a,secret":      "repeat --exclude",
		"kv sync ./c/ k/ --exclude c/private":    `write "/private"`,
		"kv sync c k/ --exclude k/private/":      `write "/private"`,
		"kv sync c k/ --exclude " + dir + "/c/a": `write "/a"`,
		"kv pull app/ d --exclude app/secret":    `write "/secret"`,
		"kv pull app/ d --exclude ./d/local":     `write "/local"`,
	} {
		clitest.WantGuarded(t, line, cause)
	}
	clitest.WantNoWarning(t,
		"kv sync c k/ --exclude /private --exclude x,y --exclude .git",
		"kv sync n n/ --exclude n/k",
		"kv pull web/ e --exclude web/secret --exclude x,y",
	)
}

func TestPolicyPut_GuardsDenyRulesThatProtectNothing(t *testing.T) {
	l := clitest.StartWithACL(t, "--bootstrap-expect=1")
	l.Request("GET", "/readyz", "")
	l.WaitMember()
	t.Setenv("CONSUL_HTTP_TOKEN", clitest.TokenFrom(t, "acl", "bootstrap").SecretID)
	t.Chdir(clitest.DirWith(t, map[string]string{
		"exact": `key "app/secret/" { policy = "deny" }`,
		"star":  `key_prefix "app/secret/*" { policy = "deny" }`,
		"right": `key "a" { policy = "deny" } key "b/" { policy = "deny" } key_prefix "b/" { policy = "deny" }`,
	}))
	clitest.WantGuarded(t, "acl policy put p exact", `write key_prefix "app/secret/"`)
	clitest.WantGuarded(t, "acl policy put p star", `write key_prefix "app/secret/"`)
	clitest.WantNoWarning(t, "acl policy put p right", "acl policy put p exact --allow-wider")
}

func TestKVDelete_GuardsAHeldKey(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "k")
	var session struct{ ID string }
	if err := json.Unmarshal([]byte(clitest.Succeed(t, "session", "create", "--json").Out), &session); err != nil {
		t.Fatal(err)
	}
	l.Request("PUT", "/v1/kv/k1?acquire="+session.ID, "1")
	l.Request("PUT", "/v1/kv/k2?acquire="+session.ID, "1")
	clitest.WantGuarded(t, "kv delete k1", "holdfast session destroy "+session.ID)
	clitest.WantNoWarning(t, "kv delete k", "kv delete absent", "kv delete k2 --force")
}

func TestTxn_GuardsAMissingValue(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "k")
	t.Chdir(clitest.DirWith(t, map[string]string{"ops": `[{"KV":{"Verb":"set","Key":"k"}}]`}))
	clitest.WantGuarded(t, "txn ops", "erases")
	clitest.WantNoWarning(t, "txn ops", "kv put k 1", "txn ops --allow-empty")
}

func TestRepair_GuardsAddingATTLToAPermanentKey(t *testing.T) {
	clitest.StartStrictWithKeys(t, "copy/a")
	clitest.SucceedLines(t, "kv put app/a 1 --ttl 1h")
	const repair = "send app/ --to here/copy/ --mode repair --yes"
	clitest.WantLine(t, repair, 1, "are permanent")
	clitest.SucceedLines(t, repair+" --force")
}

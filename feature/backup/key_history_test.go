package backup_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestKVHistory_ListsTheChangesThatARestoreHasDiscarded(t *testing.T) {
	long.Skip(t)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "other")
	file := filepath.Join(t.TempDir(), "file")
	clitest.Succeed(t, "backup", "set", "--to", filepath.Join(t.TempDir(), "backup"))
	put := func(key, value string) {
		clitest.Succeed(t, "kv", "put", key, value, "--journaled", "backup", "--wait", "1m")
	}
	put("k", "1")
	put("same", "1")
	clitest.Succeed(t, "snapshot", "save", file)
	put("k", "2")
	put("late", "1")
	clitest.Succeed(t, "snapshot", "restore", file, "--yes")
	put("other", "2")
	for key, want := range map[string]string{"k": "put1 put2 put1 ", "late": "delete put1 ", "same": "put1 "} {
		r, got := clitest.Run(t, "", "kv", "history", "--json", key), ""
		var list []display.Change
		_ = json.Unmarshal([]byte(r.Out), &list)
		for _, ch := range list {
			got += string(ch.Op) + string(ch.KV.Value) + " "
		}
		if got != want {
			t.Errorf("%s: got %q, want %q: %s", key, got, want, r.Err)
		}
	}
}

func TestKVHistory_ContinuesInTheBackup(t *testing.T) {
	long.Skip(t)
	l := clitest.NewNode(t)
	l.Config.History.Age, l.Config.History.Changes = time.Second, 5
	clitest.StartNodeWithKeys(t, l, "other")
	clitest.Succeed(t, "backup", "set", "--to", filepath.Join(filepath.Dir(l.Config.DataDir), "backup"))
	one, two := clitest.PutNow(l, "k", "one"), clitest.PutNow(l, "k", "two")
	clitest.PutNow(l, "k", "three")
	clitest.PutNow(l, "gone", "once")
	clitest.Succeed(t, "kv", "delete", "gone", "--reason", "slip")
	deleted := clitest.PutNow(l, "other", "2")
	clitest.Succeed(t, "kv", "put", "dir/sub/a", "1")
	full := clitest.PutNow(l, "dir/sub/b", "2")
	clitest.Succeed(t, "kv", "delete", "--recurse", "dir/")
	refilled := clitest.PutNow(l, "dir/sub/b", "3")
	var last display.WriteReport
	_ = json.Unmarshal([]byte(clitest.Succeed(t, "kv", "put", "dir/late", "4", "--json", "--journaled", "backup", "--wait", "1m").Out), &last)
	clitest.Eventually(t, "history is compacted", func() bool {
		clitest.PutNow(l, "other", time.Now().String())
		return strings.Contains(clitest.Run(t, "", "kv", "export", "k", "--rev", fmt.Sprint(last.Index)).Err, "compacted")
	})
	wantValues := func(want, note string, args ...string) {
		t.Helper()
		r := clitest.Succeed(t, append([]string{"kv", "history", "--json"}, args...)...)
		var list []display.Change
		if err := json.Unmarshal([]byte(r.Out), &list); err != nil {
			t.Fatal(err)
		}
		var values []string
		for _, ch := range list {
			values = append(values, string(ch.KV.Value))
		}
		if got := strings.Join(values, ","); got != want || !strings.Contains(r.Err, note) {
			t.Errorf("%q: got %s, want %s: %s", args, got, want, r.Err)
		}
	}
	wantValues("three,two,one", "the backup reach back to", "k")
	wantValues("three,two", "--limit 2", "k", "--limit", "2")
	wantValues("two", "", "k", "--since", one, "--until", two)
	wantValues("three,two,one", "", "k", "--since", "1h ago")
	wantValues(",once", "", "gone")
	if r := clitest.Succeed(t, "kv", "get", "k", "--at", one); r.Out != "one\n" {
		t.Errorf("%+v", r)
	}
	if r := clitest.Run(t, "", "kv", "get", "gone", "--at", deleted); r.Status != 1 || !strings.Contains(r.Err, "did not exist") {
		t.Errorf("%+v", r)
	}
	for want, args := range map[string][]string{
		"":                           {"--recurse", "--at", one},
		"dir/sub/a:1\ndir/sub/b:2\n": {"--recurse", "--at", full},
		"dir/sub/b:3\n":              {"--recurse", "--at", refilled},
		"dir/sub/\n":                 {"--keys", "--separator=/", "--at", full},
	} {
		if r := clitest.Run(t, "", append([]string{"kv", "get", "dir/"}, args...)...); r.Status != 0 || r.Out != want {
			t.Errorf("%q: %+v", args, r)
		}
	}
	clitest.Run(t, "", "undo", "", "--author", "reason:slip").WantError(t, "has been compacted and was not searched")

	clitest.Succeed(t, "backup", "off", "--allow", "weaken-backup")
	wantValues("three", "The cluster has no backup", "k")
}

func TestKVHistory_ContinuesPastAGapInTheBackup(t *testing.T) {
	long.Skip(t)
	l := clitest.NewNode(t)
	l.Config.History.Age, l.Config.History.Changes = time.Second, 5
	clitest.StartNodeWithKeys(t, l, "other")
	backup := filepath.Join(t.TempDir(), "backup")
	put := func(key, value string) {
		clitest.Succeed(t, "kv", "put", key, value, "--journaled", "backup", "--wait", "1m")
	}
	clitest.Succeed(t, "backup", "set", "--to", backup)
	for _, key := range []string{"k", "same", "gone"} {
		put(key, "1")
		put(key, "2")
	}
	clitest.Succeed(t, "backup", "off", "--allow", "weaken-backup")
	compact := func() {
		var written display.WriteReport
		_ = json.Unmarshal([]byte(clitest.Succeed(t, "kv", "put", "other", time.Now().String(), "--json").Out), &written)
		clitest.Eventually(t, "history is compacted", func() bool {
			clitest.Succeed(t, "kv", "put", "other", time.Now().String())
			return strings.Contains(clitest.Run(t, "", "kv", "export", "k", "--rev", fmt.Sprint(written.Index)).Err, "compacted")
		})
	}
	compact() // the writer stops meanwhile
	clitest.Succeed(t, "kv", "put", "k", "3")
	clitest.Succeed(t, "kv", "delete", "gone")
	compact()
	clitest.Run(t, "", "backup", "set", "--to", backup)
	put("k", "4")
	for key, want := range map[string]string{"k": "put4 put3 put2 put1 ", "same": "put2 put1 ", "gone": "delete put2 put1 "} {
		r, got := clitest.Run(t, "", "kv", "history", "--json", key), ""
		var list []display.Change
		_ = json.Unmarshal([]byte(r.Out), &list)
		for _, ch := range list {
			got += string(ch.Op) + string(ch.KV.Value) + " "
		}
		if got != want || !strings.Contains(r.Err, "has a gap") {
			t.Errorf("%s: got %q, want %q: %s", key, got, want, r.Err)
		}
	}
}

func TestKVGet_AuthorizesAPrefixInTheBackup(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithACLs(t, "app/a", "app/secret", "other")
	clitest.Succeed(t, "backup", "set", "--to", filepath.Join(t.TempDir(), "backup"))
	var last display.WriteReport
	_ = json.Unmarshal([]byte(clitest.SucceedLines(t, "kv put other 2 --json --journaled backup --wait 1m")), &last)
	clitest.Run(t, `key_prefix "app/" {policy="read"} key "app/secret" {policy="deny"}`, "acl", "policy", "put", "team", "-")
	team := clitest.TokenFrom(t, "acl", "token", "create", "--policy=team").SecretID
	rooted := clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix=app/", "--root=app/").SecretID
	clitest.SucceedLines(t, "snapshot save f", "snapshot restore f --yes") // This discards history.
	clitest.WantLine(t, fmt.Sprint("kv get --recurse app/ --token ", team, " --rev ", last.Index), 1, "The backup cannot be used")
	if got := clitest.SucceedLines(t, fmt.Sprint("kv list --token ", rooted, " --rev ", last.Index)); got != "a\nsecret" {
		t.Errorf("got %q", got)
	}
}

func TestKVHistory_DoesNotSkipToARestoredChangeAtItsLimit(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithKeys(t, "other")
	clitest.SucceedLines(t, "backup set --wait 1m --to "+t.TempDir(), "kv put k v0", "snapshot save file", "kv put k v1 --journaled backup --wait 1m",
		"snapshot restore file --yes", "kv put k v2 --journaled backup --wait 1m")
	clitest.WantLine(t, "kv history k --limit 2", 0, "is a full restore")
}

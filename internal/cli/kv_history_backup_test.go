package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/cli/display"
)

func TestKVHistory_ListsTheChangesThatARestoreHasDiscarded(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "other")
	file := filepath.Join(t.TempDir(), "file")
	succeed(t, "backup", "set", "--to", filepath.Join(t.TempDir(), "backup"))
	put := func(key, value string) { succeed(t, "kv", "put", key, value, "--journaled", "backup", "--wait", "1m") }
	put("k", "1")
	put("same", "1")
	succeed(t, "snapshot", "save", file)
	put("k", "2")
	put("late", "1")
	succeed(t, "snapshot", "restore", file)
	put("other", "2")
	for key, want := range map[string]string{"k": "put1 put2 put1 ", "late": "delete put1 ", "same": "put1 "} {
		r, got := cli(t, "", "kv", "history", "--json", key), ""
		var list []display.Change
		_ = json.Unmarshal([]byte(r.out), &list)
		for _, ch := range list {
			got += string(ch.Op) + string(ch.KV.Value) + " "
		}
		if got != want {
			t.Errorf("%s: got %q, want %q: %s", key, got, want, r.err)
		}
	}
}

func TestKVHistory_ContinuesInTheBackup(t *testing.T) {
	l := newSingleNode(t)
	l.cfg.History.Age, l.cfg.History.Changes = time.Second, 5
	startNodeWithKeys(t, l, "other")
	succeed(t, "backup", "set", "--to", filepath.Join(filepath.Dir(l.cfg.DataDir), "backup"))
	one, two := putNow(l, "k", "one"), putNow(l, "k", "two")
	putNow(l, "k", "three")
	putNow(l, "gone", "once")
	succeed(t, "kv", "delete", "gone", "--reason", "slip")
	deleted := putNow(l, "other", "2")
	succeed(t, "kv", "put", "dir/sub/a", "1")
	full := putNow(l, "dir/sub/b", "2")
	succeed(t, "kv", "delete", "--recurse", "dir/")
	refilled := putNow(l, "dir/sub/b", "3")
	var last display.WriteReport
	_ = json.Unmarshal([]byte(succeed(t, "kv", "put", "dir/late", "4", "--json", "--journaled", "backup", "--wait", "1m").out), &last)
	eventually(t, "history is compacted", func() bool {
		putNow(l, "other", time.Now().String())
		return strings.Contains(cli(t, "", "kv", "export", "k", "--rev", fmt.Sprint(last.Index)).err, "compacted")
	})
	wantValues := func(want, note string, args ...string) {
		t.Helper()
		r := succeed(t, append([]string{"kv", "history", "--json"}, args...)...)
		var list []display.Change
		if err := json.Unmarshal([]byte(r.out), &list); err != nil {
			t.Fatal(err)
		}
		var values []string
		for _, ch := range list {
			values = append(values, string(ch.KV.Value))
		}
		if got := strings.Join(values, ","); got != want || !strings.Contains(r.err, note) {
			t.Errorf("%q: got %s, want %s: %s", args, got, want, r.err)
		}
	}
	wantValues("three,two,one", "the backup reach back to", "k")
	wantValues("three,two", "--limit 2", "k", "--limit", "2")
	wantValues("two", "", "k", "--since", one, "--until", two)
	wantValues("three,two,one", "", "k", "--since", "1h ago")
	wantValues(",once", "", "gone")
	if r := succeed(t, "kv", "get", "k", "--at", one); r.out != "one\n" {
		t.Errorf("%+v", r)
	}
	if r := cli(t, "", "kv", "get", "gone", "--at", deleted); r.status != 1 || !strings.Contains(r.err, "did not exist") {
		t.Errorf("%+v", r)
	}
	for want, args := range map[string][]string{
		"":                           {"--recurse", "--at", one},
		"dir/sub/a:1\ndir/sub/b:2\n": {"--recurse", "--at", full},
		"dir/sub/b:3\n":              {"--recurse", "--at", refilled},
		"dir/sub/\n":                 {"--keys", "--separator=/", "--at", full},
	} {
		if r := cli(t, "", append([]string{"kv", "get", "dir/"}, args...)...); r.status != 0 || r.out != want {
			t.Errorf("%q: %+v", args, r)
		}
	}
	cli(t, "", "undo", "", "--author", "reason:slip").wantError(t, "has been compacted and was not searched")

	succeed(t, "backup", "off")
	wantValues("three", "The cluster has no backup", "k")
}

func TestKVHistory_ContinuesPastAGapInTheBackup(t *testing.T) {
	l := newSingleNode(t)
	l.cfg.History.Age, l.cfg.History.Changes = time.Second, 5
	startNodeWithKeys(t, l, "other")
	backup := filepath.Join(t.TempDir(), "backup")
	put := func(key, value string) { succeed(t, "kv", "put", key, value, "--journaled", "backup", "--wait", "1m") }
	succeed(t, "backup", "set", "--to", backup)
	for _, key := range []string{"k", "same", "gone"} {
		put(key, "1")
		put(key, "2")
	}
	succeed(t, "backup", "off")
	compact := func() {
		var written display.WriteReport
		_ = json.Unmarshal([]byte(succeed(t, "kv", "put", "other", time.Now().String(), "--json").out), &written)
		eventually(t, "history is compacted", func() bool {
			succeed(t, "kv", "put", "other", time.Now().String())
			return strings.Contains(cli(t, "", "kv", "export", "k", "--rev", fmt.Sprint(written.Index)).err, "compacted")
		})
	}
	compact() // the writer stops meanwhile
	succeed(t, "kv", "put", "k", "3")
	succeed(t, "kv", "delete", "gone")
	compact()
	cli(t, "", "backup", "set", "--to", backup)
	put("k", "4")
	for key, want := range map[string]string{"k": "put4 put3 put2 put1 ", "same": "put2 put1 ", "gone": "delete put2 put1 "} {
		r, got := cli(t, "", "kv", "history", "--json", key), ""
		var list []display.Change
		_ = json.Unmarshal([]byte(r.out), &list)
		for _, ch := range list {
			got += string(ch.Op) + string(ch.KV.Value) + " "
		}
		if got != want || !strings.Contains(r.err, "has a gap") {
			t.Errorf("%s: got %q, want %q: %s", key, got, want, r.err)
		}
	}
}

func TestKVGet_AuthorizesAPrefixInTheBackup(t *testing.T) {
	startStrictWithACLs(t, "app/a", "app/secret", "other")
	succeed(t, "backup", "set", "--to", filepath.Join(t.TempDir(), "backup"))
	var last display.WriteReport
	_ = json.Unmarshal([]byte(succeedLines(t, "kv put other 2 --json --journaled backup --wait 1m")), &last)
	cli(t, `key_prefix "app/" {policy="read"} key "app/secret" {policy="deny"}`, "acl", "policy", "put", "team", "-")
	team := tokenFrom(t, "acl", "token", "create", "--policy=team").SecretID
	rooted := tokenFrom(t, "acl", "token", "create", "--read-prefix=app/", "--root=app/").SecretID
	succeedLines(t, "snapshot save f", "snapshot restore f --yes") // This discards history.
	wantLine(t, fmt.Sprint("kv get --recurse app/ --token ", team, " --rev ", last.Index), 1, "The backup cannot be used")
	if got := succeedLines(t, fmt.Sprint("kv list --token ", rooted, " --rev ", last.Index)); got != "a\nsecret" {
		t.Errorf("got %q", got)
	}
}

func TestKVGet_DoesNotTakeAnOlderNodesHistoryForTheBackup(t *testing.T) {
	newStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		switch w.Header().Set("X-Holdfast-Oldest", "9"); r.URL.Path {
		case "/v1/history/a":
			return false
		case "/v1/history/gone":
			w.WriteHeader(http.StatusNotFound)
		default:
			http.Error(w, `{"error":"compacted","message":"compacted"}`, http.StatusGone)
		}
		return true
	})
	for _, args := range []string{"a --recurse", "gone --recurse", "gone"} {
		wantLine(t, "kv get --rev 5 "+args, 1, "too old")
	}
}

func TestKVHistory_DoesNotSkipToARestoredChangeAtItsLimit(t *testing.T) {
	startStrictWithKeys(t, "other")
	succeedLines(t, "backup set --wait 1m --to "+t.TempDir(), "kv put k v0", "snapshot save file", "kv put k v1 --journaled backup --wait 1m",
		"snapshot restore file --yes", "kv put k v2 --journaled backup --wait 1m")
	wantLine(t, "kv history k --limit 2", 0, "is a full restore")
}

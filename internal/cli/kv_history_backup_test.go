package cli

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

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
	eventually(t, "history is compacted", func() bool {
		putNow(l, "other", time.Now().String())
		return strings.Contains(cli(t, "", "kv", "get", "k", "--recurse", "--at", deleted).err, "compacted")
	})
	wantValues := func(want, note string, args ...string) {
		t.Helper()
		r := succeed(t, append([]string{"kv", "history", "--json"}, args...)...)
		var list []kvChange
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
	cli(t, "", "undo", "", "--author", "reason:slip").wantError(t, "has been compacted and was not searched")

	succeed(t, "backup", "off")
	wantValues("three", "The cluster has no backup", "k")
}

package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
)

func TestJournalRecover_KeepsNewerValuesThanThoseOfASetAsideFile(t *testing.T) {
	for name, recordsFork := range map[string]bool{"current file": true, "file of an earlier release": false} {
		t.Run(name, func(t *testing.T) {
			l := newSingleNode(t)
			startNodeWithKeys(t, l, "changed", "deleted", "lost", "obsolete")
			c, err := client.New(client.Config{Addresses: []string{l.cfg.HTTP}})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			_, meta, err := c.Put(t.Context(), "shared", []byte("1"))
			if err != nil {
				t.Fatal(err)
			}
			succeed(t, "kv", "put", "changed", "newer")
			succeed(t, "kv", "delete", "deleted")

			revision, after := meta.Index, ""
			if recordsFork { // The first lost revisions need not have changed a key.
				revision, after = meta.Index+10, fmt.Sprintf(`,"after":%d`, meta.Index)
			}
			var lines strings.Builder
			for _, change := range []string{"put changed", "put deleted", "put lost", "delete obsolete", "put brief", "delete brief"} {
				op, key, _ := strings.Cut(change, " ")
				revision++
				fmt.Fprintf(&lines, `{"revision":%d,"op":%q,"key":%q,"flags":0,"value":"eA=="%s}`+"\n", revision, op, key, after)
			}
			file := filepath.Join(t.TempDir(), "set-aside.jsonl")
			if err := os.WriteFile(file, []byte(lines.String()), 0o600); err != nil {
				t.Fatal(err)
			}
			if r := cli(t, "", "journal", "recover", file, "--yes"); r.status != 1 || !strings.Contains(r.out, "recovered 2 keys; 2 conflicts") {
				t.Fatalf("%+v", r)
			}
			succeed(t, "kv", "list").wantOutput(t, "changed\nlost\nshared\n")
			succeed(t, "kv", "get", "changed").wantOutput(t, "newer\n")
			succeed(t, "kv", "get", "lost").wantOutput(t, "x\n")

			if err := os.WriteFile(file, fmt.Appendf(nil, `{"revision":%d,"op":"put","key":"intact","value":"eA==","incomplete":true}`, revision), 0o600); err != nil {
				t.Fatal(err)
			}
			if r := cli(t, "", "journal", "recover", file, "--yes"); r.status != 1 || !strings.Contains(r.out, "recovered 1 key;") || !strings.Contains(r.err, "incomplete") {
				t.Errorf("an incomplete file: %+v", r)
			}
			for change, want := range map[string]string{`"op":"put","key":"last"`: "recovered 1 key;", `"op":"none"`: "recovered 0 keys;"} {
				if err := os.WriteFile(file, fmt.Appendf(nil, `{"revision":%d,%s,"incomplete":true,"compacted":%[1]d}`, revision, change), 0o600); err != nil {
					t.Fatal(err)
				}
				if r := cli(t, "", "journal", "recover", file, "--yes"); r.status != 1 || !strings.Contains(r.out, want) || !strings.Contains(r.err, "may still exist") {
					t.Errorf("a file without deletes: %+v", r)
				}
			}
		})
	}
}

func TestJournalRecover_RejectsAnotherKindOfFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "export")
	if err := os.WriteFile(file, []byte(`{"key":"a","value":"eA=="}`), 0o600); err != nil {
		t.Fatal(err)
	}
	cli(t, "", "journal", "recover", file).wantError(t, "is not a set-aside file")
}

func TestKVImport_DoesNotTurnASetAsideDeleteIntoAnEmptyValue(t *testing.T) {
	n := newFakeNode(t)
	const put = `{"revision":7,"op":"put","key":"a","flags":0,"value":"eA=="}` + "\n"
	if r := cli(t, put+put, "kv", "import"); r.status != 0 || strings.Count(r.err, "holdfast journal recover") != 1 {
		t.Errorf("%+v", r)
	}
	if r := cli(t, `{"revision":8,"op":"delete","key":"a","flags":0,"value":null}`, "kv", "import"); r.status != 1 || !strings.Contains(r.err, "is a delete") {
		t.Errorf("%+v", r)
	}
	if got := string(n.entries["a"].Value); got != "x" {
		t.Errorf("the value is %q", got)
	}
}

func TestJournalRecover_LeavesExpiryToTheCluster(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "permanent")
	t.Chdir(t.TempDir())
	succeedLines(t, "kv put heartbeat x --ttl 1h", "kv put shortened x --ttl 1h", "kv put deleted x --ttl 1h")
	editFile(t, "aside", `{"revision":101,"op":"put","key":"shortened","ttl":"1s"}
{"revision":102,"op":"delete","key":"shortened","expired":true}
{"revision":103,"op":"delete","key":"heartbeat","expired":true}
{"revision":104,"op":"delete","key":"permanent","expired":true}
{"revision":105,"op":"delete","key":"deleted"}`)
	wantLine(t, "journal recover aside --yes", 0, "expired in the lost writes")
	succeed(t, "kv", "list").wantOutput(t, "heartbeat\n")
}

func TestJournalRecover_KeepsAKeyThatWasWrittenAgainWithItsTTL(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "permanent")
	t.Chdir(t.TempDir())
	succeedLines(t, "kv put live x --ttl 1h", "kv put idle x --ttl 1h", "operator advance-revision --yes", "kv put live x --ttl 1h", "operator advance-revision --yes")
	editFile(t, "aside", `{"revision":101,"op":"delete","key":"live"} {"revision":102,"op":"delete","key":"idle"}`)
	wantLine(t, "journal recover aside --yes", 1, "written again")
	succeed(t, "kv", "list").wantOutput(t, "live\npermanent\n")
}

func TestJournalRecover_KeepsLaterWritesThatChangedNothing(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t))
	t.Chdir(t.TempDir())
	editFile(t, "txn", `[{"KV":{"Verb":"set","Key":"txn/put","Value":"eA=="}},{"KV":{"Verb":"delete","Key":"txn/deleted"}}]`)
	succeedLines(t, "kv put put x", "kv put txn/put x", "kv put tree/old x", "kv put idle x", "operator advance-revision --yes",
		"kv delete earlier", "operator advance-revision --yes",
		"kv put put x", "kv delete deleted", "kv delete tree/ --recurse --yes", "txn txn")
	var lost strings.Builder
	for _, key := range strings.Fields("put deleted earlier tree/new txn/put txn/deleted idle deleted-not") {
		fmt.Fprintf(&lost, `{"revision":101,"op":"put","key":%q,"value":"eQ=="}`, key)
	}
	editFile(t, "aside", lost.String())
	wantLine(t, "journal recover aside --yes", 1, "kept 6 conflicts")
	succeed(t, "kv", "list").wantOutput(t, "deleted-not\nidle\nput\ntxn/put\n")
}

func TestJournalRecover_IgnoresManyDeletesUnderAnotherPrefix(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t))
	t.Chdir(t.TempDir())
	succeedLines(t, "operator advance-revision --yes")
	var lost strings.Builder
	for i := range 200 {
		var ops []string
		for k := range 128 {
			ops = append(ops, fmt.Sprintf(`{"KV":{"Verb":"delete","Key":"cache/%d-%d/k"}}`, i, k))
		}
		editFile(t, "txn", "["+strings.Join(ops, ",")+"]")
		succeedLines(t, "txn txn")
		fmt.Fprintf(&lost, `{"revision":101,"op":"put","key":"orders/%d"} {"revision":101,"op":"put","key":"cache/%[1]d-0/k"}`, i)
	}
	editFile(t, "aside", lost.String())
	wantLine(t, "journal recover aside --yes", 1, "recovered 200 keys; 200 conflicts")
}

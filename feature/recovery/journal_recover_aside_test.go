package recovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestJournalRecover_KeepsNewerValuesThanThoseOfASetAsideFile(t *testing.T) {
	long.Skip(t)
	for name, recordsFork := range map[string]bool{"current file": true, "file of an earlier release": false} {
		t.Run(name, func(t *testing.T) {
			l := clitest.NewNode(t)
			clitest.StartNodeWithKeys(t, l, "changed", "deleted", "lost", "obsolete")
			c, err := client.New(client.Config{Addresses: []string{l.Config.HTTP}})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			_, meta, err := c.Put(t.Context(), "shared", []byte("1"))
			if err != nil {
				t.Fatal(err)
			}
			clitest.Succeed(t, "kv", "put", "changed", "newer")
			clitest.Succeed(t, "kv", "delete", "deleted")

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
			if r := clitest.Run(t, "", "backup", "journal", "recover", file, "--yes"); r.Status != 1 || !strings.Contains(r.Out, "recovered 2 keys; 2 conflicts") {
				t.Fatalf("%+v", r)
			}
			clitest.Succeed(t, "kv", "list").WantOutput(t, "changed\nlost\nshared\n")
			clitest.Succeed(t, "kv", "get", "changed").WantOutput(t, "newer\n")
			clitest.Succeed(t, "kv", "get", "lost").WantOutput(t, "x\n")
			if r := clitest.Succeed(t, "kv", "history", "lost", "--json"); !strings.Contains(r.Out, string(command.PurposeRecovery.Of(fmt.Sprint(revision-3)))) {
				t.Errorf("the history lacks the lost revision: %s", r.Out)
			}

			if err := os.WriteFile(file, fmt.Appendf(nil, `{"revision":%d,"op":"put","key":"intact","value":"eA==","incomplete":true}`, revision), 0o600); err != nil {
				t.Fatal(err)
			}
			if r := clitest.Run(t, "", "backup", "journal", "recover", file, "--yes"); r.Status != 1 || !strings.Contains(r.Out, "recovered 1 key;") || !strings.Contains(r.Err, "incomplete") {
				t.Errorf("an incomplete file: %+v", r)
			}
			for change, want := range map[string]string{`"op":"put","key":"last"`: "recovered 1 key;", `"op":"none"`: "recovered 0 keys;"} {
				if err := os.WriteFile(file, fmt.Appendf(nil, `{"revision":%d,%s,"incomplete":true,"compacted":%[1]d}`, revision, change), 0o600); err != nil {
					t.Fatal(err)
				}
				if r := clitest.Run(t, "", "backup", "journal", "recover", file, "--yes"); r.Status != 1 || !strings.Contains(r.Out, want) || !strings.Contains(r.Err, "may still exist") {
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
	clitest.Run(t, "", "backup", "journal", "recover", file).WantError(t, "is not a set-aside file")
}

func TestKVImport_DoesNotTurnASetAsideDeleteIntoAnEmptyValue(t *testing.T) {
	n := clitest.NewFakeNode(t)
	const put = `{"revision":7,"op":"put","key":"a","flags":0,"value":"eA=="}` + "\n"
	if r := clitest.Run(t, put+put, "kv", "import"); r.Status != 1 || strings.Count(r.Err, "holdfast backup journal recover") != 1 {
		t.Errorf("%+v", r)
	}
	clitest.Run(t, put, "kv", "import", "--allow", "overwrite").WantResult(t, 0)
	if r := clitest.Run(t, `{"revision":8,"op":"delete","key":"a","flags":0,"value":null}`, "kv", "import", "--allow", "overwrite"); r.Status != 1 || !strings.Contains(r.Err, "is a delete") {
		t.Errorf("%+v", r)
	}
	if got := string(n.Entries["a"].Value); got != "x" {
		t.Errorf("the value is %q", got)
	}
}

func TestJournalRecover_LeavesExpiryToTheCluster(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "permanent")
	t.Chdir(t.TempDir())
	clitest.SucceedLines(t, "kv put heartbeat x --ttl 1h", "kv put shortened x --ttl 1h", "kv put deleted x --ttl 1h")
	clitest.EditFile(t, "aside", `{"revision":101,"op":"put","key":"shortened","ttl":"1s"}
{"revision":102,"op":"delete","key":"shortened","expired":true}
{"revision":103,"op":"delete","key":"heartbeat","expired":true}
{"revision":104,"op":"delete","key":"permanent","expired":true}
{"revision":105,"op":"delete","key":"deleted"}`)
	clitest.WantLine(t, "backup journal recover aside --yes", 0, "expired in the lost writes")
	clitest.Succeed(t, "kv", "list").WantOutput(t, "heartbeat\n")
}

func TestJournalRecover_KeepsAKeyThatWasWrittenAgainWithItsTTL(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "permanent")
	t.Chdir(t.TempDir())
	clitest.SucceedLines(t, "kv put live x --ttl 1h", "kv put idle x --ttl 1h", "operator advance-revision --yes", "kv put live x --ttl 1h", "operator advance-revision --yes")
	clitest.EditFile(t, "aside", `{"revision":101,"op":"delete","key":"live"} {"revision":102,"op":"delete","key":"idle"}`)
	clitest.WantLine(t, "backup journal recover aside --yes", 1, "written again")
	clitest.Succeed(t, "kv", "list").WantOutput(t, "live\npermanent\n")
}

func TestJournalRecover_KeepsLaterWritesThatChangedNothing(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	t.Chdir(t.TempDir())
	clitest.EditFile(t, "txn", `[{"KV":{"Verb":"set","Key":"txn/put","Value":"eA=="}},{"KV":{"Verb":"delete","Key":"txn/deleted"}}]`)
	clitest.SucceedLines(t, "kv put put x", "kv put txn/put x", "kv put tree/old x", "kv put idle x", "operator advance-revision --yes",
		"kv delete earlier", "operator advance-revision --yes",
		"kv put put x", "kv delete deleted", "kv delete tree/ --recurse --yes", "txn txn")
	var lost strings.Builder
	for key := range strings.FieldsSeq("put deleted earlier tree/new txn/put txn/deleted idle deleted-not") {
		fmt.Fprintf(&lost, `{"revision":101,"op":"put","key":%q,"value":"eQ=="}`, key)
	}
	clitest.EditFile(t, "aside", lost.String())
	clitest.WantLine(t, "backup journal recover aside --yes", 1, "kept 6 conflicts")
	clitest.Succeed(t, "kv", "list").WantOutput(t, "deleted-not\nidle\nput\ntxn/put\n")
}

func TestJournalRecover_IgnoresManyDeletesUnderAnotherPrefix(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	t.Chdir(t.TempDir())
	clitest.SucceedLines(t, "operator advance-revision --yes")
	var lost strings.Builder
	for i := range 200 {
		var ops []string
		for k := range 128 {
			ops = append(ops, fmt.Sprintf(`{"KV":{"Verb":"delete","Key":"cache/%d-%d/k"}}`, i, k))
		}
		clitest.EditFile(t, "txn", "["+strings.Join(ops, ",")+"]")
		clitest.SucceedLines(t, "txn txn")
		fmt.Fprintf(&lost, `{"revision":101,"op":"put","key":"orders/%d"} {"revision":101,"op":"put","key":"cache/%[1]d-0/k"}`, i)
	}
	clitest.EditFile(t, "aside", lost.String())
	clitest.WantLine(t, "backup journal recover aside --yes", 1, "recovered 200 keys; 200 conflicts")
}

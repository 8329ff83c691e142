package kvcmd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
)

func TestKV_RevReadsHistory(t *testing.T) {
	headers := map[string]string{"X-Consul-Index": "4"}
	asked := clitest.ServeFixed(t, 200, headers, `[{"Key":"a","Value":"aGk="}]`)
	for want, args := range map[string][]string{
		"/v1/kv/a?rev=7":                    {"kv", "get", "a", "--rev", "7"},
		"/v1/kv/a?recurse=&rev=7&wait=1m0s": {"kv", "get", "a", "--recurse", "--rev", "7", "--wait", "1m"},
		"/v1/kv/a?recurse=&rev=7":           {"kv", "list", "a", "--long", "--rev", "7"},
		"/v1/bulk/a?rev=7":                  {"kv", "export", "a", "--rev", "7"},
	} {
		if r := clitest.Run(t, "", args...); r.Status != 0 || *asked != want {
			t.Errorf("%v asked for %s: %+v", args, *asked, r)
		}
	}
	clitest.Run(t, "", "kv", "get", "a", "--rev", "0").WantError(t, "--rev 0 is not a revision")

	clitest.ServeFixed(t, 404, headers, "")
	clitest.Run(t, "", "kv", "get", "a", "--rev", "7").WantError(t, `key "a" did not exist at revision 7`, `list its changes with holdfast kv history KEY`)
	clitest.ServeFixed(t, 410, nil, `{"error":"compacted","message":"revision has been compacted: revision 7, the oldest kept is 9","hint":"read at a newer revision"}`)
	clitest.Run(t, "", "kv", "list", "--rev", "7").WantError(t, "the oldest kept is 9; use a newer revision")
}

func TestKVHistory_PrintsTableAndJSON(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local)
	long := strings.Repeat("é", 50)
	encode := func(v string) string { b, _ := json.Marshal([]byte(v)); return string(b) }
	asked := clitest.ServeFixed(t, 200, map[string]string{"X-Consul-Index": "9"}, fmt.Sprintf(`[
		{"Index":9,"Op":"delete","KV":{"Key":"a","Value":null,"ModifyIndex":9},"Time":%q},
		{"Index":7,"Op":"put","KV":{"Key":"a","Flags":42,"Value":%s,"CreateIndex":4,"ModifyIndex":7}},
		{"Index":6,"Op":"put","KV":{"Key":"a","Value":%s,"CreateIndex":4,"ModifyIndex":6}},
		{"Index":5,"Op":"put","KV":{"Key":"a","Value":"//8=","CreateIndex":4,"ModifyIndex":5}},
		{"Index":4,"Op":"put","KV":{"Key":"a","Value":null,"CreateIndex":4,"ModifyIndex":4}}]`,
		at.Format(time.RFC3339Nano), encode("two\nlines"), encode(long)))
	clitest.Run(t, "", "kv", "history", "a").WantOutput(t, ""+
		"INDEX  TIME                 CHANGE  FLAGS  SIZE   VALUE\n"+
		"9      2026-01-02 03:04:05  delete  -      -      -\n"+
		"7      -                    put     42     9 B    two\\nlines\n"+
		"6      -                    put     0      100 B  "+strings.Repeat("é", 39)+"…\n"+
		"5      -                    put     0      2 B    (binary)\n"+
		"4      -                    put     0      0 B    -\n")
	if *asked != "/v1/history/a?limit=100" {
		t.Errorf("asked for %s", *asked)
	}
	var list []display.Change
	r := clitest.Run(t, "", "kv", "history", "a", "--json", "--from", "2", "--to", "9", "--limit", "5", "--stale")
	if err := json.Unmarshal([]byte(r.Out), &list); err != nil || len(list) != 5 || !list[0].Time.Equal(at) || string(list[2].KV.Value) != long || strings.Count(r.Out, "Time") != 1 {
		t.Errorf("%v: %+v", err, r)
	}
	if *asked != "/v1/history/a?from=2&limit=5&stale=&to=9" {
		t.Errorf("asked for %s", *asked)
	}
	clitest.Run(t, "", "kv", "history", "a", "--limit", "0").WantError(t, "--limit 0")

	clitest.ServeFixed(t, 404, map[string]string{"X-Consul-Index": "9"}, "")
	clitest.Run(t, "", "kv", "history", "a").WantError(t, `key "a" does not exist, and has no changes in history`)
}

func TestAuthorLine_SeparatesTheFields(t *testing.T) {
	address := netip.MustParseAddr("10.0.0.1")
	for want, author := range map[string]command.Author{
		"deploys (10.0.0.1, via n1 at home)": {Token: "deploys", Address: address, Node: "n1", Site: "home"},
		"10.0.0.1 (via n1 at home): T-1":     {Address: address, Node: "n1", Site: "home", Reason: "T-1"},
		"deploys":                            {Token: "deploys"},
	} {
		if got := display.AuthorLine(&author); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestKVHistory_ShowsLocks(t *testing.T) {
	put := func(index, lockIndex int, session, value string) string {
		return fmt.Sprintf(`{"Index":%d,"Op":"put","KV":{"Key":"a","Value":%q,"LockIndex":%d,"Session":%q,"CreateIndex":2,"ModifyIndex":%[1]d}}`,
			index, value, lockIndex, session)
	}
	const x, y = "eA==", "eQ=="
	changes := []string{
		`{"Index":8,"Op":"delete","KV":{"Key":"a","ModifyIndex":8}}`,
		put(7, 3, "c", y), put(6, 2, "", y), put(5, 2, "b", x), put(4, 1, "", x), put(3, 1, "a", x), put(2, 1, "a", y),
	}
	clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		list := changes
		if q := r.URL.Query(); q.Get("to") == "3" {
			list = changes[5:6]
		} else if q.Get("from") == "4" {
			list = changes[:5]
		}
		fmt.Fprintf(w, "[%s]", strings.Join(list, ","))
		return true
	})
	const fromFour = `INDEX  TIME  CHANGE  FLAGS  SIZE  VALUE  LOCK
8      -     delete  -      -     -      session c ended, or a client deleted its key
7      -     lock    0      1 B   y      session c acquired it
6      -     unlock  0      1 B   y      session b released it
5      -     lock    0      1 B   x      session b acquired it
4      -     unlock  0      1 B   x      session a ended or released it
`
	clitest.Run(t, "", "kv", "history", "a", "--from", "4").WantOutput(t, fromFour)
	clitest.Run(t, "", "kv", "history", "a").WantOutput(t, fromFour+
		"3      -     put     0      1 B   x      session a holds it\n"+
		"2      -     lock    0      1 B   y      session a acquired it\n")
}

func TestKVHistory_ListsTheChangesUnderAPrefix(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "other")
	clitest.SucceedLines(t, "kv put app/a 1", "kv put apple 1", "kv put app/b 2")
	kept := clitest.Put(t, "other", "kept")
	for i := range 20 {
		clitest.Put(t, "other", fmt.Sprint(i))
	}
	clitest.SucceedLines(t, "kv put app/a 3", "kv delete app/b")
	want := func(args, changes, note string) {
		t.Helper()
		var list []display.Change
		r := clitest.Succeed(t, strings.Fields("kv history --json "+args)...)
		err := json.Unmarshal([]byte(r.Out), &list)
		var got []string
		for _, ch := range list {
			got = append(got, ch.KV.Key+"="+string(ch.KV.Value))
		}
		if err != nil || strings.Join(got, " ") != changes || !strings.Contains(r.Err, note) || (note == "" && r.Err != "") {
			t.Errorf("%s: got %v, want %s: %v %s", args, got, changes, err, r.Err)
		}
	}
	want("app/", "app/b= app/a=3 app/b=2 app/a=1", "")
	want("app/ --limit 3", "app/b= app/a=3 app/b=2", "there are older changes")
	want("app --recurse --to "+kept, "app/b=2 apple=1 app/a=1", "")
	clitest.WantLine(t, "kv history app/ --recurse=false", 1, "does not exist")
	clitest.Succeed(t, "operator", "compact", "--rev", kept)
	want("app/", "app/b= app/a=3", "has been compacted")
	clitest.SucceedLines(t, "kv put app/c 4", "operator compact")
	want("app/", "app/c=4", "has been compacted")
}

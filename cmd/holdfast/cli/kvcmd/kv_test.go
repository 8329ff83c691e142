package kvcmd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
)

func TestKV_PutGetDelete(t *testing.T) {
	clitest.NewFakeNode(t)
	file := filepath.Join(t.TempDir(), "v")
	if err := os.WriteFile(file, []byte("from a file\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	clitest.Run(t, "", "kv", "put", "a/x", "one").WantOutput(t, "set a/x at index 1\n")
	clitest.Run(t, "from\x00stdin", "kv", "put", "a/y", "-", "--flags", "42").WantOutput(t, "set a/y at index 2\n")
	clitest.Run(t, "", "kv", "put", "b", "@"+file).WantOutput(t, "set b at index 3\n")
	clitest.Run(t, "", "kv", "put", "c", "@"+file+".absent").WantError(t, "no such file")

	clitest.Run(t, "", "kv", "get", "a/x").WantOutput(t, "one\n")
	clitest.Run(t, "", "kv", "get", "a/y", "--raw").WantOutput(t, "from\x00stdin")
	clitest.Run(t, "", "kv", "get", "b", "--raw").WantOutput(t, "from a file\n")
	clitest.Run(t, "", "kv", "get", "none").WantError(t, `key "none" does not exist`)
	clitest.Run(t, "", "kv", "get", "a/", "--recurse").WantOutput(t, "a/x:one\na/y:from\x00stdin\n")
	clitest.Run(t, "", "kv", "get", "a/", "--keys").WantOutput(t, "a/x\na/y\n")
	clitest.Run(t, "", "kv", "list").WantOutput(t, "a/x\na/y\nb\n")
	clitest.Run(t, "", "kv", "list", "none").WantOutput(t, "")
	clitest.Run(t, "", "kv", "list", "a/", "--count").WantOutput(t, "2\n")
	clitest.Run(t, "", "kv", "list", "none", "--count", "--json").WantOutput(t, "0\n")
	clitest.Run(t, "", "kv", "list", "--count", "--long").WantError(t, "--count")
	clitest.Run(t, "", "kv", "list", "none", "--json").WantOutput(t, "[]\n")
	clitest.Run(t, "", "kv", "list", "a/", "--long").WantOutput(t, ""+
		"KEY  FLAGS  SIZE  CREATED  MODIFIED  SESSION\n"+
		"a/x  0      3 B   1        1         -\n"+
		"a/y  42     10 B  2        2         -\n")

	var e display.Entry
	if r := clitest.Run(t, "", "kv", "get", "a/y", "--json"); json.Unmarshal([]byte(r.Out), &e) != nil ||
		string(e.Value) != "from\x00stdin" || e.Flags != 42 || e.ModifyIndex != 2 {
		t.Errorf("%+v", r)
	}

	clitest.Run(t, "", "kv", "put", "a/x", "two", "--cas", "1").WantOutput(t, "set a/x at index 4\n")
	clitest.Run(t, "", "kv", "put", "a/x", "three", "--cas", "1").WantError(t, "a/x was not changed, because --cas does not match: the key is at revision 4, not 1")
	clitest.Run(t, "", "kv", "put", "a/x", "three", "--cas", "0").WantError(t, "the key already exists, at revision 4")
	clitest.Run(t, "", "kv", "put", "nokey", "three", "--cas", "3").WantError(t, "the key does not exist", "--cas 0")
	clitest.Run(t, "", "kv", "put", "new", "v", "--cas", "0").WantOutput(t, "set new at index 5\n")
	clitest.Run(t, "", "kv", "delete", "a/x", "--cas", "1").WantError(t, "a/x was not changed")
	clitest.Run(t, "", "kv", "delete", "a/x", "--json").WantOutput(t, "{\n  \"OK\": true,\n  \"Index\": 6\n}\n")
	clitest.Run(t, "", "kv", "delete", "", "--recurse").WantError(t, "matches every key in the store", "add --all")
	clitest.Run(t, "", "kv", "delete", "nothing").WantOutput(t, "there was no key nothing\n")
	clitest.Run(t, "", "kv", "delete", "a").WantOutput(t, "there was no key a; to delete the keys under it, run holdfast kv delete --recurse a/\n")
	clitest.Run(t, "", "kv", "delete", "", "--recurse", "--all").WantResult(t, 0, "deleted all keys under \"\" at index 9\n")
	clitest.Run(t, "", "kv", "list").WantOutput(t, "")
}

func TestKV_ReadFlagsReachTheNode(t *testing.T) {
	n := clitest.NewFakeNode(t)
	n.Set("k", "v", 0)
	for args, want := range map[string]string{
		"kv get k --stale":                 "stale=",
		"kv get k --consistent":            "consistent=",
		"kv get k --max-stale 5s":          "max_stale=5s&stale=",
		"kv get k --min-index 7 --wait 2s": "min_index=7&wait=2s",
		"kv list k --stale --separator /":  "keys=&separator=%2F&stale= count=&stale= ", // the other requests find the mirrors
		"kv list k --long --stale":         "recurse=&stale= count=&stale= ",
		"kv export --consistent":           "count=&stale=  held=&keys=&limit=1&stale=  consistent=", // the other requests find the mirrors and the origin
		"kv get k":                         "",
	} {
		n.Queries = nil
		if r := clitest.Run(t, "", strings.Fields(args)...); r.Status != 0 || strings.Join(n.Queries, " ") != want {
			t.Errorf("%s: %+v asked %q, want %q", args, r, n.Queries, want)
		}
	}
	// Connection flags can also come before the subcommand.
	address := os.Getenv("HOLDFAST_HTTP_ADDR")
	t.Setenv("HOLDFAST_HTTP_ADDR", "127.0.0.1:1")
	clitest.Run(t, "", "--http-addr", address, "kv", "get", "k").WantOutput(t, "v\n")
	clitest.Run(t, "", "--http-addr", "127.0.0.1:2", "kv", "get", "k", "--http-addr", address).WantOutput(t, "v\n")
	clitest.Run(t, "", "--json", "version", "--json=false").WantOutput(t, clitest.Run(t, "", "version").Out)
	clitest.Run(t, "", "--token", "x", "dev", "heal", "east").WantError(t, "holdfast: dev heal has no flag --token")
	t.Setenv("HOLDFAST_HTTP_ADDR", address)
	if r := clitest.Run(t, "", "kv", "get", "k", "-v"); r.Out != "v\n" || !strings.HasPrefix(r.Err, "result last changed at index ") || !strings.Contains(r.Err, "; served by e1 at east") || !strings.Contains(r.Err, "at most 30ms old") {
		t.Errorf("%+v", r)
	}
}

const twoRecords = `[{"key":"a","flags":1,"value":"eA=="},{"Key":"b","value":null,"CreateIndex":3}]`

func TestKVImport_ReadsBothExportFormats(t *testing.T) {
	dir := t.TempDir()
	for name, input := range map[string]string{
		"array":             twoRecords,
		"array on lines":    " \n[\n{\"key\":\"a\",\"flags\":1,\"value\":\"eA==\"},\n{\"key\":\"b\",\"flags\":0,\"value\":\"\"}\n]\n",
		"lines":             "{\"key\":\"a\",\"flags\":1,\"value\":\"eA==\"}\n{\"key\":\"b\"}\n",
		"lines with a mark": "\xef\xbb\xbf{\"key\":\"a\",\"flags\":1,\"value\":\"eA==\"}{\"key\":\"b\"}",
	} {
		t.Run(name, func(t *testing.T) {
			n := clitest.NewFakeNode(t)
			if r := clitest.Run(t, input, "kv", "import", "--prefix", "p/"); r.Status != 0 || !strings.HasPrefix(r.Out, "imported 2 records (3 B) in ") {
				t.Fatalf("%+v", r)
			}
			if e := n.Entries["p/a"]; string(e.Value) != "x" || e.Flags != 1 || len(n.Entries) != 2 {
				t.Errorf("%+v", n.Entries)
			}
			for _, format := range []string{"json", "ndjson"} {
				file := filepath.Join(dir, format)
				if r := clitest.Run(t, "", "kv", "export", "p/", "-o", file, "--format", format); r.Status != 0 ||
					!strings.HasPrefix(r.Out, "exported 2 records (7 B) at index 2 to "+file) {
					t.Fatalf("%+v", r)
				}
				before := n.Index
				var report importReport
				if r := clitest.Run(t, "", "kv", "import", file, "--json"); json.Unmarshal([]byte(r.Out), &report) != nil || report.Records != 2 || report.Index != before+2 {
					t.Fatalf("%+v", r)
				}
				n.Index = 2
			}
		})
	}
}

func TestKVExport_WritesToStandardOutput(t *testing.T) {
	n := clitest.NewFakeNode(t)
	clitest.Run(t, "", "kv", "export", "--allow-empty").WantOutput(t, "[]\n")
	clitest.Run(t, "", "kv", "export", "--format", "ndjson", "--allow-empty").WantOutput(t, "")
	n.Set("a", "x", 1)
	n.Set("b", "", 0)
	clitest.Run(t, "", "kv", "export").WantOutput(t, "[\n\t"+`{"key":"a","flags":1,"value":"eA=="}`+",\n\t"+`{"key":"b","flags":0,"value":""}`+"\n]\n")
	clitest.Run(t, "", "kv", "export", "b", "--format", "ndjson").WantOutput(t, `{"key":"b","flags":0,"value":""}`+"\n")
	clitest.Run(t, "", "kv", "export", "--format", "xml").WantError(t, "--format")
}

func TestKVExport_KeepsOldFileOnFailure(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, twoRecords[:50])
	}))
	defer s.Close()
	dir := t.TempDir()
	file := filepath.Join(dir, "f")
	if err := os.WriteFile(file, []byte("before"), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := clitest.Run(t, "", "kv", "export", "-o", file, "--http-addr", s.URL); r.Status != cliutil.ExitUnavailable || !strings.Contains(r.Err, "the export was interrupted") {
		t.Errorf("%+v", r)
	}
	entries, err := os.ReadDir(dir)
	if b, _ := os.ReadFile(file); string(b) != "before" || err != nil || len(entries) != 1 {
		t.Errorf("%q, %v", b, entries)
	}
	clitest.Run(t, "", "kv", "export", "-o", filepath.Join(dir, "none", "f")).WantError(t, "no such file or directory")
}

func TestKVImport_ResumesAfterFailure(t *testing.T) {
	for _, failure := range []string{"hang up", `{"error":"no_leader","message":"No cluster leader"}`} {
		t.Run(failure, func(t *testing.T) {
			n := clitest.NewFakeNode(t)
			seen := 0
			n.Bulk = func(int, int) string {
				if seen++; seen == 20 {
					return failure
				}
				return ""
			}
			var input strings.Builder
			for i := range 100 {
				_, _ = fmt.Fprintf(&input, `{"key":"k%02d","value":"eA=="}`+"\n", i)
			}
			var report importReport
			r := clitest.Run(t, input.String(), "kv", "import", "--batch", "400", "--json", "--allow=mismatch")
			if json.Unmarshal([]byte(r.Out), &report) != nil || report.Records != 100 || report.Retries != 1 {
				t.Errorf("%+v", r)
			}
			if len(n.Entries) != 100 || n.Index != 100 || n.Requests < 8 {
				t.Errorf("%d entries at index %d after %d requests", len(n.Entries), n.Index, n.Requests)
			}
		})
	}
}

func TestKVImport_ReportsWhereItStopped(t *testing.T) {
	n := clitest.NewFakeNode(t)
	n.Bulk = func(_, record int) string {
		if record == 2 {
			return `{"error":"too_large","message":"Value for key \"b\" is too large","hint":"split it"}`
		}
		return ""
	}
	clitest.Run(t, twoRecords, "kv", "import").WantError(t, "stopped at record 2 (b)", "is too large", "imported 1 record before that", "split it")

	for name, c := range map[string]struct{ input, want string }{
		"cut off":   {twoRecords[:60], "unexpected end of input"},
		"no end":    {twoRecords[:len(twoRecords)-1], "unexpected end of input"},
		"trailer":   {twoRecords + "x", "byte"},
		"no JSON":   {`{"key":"a"}{nonsense`, "byte 12"},
		"no key":    {`{"key":"a"}{"value":"eA=="}`, "record 2: byte 11 of the input: the record has no key"},
		"misspelt":  {`[{"key":"a","vlaue":"eA=="}]`, `record 1: byte 1 of the input: the record has no value, and has an unknown field "vlaue"`},
		"no text":   {`{"key":"a","value":5}`, "the value is not base64"},
		"elsewhere": {`{"key":"a","value":"","namespace":"team"}`, `the record belongs to namespace "team"`},
		"no base64": {`{"key":"a","value":"?"}`, "not base64"},
		"no number": {`{"key":"a","flags":-1}`, "flags"},
		"no record": {`["a"]`, "string where an object is expected"},
		"repeated":  {`{"key":"a","value":"","Key":"b"}`, `the field "Key" is given twice`},
		"surrogate": {`{"key":"a\ud83d","value":""}`, "surrogate"},
		"not UTF-8": {"{\"key\":\"a\xff\"}", "UTF-8"},
	} {
		t.Run(name, func(t *testing.T) {
			n.Bulk = nil
			clitest.Run(t, c.input, "kv", "import", "--allow=mismatch").WantError(t, "nothing was imported", c.want, "import the file again")
		})
	}
	clitest.Run(t, "", "kv", "import", t.TempDir()).WantError(t, "needs a prefix")
	clitest.Run(t, "", "kv", "import", "/nowhere/f").WantError(t, "no such file")
	clitest.Run(t, "", "kv", "import", "--timeout", "0s").WantError(t, "--timeout 0s")
	clitest.Run(t, " \n", "kv", "import").WantError(t, "--allow-empty")
	clitest.Run(t, " \n", "kv", "import", "--allow-empty").WantResult(t, 0, "imported 0 records")
	clitest.Run(t, "[]", "kv", "import").WantError(t, "--allow-empty")
	if len(n.Entries) != 1 {
		t.Errorf("malformed input has changed the keys: %v", n.Entries)
	}
}

func TestKVImport_GivesUpAfterTimeout(t *testing.T) {
	n := clitest.NewFakeNode(t)
	n.Bulk = func(int, int) string { return `{"error":"no_leader","message":"No cluster leader","hint":"wait"}` }
	clitest.Run(t, twoRecords, "kv", "import", "--timeout", "200ms").WantError(t, "No cluster leader", "nothing was imported; wait, and import the file again")
}

func TestProgress_Line(t *testing.T) {
	for want, v := range map[string]struct {
		t       cliutil.ProgressState
		elapsed time.Duration
	}{
		"1 record  5 B": {cliutil.ProgressState{Records: 1, Bytes: 5}, 0},
		"[############............]  50%  12,345 records  3.0 MiB  1.5 MiB/s  about 2s left": {cliutil.ProgressState{Records: 12345, Bytes: 3 << 20, Done: 5, Total: 10}, 2 * time.Second},
		"[########################] 100%  0 records  0 B  0 B/s":                             {cliutil.ProgressState{Done: 11, Total: 10}, time.Second},
		"2 records  0 B  waiting: No cluster leader":                                         {cliutil.ProgressState{Records: 2, Waiting: "No cluster leader"}, 0},
	} {
		if got := v.t.Line(v.elapsed); got != want {
			t.Errorf("got  %q\nwant %q", got, want)
		}
	}
	var b strings.Builder
	cliutil.NewProgress(&b).Show(cliutil.ProgressState{})
	if b.Len() > 0 {
		t.Errorf("shown where nobody looks: %q", b.String())
	}
}

func TestReplica_PauseAndResume(t *testing.T) {
	var orders []string
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		orders = append(orders, r.Method+" "+r.URL.Path)
		_, _ = io.WriteString(w, `{"Running":false,"Mode":"learner","Status":"paused","Applied":7,"Staleness":-1,"SecondsSinceLastSuccess":-1}`)
	}))
	defer s.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", s.URL)
	for _, order := range []string{"pause", "resume"} {
		clitest.Run(t, "", "replica", order).WantOutput(t, "the replica at "+s.URL+" is paused, at revision 7\n")
	}
	if !slices.Equal(orders, []string{"PUT /v1/replica/pause", "PUT /v1/replica/resume"}) {
		t.Errorf("%q", orders)
	}
	var status command.ReplicaStatus
	if r := clitest.Run(t, "", "replica", "status", "--json"); json.Unmarshal([]byte(r.Out), &status) != nil || status.Status != "paused" {
		t.Errorf("%+v", r)
	}
	if r := clitest.Run(t, "", "replica", "status"); !strings.HasPrefix(r.Out, "Running        false\nRole           learner\nStatus         paused\n") {
		t.Errorf("%+v", r)
	}
	clitest.Run(t, "", "replica", "pause", "--http-addr", "a:1,b:2").WantError(t, "2 addresses", "--http-addr")
}

// A leftover environment variable must not turn a single delete into a recursive one.
func TestSettings_IgnoreRequestFlagsInEnvironment(t *testing.T) {
	var asked string
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = r.URL.RequestURI()
		if r.Method == http.MethodGet {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		_, _ = w.Write([]byte("true"))
	}))
	defer s.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", s.Listener.Addr().String())
	t.Setenv("HOLDFAST_RECURSE", "true")
	t.Setenv("HOLDFAST_CAS", "7")
	var out, errs bytes.Buffer
	if status := clitest.Execute(t.Context(), []string{"kv", "delete", "w/"}, strings.NewReader(""), &out, &errs, nil); status != 0 {
		t.Fatalf("status %d: %s", status, errs.String())
	}
	if asked != "/v1/kv/w/?allow=none" {
		t.Errorf("asked %s", asked)
	}
}

// The exit status, and the error code with --json, let scripts tell a rejected request from one
// that got no response.
func TestExitStatus_DistinguishesFailures(t *testing.T) {
	clitest.NewFakeNode(t)
	none := "127.0.0.1:1"
	for _, c := range []struct {
		args   string
		status int
		code   string
	}{
		{"kv get missing", 1, "not_found"},
		{"kv put x 1 --cas 7", 1, "condition_failed"},
		{"kv get missing --http-addr " + none, 2, "unreachable"},
		{"kv put x 1 --http-addr " + none, 2, "unreachable"},
		{"kv get a b", 1, "failed"},
	} {
		args := strings.Fields(c.args)
		if r := clitest.Run(t, "", args...); r.Status != c.status || !strings.HasPrefix(r.Err, "holdfast: ") {
			t.Errorf("%s: %+v", c.args, r)
		}
		r := clitest.Run(t, "", append(args, "--json")...)
		var report cliutil.ErrorReport
		if err := json.Unmarshal([]byte(r.Err), &report); err != nil || r.Status != c.status || report.Error.Code != c.code || report.Error.Message == "" {
			t.Errorf("%s --json: %+v, %v", c.args, r, err)
		}
	}
	if r := clitest.Run(t, "", "nodes", "--http-addr", "localhost"); !strings.Contains(r.Err, "add the client port") {
		t.Errorf("an address without a port: %+v", r)
	}
}

func TestKVDelete_ReportsMissingKeys(t *testing.T) {
	clitest.NewFakeNode(t)
	clitest.Run(t, "", "kv", "delete", "typo/", "--recurse").WantOutput(t, "there were no keys under \"typo/\"\n")
	for _, flag := range []string{"--recurse", "--recurse=false"} {
		if r := clitest.Run(t, "", "kv", "delete", "typo", "--json", flag); r.Status != 0 || !strings.Contains(r.Out, `"Absent": true`) {
			t.Errorf("%s: %+v", flag, r)
		}
	}
}

func TestPrintRecordTable_FitsTheWidth(t *testing.T) {
	records := []command.Record{{Key: "service/web/leader", CreateRevision: 3, ModifyRevision: 4, Session: "adf4238a-882b-9ddc-4a9d-5b6758e4159e"}}
	const want = `KEY                 FLAGS  SIZE  CREATED  MODIFIED
service/web/leader  0      0 B   3        4

KEY                 SESSION
service/web/leader  adf4238a-882b-9ddc-4a9d-5b6758e4159e
`
	var out strings.Builder
	if err := printRecordTable(&out, records, 80); err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, &out)
	}
}

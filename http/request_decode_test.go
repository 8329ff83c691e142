package http

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// Errors must use the JSON field names that the client sent, never the names of Go types.
func TestDecode_ErrorsUseJSONTerms(t *testing.T) {
	const txn, session, autopilot = "/v1/txn", "/v1/session/create", "/v1/operator/autopilot/configuration"
	op := func(field string) string { return `[{"KV":{"Verb":"set","Key":"a",` + field + `}}]` }
	for _, row := range []struct{ path, body, text string }{
		{txn, "", "Failed to parse body: the input is empty"},
		{txn, "[", "Failed to parse body: the JSON is incomplete"},
		{txn, "{}", "Failed to parse body: object where an array is expected"},
		{txn, "[1]", "Failed to parse body: 0: number where an object is expected"},
		{txn, "[]x", "Failed to parse body: unexpected data after the JSON value"},
		{txn, "[x]", "Failed to parse body: invalid character 'x' at start of value (byte 2)"},
		{txn, `[{"KV":[]}]`, "Failed to parse body: 0.KV: array where an object is expected"},
		{txn, op(`"Flags":-1`), "Failed to parse body: 0.KV.Flags: number -1 where a whole number from 0 to 2^64-1 is expected"},
		{txn, op(`"Value":5`), "Failed to parse body: 0.KV.Value: number where a string is expected"},
		{txn, op(`"Valeu":""`), `Failed to parse body: unknown field "Valeu"`},
		{txn, op(`"Key":"b"`), `Failed to parse body: 0.KV: the field "Key" is given twice`},
		{txn, `[{"KV":{"Verb":"check-not-exists","Key":"a"},"KV":{"Verb":"set","Key":"b"}}]`, `Failed to parse body: 0: the field "KV" is given twice`},
		{session, "{", "Request decode failed: the JSON is incomplete"},
		{session, "[]", "Request decode failed: array where an object is expected"},
		{session, `{"TTL":15}`, "Request decode failed: TTL: number where a string is expected"},
		{session, `{"LockDelay":"15"}`, `Request decode failed: LockDelay: "15" is not a duration like 15s`},
		{session, `{"NodeChecks":"a"}`, "Request decode failed: NodeChecks: string where an array is expected"},
		{autopilot, "", "Error parsing autopilot config: the input is empty"},
		{autopilot, `{} {}`, "Error parsing autopilot config: unexpected data after the JSON value"},
		{autopilot, `{"CleanupDeadServers":1}`, "Error parsing autopilot config: CleanupDeadServers: number where true or false is expected"},
		{autopilot, `{"LastContactThreshold":"fast"}`, `Error parsing autopilot config: LastContactThreshold: "fast" is not a duration like 200ms`},
		{autopilot, `{"LastContactThreshold":[]}`, "Error parsing autopilot config: LastContactThreshold: [] is not a duration like 200ms"},
		{"/v1/bulk/", `{"key":"a","value":"","key":"b"}`, `Record 1: cannot decode the record: the field "key" is given twice`},
		{"/v1/bulk/", `{"key":5}`, "Record 1: cannot decode the record: key: number where a string is expected"},
		{"/v1/bulk/", `{"key":"a","value":5}`, "Record 1: cannot decode the record: value: number where a base64 string is expected"},
		{"/v1/bulk/", `{"key":"a"x}`, "Record 1: cannot decode the record: invalid character 'x' after object value (expecting ',' or '}') (byte 11)"},
	} {
		n := newFakeNode()
		want(t, ask(t, newTestServer(t, n), "PUT", row.path, row.body), 400, row.text)
		if len(n.proposed) > 0 {
			t.Errorf("%s: proposed %v", row.body, n.proposed)
		}
	}
}

// If the decoder replaced invalid Unicode, the request would write a different key.
func TestDecode_PreservesOrRejectsText(t *testing.T) {
	for _, row := range []struct{ sent, meant string }{
		{"\xff", ""}, {"\xed\xa0\x80", ""},
		{`\ud83d`, ""}, {`\udE00`, ""}, {`\ud83d\ud83d`, ""}, {`\ude00\ud83d`, ""}, {`\ud83dx\ude00`, ""}, {`\ud83d\n`, ""}, {`\ud83d\\ude00`, ""},
		{`\ud83d\ude00`, "😀"}, {`\uD83D\uDE00x`, "😀x"}, {`\\ud83d`, `\ud83d`}, {`\\\\ude00`, `\\ude00`}, {`\ufffd`, "\ufffd"}, {"😀\ufffd", "😀\ufffd"},
	} {
		for path, body := range map[string]string{
			"/v1/txn":            `[{"KV":{"Verb":"set","Key":"TEXT"}}]`,
			"/v1/bulk/":          `{"key":"TEXT"}`,
			"/v1/session/create": `{"Name":"TEXT"}`,
		} {
			n := newFakeNode()
			if path == "/v1/txn" {
				n.propose = alwaysResult(command.Result{OK: true, Txn: &command.TxnResult{}})
			}
			w := ask(t, newTestServer(t, n), "PUT", path, strings.Replace(body, "TEXT", row.sent, 1))
			if row.meant == "" {
				if w.Code != 400 || len(n.proposed) > 0 {
					t.Errorf("%s: %q was answered %d %s, proposed %v", path, row.sent, w.Code, w.Body, n.proposed)
				}
				continue
			}
			if w.Code != 200 || len(n.proposed) != 1 {
				t.Errorf("%s: %q was answered %d %s", path, row.sent, w.Code, w.Body)
				continue
			}
			var got string
			switch c := n.proposed[0].(type) {
			case *command.Txn:
				got = c.Ops[0].Key
			case *command.PutMany:
				got = c.KVs[0].Key
			case *command.SessionCreate:
				got = c.Session.Name
			}
			if got != row.meant {
				t.Errorf("%s: %q became %q", path, row.sent, got)
			}
		}
	}
}

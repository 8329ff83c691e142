package http

import (
	"encoding/json"
	nethttp "net/http"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// lastAuthor returns the author of the newest change in a response body.
func lastAuthor(t *testing.T, body []byte) string {
	t.Helper()
	var changes []struct {
		Index  uint64
		Author json.RawMessage
	}
	if err := json.Unmarshal(body, &changes); err != nil || len(changes) == 0 {
		t.Fatalf("%v of %s", err, body)
	}
	last := changes[0]
	for _, ch := range changes {
		if ch.Index > last.Index {
			last = ch
		}
	}
	return string(last.Author)
}

func TestAuthor_AppearsInHistoryAndChanges(t *testing.T) {
	s := newGuarded(t)
	secret, accessor := s.token(`key_prefix "" { policy = "write" }`)
	who := `"AccessorID":"` + accessor + `","Address":"192.0.2.1"`
	for _, c := range []struct{ method, path, body, reason, want string }{
		{"PUT", "/v1/kv/a", "1", "", `{` + who + `}`},
		{"PUT", "/v1/kv/a", "2", " ticket <42> ", `{` + who + `,"Reason":"ticket \u003c42\u003e"}`},
		{"PUT", "/v1/bulk/", `[{"key": "a", "value": "NA=="}]`, "all", `{` + who + `,"Reason":"all"}`},
		{"DELETE", "/v1/kv/a", "", "gone", `{` + who + `,"Reason":"gone"}`},
	} {
		w := ask(t, s, c.method, c.path, c.body, "X-Consul-Token", secret, "X-Holdfast-Reason", c.reason)
		if w.Code != 200 {
			t.Fatalf("%s %s: %d %s", c.method, c.path, w.Code, w.Body)
		}
		for _, path := range []string{"/v1/history/a", "/v1/changes/a?from=1"} {
			if got := lastAuthor(t, ask(t, s, "GET", path, nil, "X-Consul-Token", secret).Body.Bytes()); got != c.want {
				t.Errorf("%s %s: %s says %s, not %s", c.method, c.path, path, got, c.want)
			}
		}
	}
}

func TestAuthor_WithoutACLsIsRecordedOnlyWithReason(t *testing.T) {
	n := newFakeNode()
	s := newTestServer(t, n)
	want(t, ask(t, s, "PUT", "/v1/kv/a", "1"), 200, "true")
	if n.author != nil {
		t.Errorf("%+v is kept of a write that nobody asked to keep anything of", command.DecodeAuthor(n.author))
	}
	want(t, ask(t, s, "PUT", "/v1/kv/a", "2", "X-Holdfast-Reason", "ticket 42"), 200, "true")
	if got := lastAuthor(t, ask(t, s, "GET", "/v1/history/a", nil).Body.Bytes()); got != `{"Address":"192.0.2.1","Reason":"ticket 42"}` {
		t.Errorf("history says %s", got)
	}
}

func TestAuthor_RejectsInvalidReason(t *testing.T) {
	open, closed := newTestServer(t, newFakeNode()), newGuarded(t)
	for reason, wants := range map[string]int{strings.Repeat("r", command.MaxReason): 200, strings.Repeat("r", command.MaxReason+1): 400, "gr\xf6\xdfer": 400, "a\u2028b": 400, "\u202edesrever": 400, "a\tb": 400} {
		for _, s := range []nethttp.Handler{open, closed} {
			w := ask(t, s, "PUT", "/v1/kv/a", reason, "X-Holdfast-Reason", reason, "X-Consul-Token", closed.root)
			if w.Code != wants || (wants == 400 && !strings.Contains(w.Body.String(), "X-Holdfast-Reason")) {
				t.Errorf("%.20q: %d %s", reason, w.Code, w.Body)
			}
		}
	}
}

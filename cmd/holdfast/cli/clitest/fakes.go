package clitest

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
)

// FakeNode is an HTTP server with an in-memory key-value table. HOLDFAST_HTTP_ADDR points at it
// while the test runs.
type FakeNode struct {
	mu       sync.Mutex
	Index    uint64
	Entries  map[string]display.Entry
	Queries  []string
	Requests int
	Bulk     func(request int, record int) string // returns the failure to inject, or ""
}

// NewFakeNode starts a fake node that keeps its keys in memory, and makes commands connect to it.
func NewFakeNode(t *testing.T) *FakeNode {
	t.Helper()
	n := &FakeNode{Entries: map[string]display.Entry{}}
	s := httptest.NewServer(n)
	t.Cleanup(s.Close)
	t.Setenv("HOLDFAST_HTTP_ADDR", s.Listener.Addr().String())
	return n
}

// Set writes a key at a new revision.
func (n *FakeNode) Set(key, value string, flags uint64) {
	n.Index++
	e, ok := n.Entries[key]
	if !ok {
		e.CreateIndex = n.Index
	}
	e.Key, e.Value, e.Flags, e.ModifyIndex = key, []byte(value), flags, n.Index
	n.Entries[key] = e
}

func (n *FakeNode) under(prefix string) []display.Entry {
	es := []display.Entry{}
	for k, e := range n.Entries {
		if strings.HasPrefix(k, prefix) {
			es = append(es, e)
		}
	}
	slices.SortFunc(es, func(a, b display.Entry) int { return strings.Compare(a.Key, b.Key) })
	return es
}

// ServeHTTP implements http.Handler.
func (n *FakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.HasPrefix(r.URL.Path, "/v1/plan/") {
		_ = json.NewEncoder(w).Encode(command.Plan{})
		return
	}
	if r.URL.Path == "/v1/txn" {
		http.NotFound(w, r)
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.Requests++
	n.Queries = append(n.Queries, r.URL.RawQuery)
	q := r.URL.Query()
	w.Header().Set("X-Holdfast-Node", "e1")
	w.Header().Set("X-Holdfast-Site", "east")
	w.Header().Set("X-Holdfast-Applied", fmt.Sprint(n.Index))
	w.Header().Set("X-Holdfast-Staleness", "30")
	w.Header().Set("X-Holdfast-History", "0")
	answer := func(v any) { _ = json.NewEncoder(w).Encode(v) }
	if prefix, ok := strings.CutPrefix(r.URL.Path, "/v1/bulk/"); ok {
		w.Header().Set("X-Consul-Index", fmt.Sprint(n.Index))
		if r.Method == "PUT" {
			n.importPairs(w, r, prefix)
			return
		}
		pairs := []client.Pair{}
		for _, e := range n.under(prefix) {
			pairs = append(pairs, client.Pair{Key: e.Key, Flags: e.Flags, Value: e.Value})
		}
		answer(pairs)
		return
	}
	key := strings.TrimPrefix(r.URL.Path, "/v1/kv/")
	held := true
	if cas := q.Get("cas"); cas != "" {
		want, _ := strconv.ParseUint(cas, 10, 64)
		held = n.Entries[key].ModifyIndex == want
	}
	switch {
	case r.Method == "PUT":
		b, _ := io.ReadAll(r.Body)
		if held {
			flags, _ := strconv.ParseUint(q.Get("flags"), 10, 64)
			n.Set(key, string(b), flags)
		}
		w.Header().Set("X-Consul-Index", fmt.Sprint(n.Index))
		answer(held)
	case r.Method == "DELETE":
		for _, e := range n.under(key) {
			if held && (e.Key == key || q.Has("recurse")) {
				delete(n.Entries, e.Key)
				n.Index++
			}
		}
		w.Header().Set("X-Consul-Index", fmt.Sprint(n.Index))
		answer(held)
	default:
		w.Header().Set("X-Consul-Index", fmt.Sprint(max(n.Index, 1)))
		es := n.under(key)
		if q.Has("count") {
			answer(map[string]int{"Keys": len(es)})
			return
		}
		if !q.Has("recurse") && !q.Has("keys") {
			es = slices.DeleteFunc(es, func(e display.Entry) bool { return e.Key != key })
		}
		if len(es) == 0 {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		if q.Has("keys") {
			var keys []string
			for _, e := range es {
				keys = append(keys, e.Key)
			}
			answer(keys)
			return
		}
		answer(es)
	}
}

func (n *FakeNode) importPairs(w http.ResponseWriter, r *http.Request, prefix string) {
	_ = http.NewResponseController(w).EnableFullDuplex()
	lines, done := bufio.NewScanner(r.Body), 0
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var p client.Pair
		if err := json.Unmarshal(lines.Bytes(), &p); err != nil {
			panic(err)
		}
		if n.Bulk != nil {
			switch fail := n.Bulk(n.Requests, done+1); fail {
			case "":
			case "hang up":
				_ = http.NewResponseController(w).Flush()
				panic(http.ErrAbortHandler)
			default:
				_, _ = fmt.Fprintf(w, `{"Done":%d,"Index":%d,"Errors":[%s]}`, done, n.Index, fail)
				return
			}
		}
		n.Set(prefix+p.Key, string(p.Value), p.Flags)
		done++
		_, _ = fmt.Fprintf(w, `{"Done":%d,"Index":%d}`+"\n", done, n.Index)
	}
	_, _ = fmt.Fprintf(w, `{"Done":%d,"Index":%d,"Errors":[]}`+"\n", done, n.Index)
}

// StubNode records each request and sends a fixed response. Like an old node, it does not wait for
// journals.
type StubNode struct {
	mu       sync.Mutex
	requests []string
	// respond, unless nil, may write the response instead, and reports whether it did.
	respond func(http.ResponseWriter, *http.Request) bool
}

// NewStubNode starts a StubNode, and makes commands connect to it.
func NewStubNode(t *testing.T, respond func(http.ResponseWriter, *http.Request) bool) *StubNode {
	n := &StubNode{respond: respond}
	s := httptest.NewServer(n)
	t.Cleanup(s.Close)
	t.Setenv("HOLDFAST_HTTP_ADDR", s.Listener.Addr().String())
	return n
}

// ServeHTTP implements http.Handler.
func (n *StubNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	if r.URL.Path == "/v1/multiplex" || r.URL.Path == "/healthz" {
		return
	}
	n.mu.Lock()
	n.requests = append(n.requests, fmt.Sprintln(r.Method, r.URL, r.Header["X-Consul-Token"], r.Header["X-Holdfast-Reason"], r.Header["Last-Event-Id"]))
	n.mu.Unlock()
	w.Header().Set("X-Consul-Index", "9")
	w.Header().Set("X-Holdfast-Applied", "9")
	w.Header().Set("X-Holdfast-History", "0")
	if n.respond != nil && n.respond(w, r) {
		return
	}
	body := "true"
	switch area, read := strings.Split(r.URL.Path, "/")[2], r.Method == "GET"; {
	case area == "changes":
		w.WriteHeader(http.StatusBadRequest) // makes the watch return
	case area == "undo":
		body = `{"Plan":{"To":{"Revision":1},"Source":"history","Index":9}} {"Summary":{"Reverted":1},"Errors":[]}`
	case area == "txn", area == "plan":
		body = "{}"
	case area == "bulk" && !read:
		body = `{"Done":1,"Index":9,"Errors":[]}`
	case area == "kv" && r.URL.Query().Has("count"):
		body = `{"Keys":1}`
	case area == "kv" && r.URL.Query().Has("keys"):
		body = `["a"]`
	case area == "history":
		body = `[{"Index":9,"Op":"put","KV":{"Key":"a"}}]`
	case read:
		body = `[{"Key":"a","Value":"dg=="}]`
	}
	_, _ = io.WriteString(w, body)
}

// Take returns the requests since its last call.
func (n *StubNode) Take() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	requests := n.requests
	n.requests = nil
	return requests
}

// EdgeAt returns the report of an edge that is in sync.
func EdgeAt(site, name, upstream string) command.Edge {
	return command.Edge{Site: site, Name: name, Version: "1", State: command.EdgeLevel, Upstream: upstream, Applied: 9, Staleness: 2, LastContact: 1}
}

// ServeFixed starts a server that sends the same response to every request. It stores the URI of
// the latest request in *asked, except for a lookup of mirrors.
func ServeFixed(t *testing.T, status int, headers map[string]string, body string) (asked *string) {
	t.Helper()
	asked = new(string)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/transfer" && r.URL.RawQuery != "count=&stale=" {
			*asked = r.URL.RequestURI()
		}
		for name, value := range headers {
			w.Header().Set(name, value)
		}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(s.Close)
	t.Setenv("HOLDFAST_HTTP_ADDR", s.Listener.Addr().String())
	return asked
}

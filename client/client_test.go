package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// serve starts a server for the duration of the test and returns its URL.
func serve(t *testing.T, h http.HandlerFunc) string {
	t.Helper()
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}

// closed returns an address on which nothing listens.
func closed(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	// An open connection keeps the kernel from giving the port to the next server.
	dialed, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = dialed.Close(), accepted.Close() })
	return l.Addr().String()
}

// hangUp closes the connection without responding.
func hangUp(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func reject(status int, code, message string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, `{"error":%q,"message":%q,"hint":"do better"}`, code, message)
	}
}

func respondWith(body string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, body)
	}
}

func connect(t *testing.T, addresses ...string) *Client {
	t.Helper()
	c, err := New(Config{Addresses: addresses, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestGet_ReturnsRecordAndMeta(t *testing.T) {
	c := connect(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != "GET" || r.URL.Path != "/v1/kv/a/b" || r.Header.Get("Accept") != acceptResponse {
			t.Errorf("%s %s, Accept %q", r.Method, r.URL, r.Header.Get("Accept"))
		}
		h := w.Header()
		h.Set("X-Consul-Index", "7")
		h.Set("X-Consul-KnownLeader", "true")
		h.Set("X-Consul-LastContact", "12")
		h.Set("X-Holdfast-Node", "e1")
		h.Set("X-Holdfast-Site", "east")
		h.Set("X-Holdfast-Applied", "9")
		h.Set("X-Holdfast-Staleness", "34")
		_, _ = io.WriteString(w, `[{"LockIndex":2,"Key":"a/b","Flags":3304740253564472344,"Value":"aGk=","CreateIndex":5,"ModifyIndex":7,"Session":"s"}]`)
	}))
	rec, meta, err := c.Get(t.Context(), "a/b")
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprint(rec), fmt.Sprint(command.Record{
		Key: "a/b", Value: []byte("hi"), Flags: 3304740253564472344, LockIndex: 2, Session: "s", CreateRevision: 5, ModifyRevision: 7,
	}); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	want := Meta{
		Address: c.Addresses()[0], Index: 7, Applied: 9, Node: "e1", Site: "east",
		Staleness: 34 * time.Millisecond, StalenessKnown: true, KnownLeader: true, LastContact: 12 * time.Millisecond,
	}
	if meta != want {
		t.Errorf("meta\ngot  %+v\nwant %+v", meta, want)
	}
}

func TestMeta_HasFreshAsOfWhenStalenessIsUnknown(t *testing.T) {
	c := connect(t, serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Consul-Index", "1")
		w.Header().Set("X-Holdfast-Staleness", "unknown")
		w.Header().Set("X-Holdfast-Fresh-As-Of", "2026-01-02T03:04:05Z")
		_, _ = io.WriteString(w, `["k"]`)
	}))
	_, meta, err := c.Keys(t.Context(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	if meta.StalenessKnown || !meta.FreshAsOf.Equal(time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)) {
		t.Errorf("meta %+v", meta)
	}
}

func TestGet_DistinguishesMissingKeyFromForeign404(t *testing.T) {
	missing := connect(t, serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Consul-Index", "4")
		w.WriteHeader(http.StatusNotFound)
	}))
	_, meta, err := missing.Get(t.Context(), "k")
	if !errors.Is(err, command.ErrKeyNotFound) || meta.Index != 4 {
		t.Errorf("get: %v, meta %+v", err, meta)
	}
	if records, meta, err := missing.List(t.Context(), "k"); err != nil || len(records) != 0 || meta.Index != 4 {
		t.Errorf("list: %v %v %+v", records, err, meta)
	}
	if keys, _, err := missing.Keys(t.Context(), "k", ""); err != nil || len(keys) != 0 {
		t.Errorf("keys: %v %v", keys, err)
	}

	other := connect(t, serve(t, http.NotFound))
	var apiErr *Error
	if _, _, err := other.Get(t.Context(), "k"); errors.Is(err, command.ErrKeyNotFound) || !errors.As(err, &apiErr) || apiErr.Status != 404 {
		t.Errorf("get from some other server: %v", err)
	}
}

func TestPut_SendsKeysUnchanged(t *testing.T) {
	got := make(chan string, 1)
	c := connect(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		got <- strings.TrimPrefix(r.URL.Path, "/v1/kv/")
		_, _ = io.WriteString(w, "true")
	}))
	for _, key := range []string{"a", "a/", "a//b", "a b+c", "50%", "a%2Fb", "q?x=1#y", "ü/日本", "a;b&c", "../x"} {
		if _, _, err := c.Put(t.Context(), key, nil); err != nil {
			t.Fatal(err)
		}
		if g := <-got; g != key {
			t.Errorf("key %q arrived as %q", key, g)
		}
	}
	if _, _, err := c.Put(t.Context(), "/a", nil); err == nil {
		t.Error("a key that the server would rename was sent")
	}
}

func TestOptions_SetQueryParameters(t *testing.T) {
	queries := make(chan string, 1)
	c := connect(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		queries <- r.URL.RawQuery
		if r.Method == "GET" {
			_, _ = io.WriteString(w, "[]")
			return
		}
		_, _ = io.WriteString(w, "true")
	}))
	ctx := t.Context()
	for want, call := range map[string]func(){
		"consistent=":                           func() { _, _, _ = c.Get(ctx, "k", Consistent()) },
		"recurse=&stale=":                       func() { _, _, _ = c.List(ctx, "k", Stale()) },
		"keys=&max_stale=5s&separator=a&stale=": func() { _, _, _ = c.Keys(ctx, "k", "a", MaxStale(5*time.Second)) },
		"min_index=9&wait=2s":                   func() { _, _, _ = c.Get(ctx, "k", MinIndex(9, 2*time.Second)) },
		"rev=4":                                 func() { _, _, _ = c.Get(ctx, "k", AtRevision(4, 0)) },
		"recurse=&rev=4&wait=2s":                func() { _, _, _ = c.List(ctx, "k", AtRevision(4, 2*time.Second)) },
		"keys=&rev=4":                           func() { _, _, _ = c.Keys(ctx, "k", "", AtRevision(4, 0)) },
		"limit=10000&stale=":                    func() { _, _, _ = c.History(ctx, "k", Span{}, Stale()) },
		"from=2&limit=3&to=9":                   func() { _, _, _ = c.History(ctx, "k", Span{From: 2, To: 9, Limit: 3}) },
		"from=2&limit=10000&wait=1m0s":          func() { _, _, _ = c.Changes(ctx, "k", Span{From: 2}, nil, Wait(time.Minute)) },
		"cas=0&flags=18446744073709551615":      func() { _, _, _ = c.Put(ctx, "k", nil, CAS(0), Flags(1<<64-1)) },
		"cas=3":                                 func() { _, _, _ = c.Delete(ctx, "k", CAS(3)) },
		"recurse=":                              func() { _, _ = c.DeleteTree(ctx, "k") },
	} {
		call()
		if got := <-queries; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestPut_FailedConditionIsNotAnError(t *testing.T) {
	c := connect(t, serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Consul-Index", "12")
		_, _ = io.WriteString(w, "false")
	}))
	ok, meta, err := c.Put(t.Context(), "k", []byte("v"), CAS(1))
	if ok || err != nil || meta.Index != 12 {
		t.Errorf("%v %+v %v", ok, meta, err)
	}
}

func TestError_MatchesSentinels(t *testing.T) {
	for _, want := range []*command.Error{
		command.ErrNoLeader, command.ErrOutcomeUnknown, command.ErrTooStale, command.ErrRevisionNotReached,
		command.ErrCompacted, command.ErrNotReady, command.ErrInvalidSession,
	} {
		c := connect(t, serve(t, reject(500, want.Code, "some words")))
		_, _, err := c.Get(t.Context(), "k")
		var apiErr *Error
		if !errors.Is(err, want) || !errors.As(err, &apiErr) || apiErr.Hint != "do better" || err.Error() != "some words" {
			t.Errorf("%s: %v", want.Code, err)
		}
	}
}

func TestError_KeepsPlainTextMessage(t *testing.T) {
	c := connect(t, serve(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "bad\n gateway", http.StatusBadGateway) }))
	_, _, err := c.Get(t.Context(), "k")
	var apiErr *Error
	if !errors.As(err, &apiErr) || apiErr.Status != 502 || apiErr.Message != "bad gateway" {
		t.Errorf("%v", err)
	}
}

// A proxy's error response makes a read fail over, and leaves the outcome of a write unknown.
func TestFailover_HandlesProxyErrors(t *testing.T) {
	for _, status := range []int{http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout} {
		proxy := serve(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html")
			w.WriteHeader(status)
			_, _ = w.Write([]byte("<html><title>sorry</title></html>"))
		})
		healthy := serve(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(`[{"Key":"k","Value":"MQ=="}]`)) })
		c := connect(t, proxy, healthy)
		if rec, _, err := c.Get(t.Context(), "k"); err != nil || string(rec.Value) != "1" {
			t.Errorf("%d: read %q, %v", status, rec.Value, err)
		}
		c = connect(t, proxy, healthy)
		if _, _, err := c.Put(t.Context(), "k", nil); !errors.Is(err, command.ErrOutcomeUnknown) || strings.Contains(err.Error(), "<") {
			t.Errorf("%d: write: %v", status, err)
		}
	}
}

func TestFailover_ReadsTryTheNextServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := newSimulatedHost(t)
		var stuck atomic.Int32
		hang := host.serve(func(_ http.ResponseWriter, r *http.Request) { stuck.Add(1); <-r.Context().Done() })
		good := host.serve(respondWith(`["k"]`))
		for name, first := range map[string]string{
			"refused":   host.closed(),
			"hung up":   host.serve(hangUp),
			"no leader": host.serve(reject(500, "no_leader", "No cluster leader")),
			"too stale": host.serve(reject(503, "too_stale", "too old")),
			"diverged":  host.serve(reject(503, "diverged", "contents differ")),
			"silent":    hang,
		} {
			c := host.connect(first, good)
			c.timeout = 200 * time.Millisecond
			for range 2 {
				_, meta, err := c.Keys(t.Context(), "", "")
				if err != nil || meta.Address != good {
					t.Fatalf("%s: %v, from %s", name, err, meta.Address)
				}
			}
		}
		if n := stuck.Load(); n != 1 {
			t.Errorf("the silent server was asked %d times: the client should stay with the one that answers", n)
		}
	})
}

func TestFailover_RetriesWritesOnlyIfTheyHadNoEffect(t *testing.T) {
	for name, c := range map[string]struct {
		first   string
		goesOn  bool
		unknown bool
	}{
		"refused":         {first: closed(t), goesOn: true},
		"no leader":       {first: serve(t, reject(500, "no_leader", "No cluster leader")), goesOn: true},
		"stopping":        {first: serve(t, reject(500, "stopping", "node is stopping")), goesOn: true},
		"hung up":         {first: serve(t, hangUp), unknown: true},
		"outcome unknown": {first: serve(t, reject(500, "outcome_unknown", "lost")), unknown: true},
		"too large":       {first: serve(t, reject(413, "too_large", "value is too large"))},
	} {
		t.Run(name, func(t *testing.T) {
			var writes atomic.Int32
			second := serve(t, func(w http.ResponseWriter, _ *http.Request) { writes.Add(1); _, _ = io.WriteString(w, "true") })
			ok, _, err := connect(t, c.first, second).Put(t.Context(), "k", []byte("v"))
			if ok != c.goesOn || (writes.Load() == 1) != c.goesOn {
				t.Errorf("ok %v, %d writes at the second server, error %v", ok, writes.Load(), err)
			}
			if got := errors.Is(err, command.ErrOutcomeUnknown); got != c.unknown {
				t.Errorf("outcome unknown: %v (%v)", got, err)
			}
		})
	}
}

func TestUnreachableError_ListsEveryServer(t *testing.T) {
	a, b := closed(t), closed(t)
	_, _, err := connect(t, a, b).Put(t.Context(), "k", nil)
	var un *UnreachableError
	if !errors.As(err, &un) || len(un.Tries) != 2 || !strings.Contains(err.Error(), a) || !strings.Contains(err.Error(), b) {
		t.Errorf("%v", err)
	}
}

func TestGet_ReturnsContextCauseWhenCanceled(t *testing.T) {
	entered := make(chan struct{})
	c := connect(t, serve(t, func(_ http.ResponseWriter, r *http.Request) { close(entered); <-r.Context().Done() }))
	ctx, cancel := context.WithCancelCause(t.Context())
	why := errors.New("enough")
	go func() { <-entered; cancel(why) }()
	if _, _, err := c.Get(ctx, "k"); !errors.Is(err, why) {
		t.Errorf("%v", err)
	}
}

func TestNew_RejectsInvalidAddresses(t *testing.T) {
	for _, a := range []string{"", "ftp://h:1", "http://h:1/v1", "http://u:p@h:1", ":8500", "h:1?x", "h:0", "h:65536", "https://h:99999"} {
		if _, err := New(Config{Addresses: []string{a}}); err == nil {
			t.Errorf("%q was accepted", a)
		}
	}
}

func TestClient_DecodesClusterStatus(t *testing.T) {
	c := connect(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, map[string]string{
			"/v1/sites":          `[{"Name":"home","Home":true,"Servers":[{"ID":"n1-x","Name":"n1","Role":"voter","Lag":{"Entries":3}}]}]`,
			"/v1/status/leader":  `"127.0.0.1:8300"`,
			"/v1/status/peers":   `["127.0.0.1:8300"]`,
			"/v1/replica/status": `{"Running":true,"Mode":"learner","Status":"cut-off","Staleness":-1}`,
			"/v1/agent/self":     `{"Config":{"NodeName":"n1"},"Stats":{"raft":{"state":"Leader"}}}`,
			"/readyz":            "ready",
		}[r.URL.Path])
	}))
	ctx := t.Context()
	if v, _, err := c.Sites(ctx); err != nil || len(v) != 1 || v[0].Servers[0].Lag.Entries != 3 {
		t.Errorf("sites %+v %v", v, err)
	}
	if v, _, err := c.Leader(ctx); err != nil || v != "127.0.0.1:8300" {
		t.Errorf("leader %q %v", v, err)
	}
	if v, _, err := c.Peers(ctx); err != nil || len(v) != 1 {
		t.Errorf("peers %q %v", v, err)
	}
	if v, _, err := c.ReplicaStatus(ctx); err != nil || v.Status != "cut-off" || v.Staleness != -1 {
		t.Errorf("replica %+v %v", v, err)
	}
	if v, _, err := c.Self(ctx); err != nil || v.Config.NodeName != "n1" || v.Stats["raft"]["state"] != "Leader" {
		t.Errorf("self %+v %v", v, err)
	}
	if err := c.Ready(ctx); err != nil {
		t.Errorf("ready: %v", err)
	}
}

func TestFailover_SkipsHungServerAfterShortDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := newSimulatedHost(t)
		hangs := host.serve(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		well := host.serve(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "true") })
		c := host.connect(hangs, well)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		// The second call starts with an expired context, which must not count as a server's failure.
		for range 2 {
			if _, _, err := c.Put(ctx, "a", nil); err == nil {
				t.Fatal("a server that hangs has answered")
			}
		}
		if ok, _, err := c.Put(t.Context(), "a", nil); err != nil || !ok {
			t.Errorf("the next write: %v, %v", ok, err)
		}
	})
}

func TestFailover_SkipsFencedAndAheadNodes(t *testing.T) {
	well := serve(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "true") })
	for code, status := range map[string]int{"fenced": 500, "ahead": 503} {
		old := serve(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			_, _ = io.WriteString(w, `{"error":"`+code+`","message":"no"}`)
		})
		if ok, _, err := connect(t, old, well).Put(t.Context(), "a", nil); err != nil || !ok {
			t.Errorf("%s: %v, %v", code, ok, err)
		}
	}
}

func TestMeta_ReportsAwaitTimeoutAndBehind(t *testing.T) {
	for _, await := range []string{"", "behind", "timeout"} {
		c := connect(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Consul-Index", "7")
			w.Header().Set("X-Holdfast-Await", await)
			respondWith("true")(w, r)
		}))
		if _, m, err := c.Put(t.Context(), "k", nil); err != nil || m.Behind != (await == "behind") || m.AwaitTimeout != (await == "timeout") {
			t.Errorf("X-Holdfast-Await %q: %+v, %v", await, m, err)
		}
	}
}

func TestWriteOptions_AllowForBothWaitsInEitherOrder(t *testing.T) {
	journaled, await := Journaled(1, time.Minute, "j"), Await("east", 0)
	for _, opts := range [][]WriteOption{{journaled, await}, {await, journaled}} {
		if got := write(opts).wait; got != time.Minute+5*time.Second {
			t.Errorf("the client allows %v for the waits, want 1m5s", got)
		}
	}
}

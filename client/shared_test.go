package client

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
)

// multiplexServer is a server that supports multiplexed connections and counts how requests arrive.
type multiplexServer struct {
	handler              http.HandlerFunc
	conns, shared, plain atomic.Int64 // multiplexed connections, requests on them, and plain requests
	stopping             chan struct{}
}

func (s *multiplexServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != multiplex.Path {
		s.plain.Add(1)
		s.handler(w, r)
		return
	}
	s.conns.Add(1)
	conn, in, err := w.(http.Hijacker).Hijack()
	if err != nil {
		panic(err)
	}
	_, _ = fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: %s\r\n\r\n", multiplex.Protocol)
	(&multiplex.Server{
		Base: r.WithContext(r.Context()), WriteTimeout: time.Minute, IdleTimeout: time.Minute, Stopping: s.stopping,
		Answer: func(w *multiplex.Response, r *http.Request) bool {
			s.shared.Add(1)
			s.handler(w, r)
			return true
		},
	}).Serve(conn, bufio.NewReader(in))
}

// crowd writes from several goroutines until the given number of requests have used a multiplexed
// connection.
func (s *multiplexServer) crowd(t *testing.T, c *Client, enough int64) {
	t.Helper()
	var all sync.WaitGroup
	deadline := time.Now().Add(20 * time.Second)
	for i := range 8 {
		all.Go(func() {
			for s.shared.Load() < enough && time.Now().Before(deadline) {
				if ok, _, err := c.Put(t.Context(), fmt.Sprint("key ", i), []byte("v")); err != nil || !ok {
					t.Errorf("%v, %v", ok, err)
					return
				}
			}
		})
	}
	all.Wait()
	if s.shared.Load() < enough {
		t.Errorf("%d requests have shared a connection, %d have not", s.shared.Load(), s.plain.Load())
	}
}

func TestMultiplexing_UsedOnlyForConcurrentRequests(t *testing.T) {
	s := &multiplexServer{stopping: make(chan struct{}), handler: func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("X-Consul-Index", "7")
		_, _ = io.WriteString(w, "true")
	}}
	c := connect(t, serve(t, s.ServeHTTP))
	for range 5 {
		if ok, meta, err := c.Put(t.Context(), "alone", nil); err != nil || !ok || meta.Index != 7 {
			t.Fatalf("%v %+v, %v", ok, meta, err)
		}
	}
	if n := s.conns.Load(); n > 0 {
		t.Errorf("a request that is alone has made %d connections to share", n)
	}
	s.crowd(t, c, 2000)
	if n := s.conns.Load(); n > multiplex.MaxConns {
		t.Errorf("there are %d shared connections", n)
	}
	// No request may fail when the server shuts down its multiplexed connections.
	close(s.stopping)
	before := s.plain.Load()
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 50 {
				if _, _, err := c.Put(t.Context(), "later", nil); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	if s.plain.Load() == before {
		t.Error("nothing went in the ordinary way")
	}
	c.Close()
}

// An older node or a proxy treats the upgrade as an ordinary request.
func TestMultiplexing_FallsBackToPlainHTTP(t *testing.T) {
	var asked atomic.Int64
	c := connect(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == multiplex.Path {
			asked.Add(1)
			http.Error(w, "Invalid path", http.StatusNotFound)
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, "true")
	}))
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 200 {
				if _, _, err := c.Put(t.Context(), "a", nil); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	if n := asked.Load(); n > multiplex.MaxConns {
		t.Errorf("it was asked %d times for a connection to share", n)
	}
}

func TestMultiplexing_CarriesOnlyShortLists(t *testing.T) {
	s := &multiplexServer{stopping: make(chan struct{}), handler: func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPut:
			_, _ = io.WriteString(w, "true")
		case r.URL.Path == "/v1/kv/long/":
			_, _ = fmt.Fprintf(w, `["%0*d"]`, 2*multiplex.MaxBody, 0)
		default:
			_, _ = io.WriteString(w, `["a"]`)
		}
	}}
	c := connect(t, serve(t, s.ServeHTTP))
	defer c.Close()
	s.crowd(t, c, 1)
	sharedFor := func(prefix string, lists int) int64 {
		before := s.shared.Load()
		for range lists {
			if keys, _, err := c.Keys(t.Context(), prefix, ""); err != nil || len(keys) != 1 {
				t.Fatalf("%s: %d keys, %v", prefix, len(keys), err)
			}
		}
		return s.shared.Load() - before
	}
	if n := sharedFor("short/", 200); n == 0 {
		t.Error("no short list has shared a connection")
	}
	if n := sharedFor("long/", 20); n > 1 {
		t.Errorf("a long list was tried %d times on a shared connection", n)
	}
}

func TestMultiplexing_DoesNotReadLargeValuesTwice(t *testing.T) {
	var size atomic.Int64
	s := &multiplexServer{stopping: make(chan struct{}), handler: func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			_, _ = io.WriteString(w, "true")
			return
		}
		w.Header().Set("Content-Type", compact.ContentType)
		_, _ = w.Write(compact.AppendEnd(compact.AppendRecord(nil, &command.Record{Key: "k", Value: make([]byte, size.Load())}, nil)))
	}}
	c := connect(t, serve(t, s.ServeHTTP))
	defer c.Close()
	s.crowd(t, c, 1)
	for _, want := range []struct{ size, shared, plain int64 }{{64 << 10, 20, 0}, {512 << 10, 1, 20}, {1, 19, 1}} {
		size.Store(want.size)
		s.shared.Store(0)
		s.plain.Store(0)
		for range 20 {
			if rec, _, err := c.Get(t.Context(), "k"); err != nil || len(rec.Value) != int(want.size) {
				t.Fatalf("got %d of %d bytes, %v", len(rec.Value), want.size, err)
			}
		}
		if s.shared.Load() != want.shared || s.plain.Load() != want.plain {
			t.Errorf("%d shared and %d plain requests, want %+v", s.shared.Load(), s.plain.Load(), want)
		}
	}
}

func TestList_DiscardsTheRecordsOfAnInterruptedResponse(t *testing.T) {
	var want []command.Record
	var list []byte
	for i, size := range []int{1, 700_000, 700_000, 3 << 20, 5, 1 << 20, 9} {
		want = append(want, command.Record{Key: fmt.Sprint(i), Value: bytes.Repeat([]byte{byte(i)}, size)})
		list = compact.AppendRecord(list, &want[i], nil)
	}
	sending := func(body []byte) string {
		return serve(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", compact.ContentType)
			_, _ = w.Write(body)
		})
	}
	c := connect(t, sending(list), sending(compact.AppendEnd(list)))
	if got, _, err := c.List(t.Context(), ""); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %d of %d records, %v", len(got), len(want), err)
	}
}

func TestClient_NamesItsRootSiteOnSharedConnections(t *testing.T) {
	s := &multiplexServer{stopping: make(chan struct{})}
	s.handler = func(w http.ResponseWriter, r *http.Request) {
		if site := r.Header.Get(headerRootSite); site != "shop-1" && site != firstRootSite {
			t.Errorf("a request names the site %q", site)
		}
		if r.URL.Path == "/v1/kv/last" && r.Header.Get(headerRootSite) != "shop-1" {
			t.Error("the client has not learned its site")
		}
		w.Header().Set(headerRootSite, "shop-1")
		_, _ = w.Write([]byte("true"))
	}
	srv := httptest.NewServer(s)
	defer srv.Close()
	defer close(s.stopping)
	c, _ := New(Config{Addresses: []string{srv.URL}})
	defer c.Close()
	s.crowd(t, c, 100)
	if _, _, err := c.Put(t.Context(), "last", nil); err != nil {
		t.Error(err)
	}
}

func TestMultiplexing_SendsTheSameRequestAsPlainHTTP(t *testing.T) {
	type arrival struct {
		Method, Target, Body string
		Header               http.Header
	}
	var last atomic.Pointer[arrival]
	s := &multiplexServer{handler: func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		h := r.Header.Clone()
		for _, ofConnection := range []string{"Connection", "Upgrade", "User-Agent", "Accept-Encoding", "Content-Length"} {
			h.Del(ofConnection)
		}
		last.Store(&arrival{r.Method, r.RequestURI, string(body), h})
		_, _ = io.WriteString(w, "true")
	}}
	c, err := New(Config{Addresses: []string{serve(t, s.ServeHTTP)}, Token: "secret", Reason: "ticket 7"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	s.crowd(t, c, 100)

	ctx := t.Context()
	for name, tc := range map[string]struct {
		ctx    context.Context
		r      request
		shares bool
	}{
		"no option":       {ctx, request{}, true},
		"query and body":  {ctx, request{query: param("cas", "7"), body: []byte("v")}, true},
		"content type":    {ctx, request{contentType: "application/json"}, true},
		"idempotency key": {ctx, request{idempotencyKey: " once "}, true},
		"accept":          {ctx, request{accept: "text/plain"}, false},
		"last event":      {ctx, request{lastEventID: "7"}, false},
		"kept TTLs":       {ctx, request{keepTTLs: true}, false},
		"other token":     {ctx, request{token: "other"}, false},
		"stream":          {ctx, request{stream: bytes.NewReader([]byte("v"))}, false},
		"added reason":    {AddReason(ctx, "note"), request{}, false},
		"purpose":         {context.WithValue(ctx, purposeKey{}, command.Purpose("undo")), request{}, false},
		"allowed effects": {AllowEffects(ctx, command.EffectOverwrite), request{}, false},
	} {
		tc.r.method, tc.r.path = http.MethodPut, "/v1/kv/a b"
		server := (*c.servers.Load())[0]
		server.policy.mayRefuse = true
		res, _, err := c.sendOnce(tc.ctx, server, tc.r, nil)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		_ = res.Body.Close()
		want, before := last.Load(), s.shared.Load()
		if _, _, err := c.fetchOnce(tc.ctx, server, tc.r, nil); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := last.Load(); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
		if tc.shares && s.shared.Load() == before {
			t.Errorf("%s: the request has not shared a connection", name)
		}
	}
}

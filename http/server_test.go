package http

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	nethttp "net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
)

// listen serves s on a real port until the test ends.
func listen(t testing.TB, s *Server) (l net.Listener, base string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := s.Shutdown(ctx); err != nil {
			t.Errorf("shutdown: %v", err)
		}
		if err := <-served; err != nil {
			t.Errorf("serve: %v", err)
		}
	})
	return l, "http://" + l.Addr().String()
}

// dial opens a connection with a deadline, so that the test fails instead of hanging.
func dial(t testing.TB, l net.Listener) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	_ = c.SetDeadline(time.Now().Add(10 * time.Second))
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestOversizedBody_GetsResponseInsteadOfReset(t *testing.T) {
	s := newTestServer(t, newFakeNode())
	_, base := listen(t, s)
	body := strings.Repeat("v", 5<<20)
	for name, r := range map[string]io.Reader{"declared": strings.NewReader(body), "chunked": unsized(body)} {
		req, _ := nethttp.NewRequest("PUT", base+"/v1/kv/a", r)
		res, err := clientFor(t).Do(req)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		text, err := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if err != nil || res.StatusCode != 413 || !strings.Contains(string(text), "is too large") {
			t.Errorf("%s: %d %q %v", name, res.StatusCode, text, err)
		}
	}
}

func TestOversizedBody_GetsNo100Continue(t *testing.T) {
	s := newTestServer(t, newFakeNode())
	l, _ := listen(t, s)
	c := dial(t, l)
	_, _ = io.WriteString(c, "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5000000\r\nExpect: 100-continue\r\n\r\n")
	res, err := nethttp.ReadResponse(bufio.NewReader(c), nil)
	if err != nil || res.StatusCode != 413 {
		t.Fatalf("%+v %v", res, err)
	}
}

// The client requests a large export and reads none of it.
func TestServer_DisconnectsClientThatDoesNotRead(t *testing.T) {
	n := newFakeNode()
	putPages(n, 2000)
	s := newTestServer(t, n, func(c *Config) { c.WriteTimeout = 100 * time.Millisecond })
	l, _ := listen(t, s)
	c := dial(t, l)
	_, _ = io.WriteString(c, "GET /v1/bulk/ HTTP/1.1\r\nHost: localhost\r\n\r\n")
	if _, err := c.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	for deadline, poll := time.Now().Add(10*time.Second), time.Tick(10*time.Millisecond); s.metrics.inFlight.Load() > 0; <-poll {
		if time.Now().After(deadline) {
			t.Fatal("still writing")
		}
	}
	if n, _ := io.Copy(io.Discard, c); n > 2000*streamPiece {
		t.Error("all of it went into a client that read nothing")
	}
}

func TestServer_CancelsRequestWhenClientDisconnects(t *testing.T) {
	n := newFakeNode()
	began, ended := make(chan struct{}), make(chan error, 1)
	n.propose = func(ctx context.Context, _ command.Command) (command.Result, error) {
		close(began)
		<-ctx.Done()
		ended <- ctx.Err()
		return command.Result{}, ctx.Err()
	}
	l, _ := listen(t, newTestServer(t, n))
	c := dial(t, l)
	_, _ = io.WriteString(c, "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nv")
	<-began
	_ = c.Close()
	select {
	case <-ended:
	case <-time.After(10 * time.Second):
		t.Error("the request goes on")
	}
}

func TestServer_LimitsHeaderSize(t *testing.T) {
	_, base := listen(t, newTestServer(t, newFakeNode()))
	req, _ := nethttp.NewRequest("GET", base+"/v1/kv/a", nil)
	req.Header.Set("X-Long", strings.Repeat("x", 80<<10))
	res, err := nethttp.DefaultClient.Do(req)
	if err != nil || res.StatusCode != 431 {
		t.Fatalf("%+v %v", res, err)
	}
	_ = res.Body.Close()
	// The longest key fits even when every byte is escaped.
	res, err = nethttp.Get(base + "/v1/kv/" + strings.Repeat("%61", command.MaxKey))
	if err != nil || res.StatusCode != 404 {
		t.Fatalf("%+v %v", res, err)
	}
	_ = res.Body.Close()
}

func TestShutdown_FinishesActiveRequests(t *testing.T) {
	n := newFakeNode()
	began, proceed := make(chan struct{}), make(chan struct{})
	n.propose = func(_ context.Context, c command.Command) (command.Result, error) {
		close(began)
		<-proceed
		return n.apply(c), nil
	}
	s := newTestServer(t, n)
	l, _ := listen(t, s)
	c := dial(t, l)
	_, _ = io.WriteString(c, "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nv")
	<-began
	down := make(chan error, 1)
	go func() { down <- s.Shutdown(context.Background()) }()
	<-s.stopping.Done()
	want(t, ask(t, s, "GET", "/readyz", nil), 503, "node is stopping")
	close(proceed)
	res, err := nethttp.ReadResponse(bufio.NewReader(c), nil)
	if err != nil || res.StatusCode != 200 {
		t.Errorf("%+v %v", res, err)
	}
	if err := <-down; err != nil {
		t.Error(err)
	}
}

func TestShutdown_ReportsStoppingToCanceledReads(t *testing.T) {
	n := newFakeNode()
	waiting, _ := withoutLeader(t, n)
	s := newTestServer(t, n)
	address := listening(t, s)
	var all sync.WaitGroup
	for _, target := range []string{"/v1/kv/k", "/v1/kv/k?index=1", "/v1/session/list"} {
		all.Go(func() {
			res, err := clientFor(t).Get("http://" + address + target)
			if err != nil {
				t.Errorf("%s: %v", target, err)
				return
			}
			defer func() { _ = res.Body.Close() }()
			if body, err := io.ReadAll(res.Body); string(body) != command.ErrStopping.Message {
				t.Errorf("%s: %d %q, %v", target, res.StatusCode, body, err)
			}
			if !res.Close && res.ProtoMajor == 1 { // otherwise the client's next request would have an unknown outcome
				t.Errorf("%s: the answer does not say that the connection ends", target)
			}
		})
	}
	c := shared(t, address, nethttp.Header{})
	all.Go(func() {
		if a, _, err := c.Do(t.Context(), &multiplex.Request{Method: "GET", Target: "/v1/kv/k"}); string(a.Body) != command.ErrStopping.Message {
			t.Errorf("on a shared connection: %d %q, %v", a.Status, a.Body, err)
		}
	})
	all.Go(func() {
		txn := &multiplex.Request{Method: "PUT", Target: "/v1/txn", Body: []byte(`[{"KV":{"Verb":"get","Key":"k"}}]`)}
		if a, _, err := c.Do(t.Context(), txn); string(a.Body) != command.ErrStopping.Message {
			t.Errorf("a transaction that only reads: %d %q, %v", a.Status, a.Body, err)
		}
	})
	until(t, "the reads wait", func() bool { return waiting.Load() == 5 })
	over, end := context.WithCancel(t.Context())
	end()
	s.cancelGrace = 10 * time.Second // long enough for a busy host
	if err := s.Shutdown(over); !errors.Is(err, context.Canceled) {
		t.Errorf("shutdown: %v", err)
	}
	all.Wait()
}

func TestShutdown_CancelsRequestsAtDeadline(t *testing.T) {
	n := newFakeNode()
	began, ended := make(chan struct{}), make(chan struct{})
	n.propose = func(ctx context.Context, _ command.Command) (command.Result, error) {
		close(began)
		<-ctx.Done()
		close(ended)
		return command.Result{}, ctx.Err()
	}
	s := newTestServer(t, n)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	c := dial(t, l)
	_, _ = io.WriteString(c, "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nv")
	<-began
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := s.Shutdown(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("shutdown: %v", err)
	}
	<-ended
	if err := <-served; err != nil {
		t.Errorf("serve: %v", err)
	}
}

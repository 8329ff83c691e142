package http

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	nethttp "net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
)

// listening serves s on a loopback port until the test ends, and returns the address.
func listening(t *testing.T, s *Server) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := s.Shutdown(ctx); err != nil {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

// shared opens a multiplexed connection.
func shared(t *testing.T, address string, header nethttp.Header) *multiplex.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	c, err := multiplex.Open(t.Context(), conn, address, header, time.Second)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// A multiplexed request gets the same response as a request on its own connection.
func TestMultiplex_RespondsLikePlainHTTP(t *testing.T) {
	n := newFakeNode()
	n.apply(&command.Put{Key: "a b", Value: []byte("value"), Flags: 7})
	address := listening(t, newTestServer(t, n, func(c *Config) { c.Linger = 0 }))
	c := shared(t, address, nethttp.Header{"Accept": {"application/json"}})
	for _, ask := range []struct{ method, target, body string }{
		{"GET", "/v1/kv/a%20b", ""}, {"GET", "/v1/kv/a%20b?raw", ""}, {"GET", "/v1/kv/none", ""}, {"GET", "/v1/kv/a%20b?min_index=x", ""},
		{"PUT", "/v1/kv/b?cas=0", "1"}, {"PUT", "/v1/kv/b?cas=0", "1"}, {"DELETE", "/v1/kv/none", ""}, {"GET", "/v1/session/list", ""},
		{"PUT", "/v1/kv/b?ttl=1ns", ""}, {"GET", "/v1/history/b", ""}, {"PUT", "/v1/lock/b", ""}, {"DELETE", "/v1/lock/b", ""},
		{"GET", "/v1/session/none", ""}, {"POST", "/v1/kv/b", ""}, {"PUT", "/v1/session/create", `{"TTL": "1ns"}`},
	} {
		req, err := nethttp.NewRequest(ask.method, "http://"+address+ask.target, strings.NewReader(ask.body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Accept", "application/json")
		before := n.revision
		res, err := nethttp.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(res.Body)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		if ask.method == "PUT" && n.revision > before {
			delete(n.records, "b") // undo the write, so that it can be repeated
			n.revision = before
		}
		got, _, err := c.Do(t.Context(), &multiplex.Request{Method: ask.method, Target: ask.target, Body: []byte(ask.body)})
		if err != nil || got.Status != res.StatusCode || string(got.Body) != string(body) {
			t.Errorf("%s %s: %d %q, %v; alone %d %q", ask.method, ask.target, got.Status, got.Body, err, res.StatusCode, body)
		}
		for _, name := range slices.Sorted(maps.Keys(res.Header)) {
			if name == "Date" || name == headerRequestID || name == "Content-Length" {
				continue
			}
			if got := got.Response().Header.Get(name); got != res.Header.Get(name) {
				t.Errorf("%s %s: %s is %q; alone %q", ask.method, ask.target, name, got, res.Header.Get(name))
			}
		}
	}
}

func TestMultiplex_RequiresUpgradeHeader(t *testing.T) {
	s := newTestServer(t, newFakeNode())
	if w := ask(t, s, "GET", multiplex.Path, nil); w.Code != nethttp.StatusUpgradeRequired || w.Header().Get("Upgrade") != multiplex.Protocol {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

// Each multiplexed request is authorized with the token of the upgrade request.
func TestMultiplex_AuthorizesEachRequest(t *testing.T) {
	s := newGuarded(t)
	address := listening(t, s.Server)
	for token, want := range map[string]int{"": 403, s.root: 200} {
		c := shared(t, address, nethttp.Header{"X-Consul-Token": {token}})
		if a, _, err := c.Do(t.Context(), &multiplex.Request{Method: "PUT", Target: "/v1/kv/a", Body: []byte("1")}); err != nil || a.Status != want {
			t.Errorf("with the token %q: %d %s, %v", token, a.Status, a.Body, err)
		}
	}
}

// The connection limits apply to streams and blocking queries only if each uses its own connection.
func TestMultiplex_DeclinesBlockingAndStreamingRequests(t *testing.T) {
	c := shared(t, listening(t, newTestServer(t, newFakeNode())), nethttp.Header{})
	for _, target := range []string{"/v1/kv/a?index=1", "/v1/kv/a?%69ndex=1", "/v1/kv/?recurse&index=1", "/v1/changes/?stream", "/v1/snapshot", multiplex.Path} {
		if a, sent, err := c.Do(t.Context(), &multiplex.Request{Method: "GET", Target: target}); !errors.Is(err, multiplex.ErrElsewhere) || sent {
			t.Errorf("%s: %d, %v", target, a.Status, err)
		}
	}
}

func TestMultiplex_RejectsProxiedConnection(t *testing.T) {
	address := listening(t, newTestServer(t, newFakeNode()))
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := multiplex.Open(t.Context(), conn, address, nethttp.Header{"Via": {"1.1 proxy"}}, time.Second); !errors.Is(err, multiplex.ErrNotGranted) {
		t.Errorf("it says %v", err)
	}
}

package http

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	nethttp "net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// turnTaker is a client that has waited for enough responses to turn on the lockstep optimization
// of fastconn.
type turnTaker struct {
	*net.TCPConn
	t  *testing.T
	in *bufio.Reader
}

func takeTurns(t *testing.T, address string) *turnTaker {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second)) // far below IdleTimeout
	c := &turnTaker{conn.(*net.TCPConn), t, bufio.NewReader(conn)}
	for i := range 100 {
		c.send(fmt.Sprintf("PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n%02d", i))
		c.want("true")
	}
	return c
}

// longTimeouts raises the other timeouts, so that they cannot hide a wait that should never have
// started.
func longTimeouts(c *Config) { c.ReadHeaderTimeout, c.BodyTimeout = time.Hour, time.Hour }

func getRaw(key string) string {
	return "GET /v1/kv/" + key + "?raw HTTP/1.1\r\nHost: localhost\r\n\r\n"
}

func (c *turnTaker) send(request string) {
	c.t.Helper()
	if _, err := io.WriteString(c, request); err != nil {
		c.t.Fatal(err)
	}
}

func (c *turnTaker) want(body string) {
	c.t.Helper()
	res, err := nethttp.ReadResponse(c.in, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	if got, err := io.ReadAll(res.Body); err != nil || string(got) != body {
		c.t.Fatalf("%.40q, %v; want %.40q", got, err, body)
	}
}

func (c *turnTaker) wantEnd() {
	c.t.Helper()
	if rest, err := io.ReadAll(c.in); err != nil || len(rest) > 0 {
		c.t.Errorf("behind the last response: %q, %v", rest, err)
	}
}

func TestLockstep_HandlesClientThatChangesBehavior(t *testing.T) {
	n := newFakeNode()
	large := bytes.Repeat([]byte("0123456789"), 1500)
	n.apply(&command.Put{Key: "large", Value: large})
	address := listening(t, newTestServer(t, n, longTimeouts))
	for name, proceed := range map[string]func(*turnTaker){
		"it sends ahead": func(c *turnTaker) {
			for range 100 {
				c.send(getRaw("k"))
				c.send(getRaw("large"))
				c.want("99")
				c.want(string(large))
			}
		},
		"it ends its half": func(c *turnTaker) {
			c.send(getRaw("k"))
			_ = c.CloseWrite()
			c.want("99")
			c.wantEnd()
		},
		"it asks what net/http answers": func(c *turnTaker) {
			c.send("GET /v1/kv/k?keys HTTP/1.1\r\nHost: localhost\r\n\r\n")
			c.want(`["k"]`)
		},
		// The client pipelines many requests before it reads any response, so the socket fills up.
		// Each request exactly fills the server's buffer, so the server cannot see that more
		// requests follow.
		"it reads late": func(c *turnTaker) {
			request := strings.TrimSuffix(getRaw("large"), "\r\n") + "User-Agent: "
			request += strings.Repeat("x", 4096-len(request)-4) + "\r\n\r\n"
			go func() { _, _ = io.WriteString(c, strings.Repeat(request, 500)) }()
			for range 500 {
				c.want(string(large))
			}
		},
	} {
		t.Run(name, func(t *testing.T) { proceed(takeTurns(t, address)) })
	}
}

// The second request arrives, and the network poller reports it, while the server is still handling
// the first. The server must not wait for another notification before it reads the second request.
func TestLockstep_ServesRequestThatArrivedEarly(t *testing.T) {
	n := newFakeNode()
	begun, proceed := make(chan struct{}, 2), make(chan struct{})
	n.read = func(context.Context, command.ReadOptions) error {
		begun <- struct{}{}
		<-proceed
		return nil
	}
	address := listening(t, newTestServer(t, n, longTimeouts))
	c, other := takeTurns(t, address), takeTurns(t, address)
	c.send(getRaw("k"))
	<-begun
	c.send(getRaw("k"))
	other.send("DELETE /v1/kv/none HTTP/1.1\r\nHost: localhost\r\n\r\n")
	other.want("true")
	close(proceed)
	c.want("99")
	c.want("99")
}

func TestShutdown_ClosesLockstepConnections(t *testing.T) {
	s := newTestServer(t, newFakeNode(), func(c *Config) { c.Linger = time.Nanosecond })
	c := takeTurns(t, listening(t, s))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := s.Shutdown(ctx); err != nil {
		t.Error(err)
	}
	c.wantEnd()
}

// A connection accepted during shutdown would be closed after its request was sent, and the client
// could not know the outcome.
func TestShutdown_ClosesListenerFirst(t *testing.T) {
	s := newTestServer(t, newFakeNode(), func(c *Config) { c.Linger = time.Hour })
	address := listening(t, s)
	takeTurns(t, address)
	ctx, cancel := context.WithCancel(t.Context())
	down := make(chan error, 1)
	go func() { down <- s.Shutdown(ctx) }()
	<-s.stopping.Done()
	if conn, err := net.Dial("tcp", address); err == nil {
		_ = conn.Close()
		t.Error("a new connection is taken")
	}
	cancel()
	<-down
	s.cfg.Linger = 0
}

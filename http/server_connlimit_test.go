package http

import (
	"bufio"
	"io"
	"math"
	"net"
	nethttp "net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/http/internal/connlimit"
)

// New connections are rejected with a reason before the file descriptors run out. Existing
// connections keep working, and new ones are accepted again once descriptors are free.
func TestServer_RejectsClientsBeforeDescriptorsRunOut(t *testing.T) {
	s := New(Config{}, newFakeNode())
	var limit atomic.Uint64
	limit.Store(math.MaxUint64)
	s.limiter.Limit = limit.Load
	spare, err := os.Open(os.DevNull) // takes the lowest free descriptor, so later ones are higher
	if err != nil {
		t.Fatal(err)
	}
	defer spare.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	ask := func(c net.Conn) (int, string) {
		t.Helper()
		if _, err := io.WriteString(c, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		r, err := nethttp.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		b, _ := io.ReadAll(r.Body)
		if code := r.Header.Get(headerError); r.StatusCode != nethttp.StatusOK && code != codeTooManyConns {
			t.Errorf("error code %q", code)
		}
		return r.StatusCode, string(b)
	}
	dial := func() net.Conn {
		t.Helper()
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	first := dial()
	if status, _ := ask(first); status != nethttp.StatusOK {
		t.Fatalf("at first: status %d", status)
	}
	limit.Store(uint64(spare.Fd()))
	for range 2 * connlimit.MaxGraceful {
		if status, why := ask(dial()); status != nethttp.StatusServiceUnavailable || !strings.Contains(why, "too many connections") {
			t.Errorf("one too many: status %d, %q", status, why)
		}
	}
	if n := s.metrics.refused.Load(); n != 2*connlimit.MaxGraceful {
		t.Errorf("%d are counted as refused", n)
	}
	if status, _ := ask(first); status != nethttp.StatusOK {
		t.Errorf("who was there before: status %d", status)
	}
	limit.Store(math.MaxUint64)
	if status, _ := ask(dial()); status != nethttp.StatusOK {
		t.Errorf("afterwards: status %d", status)
	}
	if err := s.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	if err := <-served; err != nil {
		t.Error(err)
	}
}

package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// poweredOff returns an address that ignores connections, because the backlog of its listener is full.
func poweredOff(t *testing.T) string {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	must(err)
	t.Cleanup(func() { _ = syscall.Close(fd) })
	must(syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	must(syscall.Listen(fd, 0))
	name, err := syscall.Getsockname(fd)
	must(err)
	address := fmt.Sprint("127.0.0.1:", name.(*syscall.SockaddrInet4).Port)
	filler, err := net.Dial("tcp", address)
	must(err)
	t.Cleanup(func() { _ = filler.Close() })
	return address
}

// One by one, the dead hosts would use up the timeouts, which are longer than the test may take.
func TestWrite_PassesDeadHostsAndIsSentOnce(t *testing.T) {
	var writes atomic.Int64
	live := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		writes.Add(1)
		_, _ = io.WriteString(w, "true")
	})
	c, err := New(Config{Addresses: []string{poweredOff(t), poweredOff(t), poweredOff(t), live}, DialTimeout: time.Hour, Timeout: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, meta, err := c.Put(t.Context(), "a", nil); err != nil || meta.Address != live || writes.Load() != 1 {
		t.Errorf("%s has got %d writes: %v", meta.Address, writes.Load(), err)
	}
	if at := c.current.Load(); at != 3 {
		t.Errorf("the next request begins at server %d", at)
	}
}

func TestWatch_GoesStraightToTheLiveHost(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var dials atomic.Int64
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GetConn: func(string) { dials.Add(1) }})
	live := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v1/changes/") {
			cancel()
		}
	})
	addresses := []string{live}
	for range 20 {
		addresses = slices.Insert(addresses, 0, poweredOff(t))
	}
	c, err := New(Config{Addresses: addresses, DialTimeout: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Watch(ctx, "a", Start{}, func(Event) error { return nil }); !errors.Is(err, context.Canceled) || dials.Load() > 10 {
		t.Errorf("the watch has made %d requests: %v", dials.Load(), err)
	}
}

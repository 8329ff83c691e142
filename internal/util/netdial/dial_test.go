package netdial

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestResolver_UsesPreviousResultOnlyWhileSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = 5 * time.Second
		var r resolver
		for i, step := range []struct {
			delay, timeout, maxAge time.Duration
			actual, want           string
		}{
			{slow, time.Second, time.Hour, "::1", ""},
			{slow, time.Second, time.Hour, "::2", "::1"}, // from the abandoned lookup
			{0, time.Second, time.Hour, "::3", "::3"},
			{slow, time.Minute, recent, "::4", "::4"},
			{0, time.Second, time.Hour, "", ""},
		} {
			r.ask = func(string) ([]net.IPAddr, error) {
				time.Sleep(step.delay)
				if step.actual == "" {
					return nil, &net.DNSError{IsNotFound: true}
				}
				return []net.IPAddr{{IP: net.ParseIP(step.actual)}}, nil
			}
			ctx, cancel := context.WithTimeout(t.Context(), step.timeout)
			ips, err := r.lookUp(ctx, "host", step.maxAge)
			cancel()
			if (err != nil) != (step.want == "") || (err == nil && ips[0].String() != step.want) {
				t.Errorf("step %d: %v, %v", i, ips, err)
			}
			synctest.Sleep(time.Minute)
		}
	})
}

func TestResolverPerNameServer_AsksOneServerEach(t *testing.T) {
	var servers []string
	for range maxNameServers {
		l, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		servers = append(servers, l.LocalAddr().String())
	}
	for i, r := range resolverPerNameServer() {
		for k, server := range servers {
			conn, err := r.Dial(t.Context(), "udp", server)
			if err == nil {
				_ = conn.Close()
			}
			if (err == nil) != (i == k) {
				t.Errorf("resolver %d, server %d: %v", i, k, err)
			}
		}
	}
}

func TestDialAny_TriesEachAddress(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	d := &net.Dialer{Control: func(_, address string, _ syscall.RawConn) error {
		if address != l.Addr().String() {
			return syscall.ECONNREFUSED
		}
		return nil
	}}
	ips := []net.IPAddr{{IP: net.IPv4(127, 0, 0, 2)}, {IP: net.IPv4(127, 0, 0, 1)}}
	if _, err := dialAny(t.Context(), d, ips[:1], port); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Error(err)
	}
	conn, err := dialAny(t.Context(), d, ips, port)
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
}

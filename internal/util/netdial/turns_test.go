package netdial

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// hosts dials addresses whose names say how they behave, and counts the open connections.
type hosts struct{ dials, open atomic.Int64 }

type hostConn struct {
	net.Conn
	h *hosts
}

func (c hostConn) Close() error { c.h.open.Add(-1); return nil }

func (h *hosts) dial(ctx context.Context, address string) (net.Conn, error) {
	h.dials.Add(1)
	kind, _, _ := strings.Cut(address, "-")
	select {
	case <-time.After(map[string]time.Duration{"near": time.Millisecond, "satellite": 600 * time.Millisecond, "slow": 2 * time.Second, "off": 3 * time.Second}[kind]):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	switch kind {
	case "off":
		return nil, os.ErrDeadlineExceeded
	case "closed":
		return nil, syscall.ECONNREFUSED
	}
	h.open.Add(1)
	return hostConn{h: h}, nil
}

func TestDeadAddresses_DoNotDelayALiveOne(t *testing.T) {
	var manyOff []string
	for i := range 50 {
		manyOff = append(manyOff, fmt.Sprint("off-", i))
	}
	// Both functions return the first address that connects and has no "-busy" in its name.
	for name, reach := range map[string]func(context.Context, *hosts, []string) string{
		"InTurn": func(ctx context.Context, h *hosts, addresses []string) string {
			for a := range InTurn(ctx, addresses, Preference, h.dial, closeConn) {
				if a.Err == nil {
					closeConn(a.Result)
					if !strings.HasSuffix(a.Address, "-busy") {
						return a.Address
					}
				}
			}
			return ""
		},
		"Queue": func(ctx context.Context, h *hosts, addresses []string) string {
			q, tried := NewQueue(len(addresses), 0, func(i int) string { return addresses[i] }), map[int]bool{}
			for range addresses {
				i, _, err := q.Try(func(i int, rivals Rivals) (bool, error) {
					conn, err := Race(rivals.In(ctx), addresses[i], h.dial)
					if err == nil {
						closeConn(conn)
					}
					return false, err
				})
				if tried[i] {
					return "twice: " + addresses[i]
				}
				tried[i] = true
				if err == nil && !strings.HasSuffix(addresses[i], "-busy") {
					return addresses[i]
				}
			}
			return ""
		},
	} {
		for _, tc := range []struct {
			addresses []string
			want      string
			within    time.Duration
			dials     int64 // if it matters
		}{
			{[]string{"near-1", "near-2"}, "near-1", time.Millisecond, 1},
			{[]string{"closed-1", "near-1", "near-2"}, "near-1", time.Millisecond, 2},
			{[]string{"off-1", "near-1", "near-2"}, "near-1", 700 * time.Millisecond, 0},
			{slices.Concat(manyOff, []string{"closed-1", "near-1"}), "near-1", 700 * time.Millisecond, 0},
			{[]string{"satellite-1", "near-1"}, "satellite-1", 600 * time.Millisecond, 0},
			{[]string{"slow-1", "off-1"}, "slow-1", 2 * time.Second, 0},
			{[]string{"off-1", "slow-1"}, "slow-1", 5 * time.Second, 0},
			{[]string{"slow-1", "near-busy"}, "slow-1", 3 * time.Second, 0},
			{slices.Concat(manyOff, []string{"near-busy"}), "", 4 * time.Second, 0},
		} {
			synctest.Test(t, func(t *testing.T) {
				var h hosts
				began := time.Now()
				got := reach(t.Context(), &h, tc.addresses)
				took := time.Since(began)
				synctest.Wait()
				if got != tc.want || took > tc.within || h.open.Load() != 0 || (tc.dials > 0 && h.dials.Load() != tc.dials) {
					t.Errorf("%s, %.60v: reached %q after %v and %d dials, and left %d connections", name, tc.addresses, got, took, h.dials.Load(), h.open.Load())
				}
			})
		}
	}
}

func TestQueue_DoesNotMoveARequestThatWasSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		addresses, attempts := []string{"off-1", "near-1"}, 0
		q := NewQueue(2, 0, func(i int) string { return addresses[i] })
		i, sent, err := q.Try(func(i int, rivals Rivals) (bool, error) {
			attempts++
			_, err := Race(rivals.In(t.Context()), addresses[i], new(hosts).dial)
			return true, err
		})
		if i != 0 || !sent || err == nil || attempts != 1 {
			t.Errorf("server %d, sent %v, %d attempts: %v", i, sent, attempts, err)
		}
	})
}

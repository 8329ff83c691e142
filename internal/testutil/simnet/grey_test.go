package simnet

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// pair is two hosts, a and b, that echo what they receive.
type pair struct {
	*Network
	t         *testing.T
	processes map[string]*Process
}

func withPair(t *testing.T, test func(*pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := &pair{New(1, func(_, _ *Host) Link { return Link{Latency: time.Millisecond} }), t, map[string]*Process{}}
		for _, name := range []string{"a", "b"} {
			process := p.AddHost(name, "home").Begin()
			defer process.Kill()
			p.processes[name] = process
			l, err := process.Listen(name + ":1")
			if err != nil {
				t.Fatal(err)
			}
			go func() {
				for c, err := l.Accept(); err == nil; c, err = l.Accept() {
					go func() { _, _ = io.Copy(c, c) }()
				}
			}()
		}
		test(p)
	})
}

// dial connects two hosts, sends the text passed as first, and reads its echo. It returns the
// connection, or nil if this does not finish within a second.
func (p *pair) dial(from, to, first string) net.Conn {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	c, err := p.processes[from].Dial(ctx, to+":1")
	if err != nil || !echoes(c, first, time.Second) {
		return nil
	}
	return c
}

func echoes(c net.Conn, message string, within time.Duration) bool {
	_, err := io.WriteString(c, message)
	return err == nil && receives(c, message, within)
}

func receives(c net.Conn, want string, within time.Duration) bool {
	_ = c.SetReadDeadline(time.Now().Add(within))
	got := make([]byte, len(want))
	_, err := io.ReadFull(c, got)
	return err == nil && string(got) == want
}

func TestSetGrey_SelectsConnections(t *testing.T) {
	// working records which of three connections work: one that host a dials and starts with
	// "raft", one that host a dials and starts with "call", and one that host b dials and starts
	// with "raft".
	type working [3]bool
	for name, test := range map[string]struct {
		grey     Grey
		old, new working
	}{
		"new":     {Grey{NewConnsBlocked: true}, working{true, true, true}, working{false, false, true}},
		"old":     {Grey{OldConnsDead: true}, working{}, working{true, true, true}},
		"port":    {Grey{PortBlocked: true}, working{false, false, true}, working{false, false, true}},
		"preface": {Grey{Preface: "ra"}, working{false, true, true}, working{false, true, true}},
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, func(p *pair) {
				dial := func() []net.Conn {
					return []net.Conn{p.dial("a", "b", "raft"), p.dial("a", "b", "call"), p.dial("b", "a", "raft")}
				}
				old := dial()
				p.SetGrey(map[Direction]Grey{{"a", "b"}: test.grey})
				for i, c := range dial() {
					if got := (working{echoes(old[i], "x", time.Second), c != nil}); got != (working{test.old[i], test.new[i]}) {
						p.t.Errorf("connection %d: old works %v, new works %v", i, got[0], got[1])
					}
				}
				p.SetGrey(nil)
				for i, c := range old {
					if !test.old[i] && !receives(c, "x", time.Minute) {
						p.t.Errorf("connection %d does not resume", i)
					}
				}
			})
		})
	}
}

func TestSetGrey_LargeWriteStallsOnlyItsConnection(t *testing.T) {
	withPair(t, func(p *pair) {
		p.SetGrey(map[Direction]Grey{{"a", "b"}: {MaxPacket: 1000}})
		stalled, other, large := p.dial("a", "b", "x"), p.dial("a", "b", "x"), strings.Repeat("L", 1001)
		if echoes(stalled, large, time.Second) || echoes(stalled, "L", time.Second) {
			p.t.Error("a large write, or the small one after it, arrived")
		}
		if !echoes(other, large[:1000], time.Second) {
			p.t.Error("another connection stalled")
		}
		p.SetGrey(nil)
		if receives(stalled, "L", 100*time.Millisecond) {
			p.t.Error("the connection resumed before its retransmission")
		}
		if !receives(stalled, large+"L", 2*time.Second) {
			p.t.Error("the connection did not resume")
		}
	})
}

func TestSetGrey_ConnectionsShareTheRate(t *testing.T) {
	withPair(t, func(p *pair) {
		first, second, small := p.dial("a", "b", "x"), p.dial("a", "b", "x"), p.dial("a", "b", "x")
		p.SetGrey(map[Direction]Grey{{"a", "b"}: {Rate: 3000}})
		began, large := time.Now(), strings.Repeat("L", 10*maxPayload)
		_, _ = io.WriteString(first, large)
		_, _ = io.WriteString(second, large)
		if !echoes(small, "x", 1100*time.Millisecond) {
			p.t.Error("a small write waited for more than one packet of each other connection")
		}
		if !receives(first, large, time.Minute) || !receives(second, large, time.Minute) {
			p.t.Fatal("the large writes did not arrive")
		}
		if took := time.Since(began); took.Round(time.Second) != 10*time.Second {
			p.t.Errorf("20 full packets at 3000 bytes per second took %v, want 10s", took)
		}
	})
}

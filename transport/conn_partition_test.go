package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/cutnet"
	"github.com/holdfast-db/holdfast/command"
)

// east returns the identity of a learner at the remote site.
func east(name string) command.Hello {
	h := hello(name)
	h.Site = "east"
	return h
}

// cuttable is a transport that can be partitioned from other nodes.
type cuttable struct {
	*Transport
	*cutnet.Switch
}

// startCuttable starts a transport whose connections go through a cutnet.Switch.
func startCuttable(t *testing.T, b *addrBook, cfg Config, h Handler) *cuttable {
	self := cfg.Node.Hello()
	s := cutnet.New(cutnet.Config{Name: self.Name, Site: self.Site, Handshake: ParseHandshake, Timeout: cfg.DeadAfter})
	cfg.Listener, cfg.Dial = s.Over(networkOf(t))
	return &cuttable{start(t, b, cfg, h), s}
}

// faulty starts one node at the home site and one at site east, with a way to partition them.
func faulty(t *testing.T, h Handler, change func(*Config)) (n1, e1 *cuttable, b *addrBook) {
	b = newAddrBook()
	for _, who := range []command.Hello{hello("n1"), east("e1")} {
		cfg := testConfig(t, b, who)
		cfg.Timeout, cfg.DeadAfter, cfg.IdleTimeout = testTimeout, testTimeout, testTimeout // partitions heal before these expire
		if change != nil {
			change(&cfg)
		}
		n1, e1 = e1, startCuttable(t, b, cfg, h)
	}
	return n1, e1, b
}

// stalls reports whether the partition is blocking a connection with purpose p on any of the nodes.
func stalls(p purpose, nodes ...*cuttable) bool {
	for _, n := range nodes {
		n.mu.Lock()
		for c := range n.conns {
			if c.peer != nil && c.purpose == p && c.Conn.(*cutnet.Conn).Stalled() {
				n.mu.Unlock()
				return true
			}
		}
		n.mu.Unlock()
	}
	return false
}

// Data in flight on Raft, call and transfer connections arrives complete and in order after the
// partition heals.
func TestPartition_HealsWithoutDataLoss(t *testing.T) {
	content := make([]byte, 32<<20)
	for i := range content {
		content[i] = byte(i * 7 >> (i % 5))
	}
	started := make(chan struct{})
	n1, e1, _ := faulty(t, handlerFuncs{
		copy: func(_ context.Context, _ command.Hello, _ []byte, w io.Writer) error {
			if _, err := w.Write(content[:1<<20]); err != nil {
				return err
			}
			close(started)
			_, err := w.Write(content[1<<20:])
			return err
		},
	}, nil)
	consume(e1.Transport, acknowledge)
	// Open the connections first, so that the partition affects established ones.
	if _, err := n1.Call(within(t, testTimeout), "e1", 1, nil); err != nil {
		t.Fatal(err)
	}
	if err := n1.AppendEntries("e1", "e1", replication("n1", 1, 1, []byte("x")), &raft.AppendEntriesResponse{}); err != nil {
		t.Fatal(err)
	}
	got := make(chan []byte, 1)
	copied := later(func() error {
		r, err := n1.FetchTransfer(context.Background(), "e1", nil)
		if err != nil {
			return err
		}
		defer r.Close()
		b, err := io.ReadAll(r)
		got <- b
		return err
	})
	soon(t, "start of the copy", started)
	n1.Cut([]string{"east"})
	e1.Cut([]string{"east"})
	called := later(func() error {
		b, err := n1.Call(context.Background(), "e1", 1, []byte("through the cut"))
		if err == nil && string(b) != "through the cut" {
			err = errors.New("wrong answer " + string(b))
		}
		return err
	})
	replicated := later(func() error {
		return n1.AppendEntries("e1", "e1", replication("n1", 1, 2, []byte("y")), &raft.AppendEntriesResponse{})
	})
	eventually(t, "all three stall", func() bool {
		return stalls(purposeCall, n1) && stalls(purposeRaft, n1) && stalls(purposeTransfer, n1, e1)
	})
	for what, ch := range map[string]<-chan error{"copy": copied, "call": called, "replication": replicated} {
		select {
		case err := <-ch:
			t.Fatalf("%s ended in the cut: %v", what, err)
		default:
		}
	}
	n1.Cut(nil)
	e1.Cut(nil)
	for what, ch := range map[string]<-chan error{"copy": copied, "call": called, "replication": replicated} {
		if err := soon(t, what, ch); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	if !bytes.Equal(soon(t, "content", got), content) {
		t.Error("the copy differs")
	}
}

// A call that is canceled before its request reaches the kernel is reported as not sent, and is
// never executed later.
func TestCall_WithdrawnRequestIsNeverExecuted(t *testing.T) {
	var seen atomic.Int64 // one bit per method
	n1, e1, _ := faulty(t, handlerFuncs{call: func(_ context.Context, _ command.Hello, method uint8, _ []byte) ([]byte, error) {
		seen.Or(1 << method)
		return nil, nil
	}}, nil)
	if _, err := n1.Call(within(t, testTimeout), "e1", 1, nil); err != nil {
		t.Fatal(err)
	}
	n1.Cut([]string{"east"})
	e1.Cut([]string{"east"})
	l := n1.caller(destination{id: "e1"}).live.Load()
	unsent := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.buf)
	}
	ctx, cancel := context.WithCancel(context.Background())
	taken := later(func() error { _, err := n1.Call(ctx, "e1", 2, nil); return err })
	eventually(t, "the writer holds the first request", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.waiting) == 1 && len(l.buf) == 0
	})
	waits := later(func() error { _, err := n1.Call(ctx, "e1", 3, nil); return err })
	eventually(t, "the second request waits", func() bool { return unsent() > 0 })
	cancel()
	if err := soon(t, "first call", taken); !errors.Is(err, command.ErrOutcomeUnknown) {
		t.Errorf("held by the writer: %v", err)
	}
	if err := soon(t, "second call", waits); !errors.Is(err, context.Canceled) || errors.Is(err, command.ErrOutcomeUnknown) {
		t.Errorf("never sent: %v", err)
	}
	n1.Cut(nil)
	e1.Cut(nil)
	if _, err := n1.Call(within(t, testTimeout), "e1", 4, nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the first and the last arrive", func() bool { return seen.Load()&^(1<<2) == 1<<1|1<<4 })
	if seen.Load()&(1<<3) != 0 {
		t.Error("a withdrawn call happened")
	}
}

// A partition hides the peer's connection close as well as its data. The failure is still detected
// by the usual timeouts.
func TestPartition_CallsAndReplicationDetectDeadPeer(t *testing.T) {
	simulated(t, func(t *testing.T) {
		h, arrived, _ := hanging()
		n1, e1, _ := faulty(t, h, func(c *Config) { c.DeadAfter, c.Timeout = 300*time.Millisecond, 300*time.Millisecond })
		call := later(func() error { _, err := n1.Call(context.Background(), "e1", 1, nil); return err })
		soon(t, "arrival", arrived)
		back := later(func() error { _, err := e1.Call(context.Background(), "n1", 1, nil); return err })
		soon(t, "arrival", arrived)
		repl := later(func() error {
			return n1.AppendEntries("e1", "e1", replication("n1", 1, 1, []byte("x")), &raft.AppendEntriesResponse{})
		})
		soon(t, "request", e1.Consumer())
		n1.Cut([]string{"east"})
		e1.Close()
		if err := soon(t, "end of the call", call); !errors.Is(err, command.ErrOutcomeUnknown) {
			t.Errorf("call: %v", err)
		}
		if err := soon(t, "end of the request", repl); err == nil {
			t.Error("replication was answered")
		}
		soon(t, "end of the dead peer's call", back)
		eventually(t, "no connection is left", func() bool { return !n1.Peers()["e1"].Connected })
	})
}

// A dial into a partition blocks until the partition heals or the dial times out, and no data
// reaches the other side.
func TestPartition_BlocksOutgoingDial(t *testing.T) {
	simulated(t, func(t *testing.T) {
		n1, e1, b := faulty(t, nil, func(c *Config) { c.DialTimeout = 200 * time.Millisecond })
		var passed atomic.Int64
		b.set("e1", newRelay(t, e1.Addr(), func(_ bool, b []byte) int { passed.Add(1); return len(b) }).addr())
		eventually(t, "the peer is known", func() bool {
			_, err := n1.dialPeer(within(t, testTimeout), purposeRaft, "e1")
			return err == nil
		})
		n1.Cut([]string{"east"})
		before := passed.Load()
		began := time.Now()
		_, err := n1.dialPeer(within(t, testTimeout), purposeRaft, "e1")
		if took := time.Since(began); !errors.Is(err, context.DeadlineExceeded) || took < n1.cfg.DialTimeout {
			t.Errorf("%v after %v", err, took)
		}
		var refused *RefusedError
		if errors.As(err, &refused) || passed.Load() != before {
			t.Errorf("something passed: %v", err)
		}
		for healed := false; !healed; { // retry until the partition heals during a dial
			dial := later(func() error { _, err := n1.dialPeer(within(t, testTimeout), purposeRaft, "e1"); return err })
			n1.Cut(nil)
			healed = soon(t, "dial", dial) == nil
		}
	})
}

// A node that connects from across a one-sided partition gets no response to its greeting.
func TestPartition_BlocksIncomingHandshake(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const brief = 200 * time.Millisecond // much shorter than the other side's handshake timeout
		n1, e1, _ := faulty(t, nil, func(c *Config) { c.DialTimeout = testTimeout })
		e1.Cut([]string{"east"})
		if _, err := n1.dialPeer(within(t, brief), purposeRaft, "e1"); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v", err)
		}
		e1.Cut(nil)
		if _, err := n1.dialPeer(within(t, testTimeout), purposeRaft, "e1"); err != nil {
			t.Fatal(err)
		}
		// In the other direction, the dialing side learns the peer's site from the greeting.
		e2 := start(t, newAddrBook(), testConfig(t, newAddrBook(), east("e2")), nil)
		n1.Cut([]string{"east"})
		if _, err := n1.dial(within(t, brief), purposeCall, "", e2.Addr()); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v", err)
		}
	})
}

// Nodes on the same side of a partition can still communicate.
func TestPartition_DoesNotAffectSameSide(t *testing.T) {
	n1, _, b := faulty(t, nil, nil)
	cfg := testConfig(t, b, hello("n2"))
	n2 := startCuttable(t, b, cfg, nil)
	for _, n := range []*cuttable{n1, n2} {
		n.Cut([]string{"east"})
	}
	if _, err := n1.Call(within(t, testTimeout), "n2", 1, nil); err != nil {
		t.Fatal(err)
	}
}

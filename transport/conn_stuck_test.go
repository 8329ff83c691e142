package transport

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

// A peer that died during a partition could not close its connections. Once it has restarted, no
// request keeps waiting on those connections.
func TestHandshake_ClosesConnectionsToEarlierRunOfPeer(t *testing.T) {
	bk := newAddrBook()
	patient := func(name string, starts uint64) Config {
		h := hello(name)
		h.Starts = starts
		cfg := testConfig(t, bk, h)
		cfg.Timeout, cfg.PingInterval, cfg.DeadAfter = time.Minute, time.Minute, 3*time.Minute
		return cfg
	}
	var cut atomic.Bool
	cfg := patient("a", 1)
	cfg.Dial = severable(t, &cut)
	a := start(t, bk, cfg, nil)
	vote := func() error {
		return a.RequestVote("b", "", new(raft.RequestVoteRequest), new(raft.RequestVoteResponse))
	}
	answers := func(b *Transport) {
		go func() {
			for {
				select {
				case rpc := <-b.Consumer():
					rpc.Respond(new(raft.RequestVoteResponse), nil)
				case <-t.Context().Done():
					return
				}
			}
		}()
	}
	b := start(t, bk, patient("b", 1), nil)
	answers(b)
	if _, err := a.Call(within(t, testTimeout), "b", 1, nil); err != nil {
		t.Fatal(err)
	}
	if err := vote(); err != nil {
		t.Fatal(err)
	}
	cut.Store(true)
	waiting := later(func() error { _, err := a.Call(within(t, time.Minute), "b", 1, nil); return err })
	eventually(t, "the call is on its way", func() bool { l := a.caller(destination{id: "b"}).live.Load(); return l != nil && calls(l) == 1 })
	b.Close()

	again := patient("b", 2)
	again.Listen = b.Addr()
	b = start(t, bk, again, nil)
	answers(b)
	if _, err := b.Call(within(t, testTimeout), "a", 1, nil); err != nil {
		t.Fatal(err)
	}
	if err := soon(t, "the call to the earlier run ends", waiting); err == nil {
		t.Error("a call to a dead process was answered")
	}
	if _, err := a.Call(within(t, testTimeout), "b", 1, nil); err != nil {
		t.Errorf("call: %v", err)
	}
	if err := soon(t, "a vote", later(vote)); err != nil {
		t.Errorf("vote: %v", err)
	}
}

// Ask gets a response even if the existing connection is stuck after a partition.
func TestAsk_RepeatsRequestWhenConnectionIsStuck(t *testing.T) {
	simulated(t, func(t *testing.T) {
		bk := newAddrBook()
		cfg := testConfig(t, bk, hello("a"))
		cfg.PingInterval, cfg.DeadAfter = time.Minute, 3*time.Minute
		var cut atomic.Bool
		cfg.Dial = severable(t, &cut)
		a := start(t, bk, cfg, nil)
		start(t, bk, testConfig(t, bk, hello("b")), handlerFuncs{call: func(_ context.Context, _ command.Hello, method uint8, req []byte) ([]byte, error) {
			if method == 2 {
				return nil, command.ErrNoTarget
			}
			return req, nil
		}})
		ask := func(method uint8) (response string, err error) {
			b, err := a.Ask(within(t, testTimeout), "b", method, []byte("term?"))
			return string(b), err
		}
		for range 2 { // first on a new connection, then on the existing one
			if response, err := ask(1); err != nil || response != "term?" {
				t.Fatal(response, err)
			}
			if _, err := ask(2); !errors.Is(err, command.ErrNoTarget) {
				t.Fatal(err)
			}
		}
		stuck := a.caller(destination{id: "b"}).live.Load()
		cut.Store(true)
		if response, err := ask(1); err != nil || response != "term?" {
			t.Errorf("behind a cut: %q, %v", response, err)
		}
		if _, err := a.Call(within(t, testTimeout), "b", 1, nil); err != nil {
			t.Errorf("a call behind it: %v", err)
		}
		if _, err := stuck.checkIdle(); err != nil {
			t.Errorf("a connection in use ends with %v", err)
		}
		if _, err := stuck.checkIdle(); err == nil {
			t.Error("a connection that was replaced stays")
		}
	})
}

func calls(l *callLink) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiting)
}

// severable returns a dial function whose connections go silent when cut is set. Connections dialed
// after that work normally.
func severable(t *testing.T, cut *atomic.Bool) func(ctx context.Context, addr string) (net.Conn, error) {
	_, dial := networkOf(t)
	return func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := dial(ctx, addr)
		if err == nil && !cut.Load() {
			c = &severed{c, cut, make(chan struct{})}
		}
		return c, err
	}
}

// severed is a connection that, once cut is set, discards all writes and delivers nothing, not even
// EOF.
type severed struct {
	net.Conn
	cut    *atomic.Bool
	closed chan struct{}
}

func (s *severed) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if s.cut.Load() {
		<-s.closed
		return 0, net.ErrClosed
	}
	return n, err
}

func (s *severed) Write(b []byte) (int, error) {
	if s.cut.Load() {
		return len(b), nil
	}
	return s.Conn.Write(b)
}

func (s *severed) Close() error {
	close(s.closed)
	return s.Conn.Close()
}

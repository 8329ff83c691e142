package http

import (
	"context"
	nethttp "net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
)

// readTogether reads target from many goroutines until done returns true, and passes each response
// to check.
func readTogether(t *testing.T, c *multiplex.Conn, target string, done func() bool, check func(multiplex.Answer)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for !done() && !t.Failed() {
		var all sync.WaitGroup
		for range 32 {
			all.Go(func() {
				if a, _, err := c.Do(ctx, &multiplex.Request{Method: "GET", Target: target}); err != nil {
					t.Error(err)
				} else {
					check(a)
				}
			})
		}
		all.Wait()
	}
}

func TestReadBarrier_IsSharedByConcurrentReads(t *testing.T) {
	n := newFakeNode()
	n.apply(&command.Put{Key: "k", Value: []byte("v")})
	var asked, answered atomic.Int64
	var leaderless atomic.Bool
	n.read = func(_ context.Context, o command.ReadOptions) error {
		if o.Mode != command.ReadConsistent {
			t.Errorf("read with %+v", o)
		}
		if o.Confirmed {
			return nil // the fake trusts the flag without verifying it
		}
		asked.Add(1)
		if leaderless.Load() {
			return command.ErrNoLeader
		}
		return nil
	}
	s := busy(t, n)
	c := shared(t, listening(t, s), nethttp.Header{})
	readTogether(t, c, "/v1/kv/k?consistent=", func() bool { return answered.Load()-asked.Load() > 100 }, func(a multiplex.Answer) {
		answered.Add(1)
		if a.Status != nethttp.StatusOK || !strings.Contains(string(a.Body), `"dg=="`) {
			t.Errorf("%d %s", a.Status, a.Body)
		}
	})

	// A failed barrier must not confirm any read.
	leaderless.Store(true)
	s.barriers.slow.Store(false)
	readTogether(t, c, "/v1/kv/k?consistent=", s.barriers.slow.Load, func(a multiplex.Answer) {
		if a.Status != nethttp.StatusInternalServerError {
			t.Errorf("without a leader: %d %s", a.Status, a.Body)
		}
	})
}

func TestReadBarrier_IsSkippedForRejectedClients(t *testing.T) {
	n := newFakeNode()
	n.read = func(context.Context, command.ReadOptions) error {
		t.Error("the leader is asked")
		return nil
	}
	c := shared(t, listening(t, newTestServer(t, n)), nethttp.Header{})
	var answered atomic.Int64
	readTogether(t, c, "/v1/kv/a/../b?consistent=", func() bool { return answered.Load() > 1000 }, func(a multiplex.Answer) {
		answered.Add(1)
		if a.Status != nethttp.StatusBadRequest {
			t.Errorf("%d %s", a.Status, a.Body)
		}
	})
	s := newTestServer(t, n)
	s.metrics.inFlight.Add(1)
	for _, last := range []int{0, nethttp.StatusForbidden, nethttp.StatusTooManyRequests} {
		if s.joinBarrier(httptest.NewRequest("GET", "/v1/kv/k?consistent", nil), last) != nil {
			t.Errorf("a barrier on a connection whose last status was %d", last)
		}
	}
}

func TestReadBarrier_CannotBeJoinedOnceStarted(t *testing.T) {
	n := newFakeNode()
	asked, proceed := make(chan struct{}, 3), make(chan struct{})
	var confirmed atomic.Int64
	n.read = func(_ context.Context, o command.ReadOptions) error {
		if o.Confirmed {
			confirmed.Add(1)
		} else {
			asked <- struct{}{}
			<-proceed
		}
		return nil
	}
	s := newTestServer(t, n)
	s.barriers.timeout = time.Hour
	address := listening(t, s)
	clients := []*turnTaker{takeTurns(t, address), takeTurns(t, address), takeTurns(t, address)}
	for i, c := range clients {
		c.send(getConsistent)
		select {
		case <-asked:
		case <-time.After(10 * time.Second):
			t.Errorf("the leader is not asked for read %d", i)
		}
	}
	close(proceed)
	for _, c := range clients {
		c.want("")
	}
	if confirmed.Load() < 2 { // the first read is alone, so it shares no barrier
		t.Errorf("%d of three reads had a barrier", confirmed.Load())
	}
}

// withoutLeader makes reads on n block until their context is done or elect is called. waiting
// counts the blocked reads.
func withoutLeader(t *testing.T, n *fakeNode) (waiting *atomic.Int64, elect func()) {
	waiting = new(atomic.Int64)
	elected, elect := context.WithCancel(t.Context())
	n.read = func(ctx context.Context, _ command.ReadOptions) error {
		waiting.Add(1)
		defer waiting.Add(-1)
		select {
		case <-elected.Done():
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return waiting, elect
}

const getConsistent = "GET /v1/kv/none?consistent HTTP/1.1\r\nHost: localhost\r\n\r\n"

// busy returns a server that appears to have another request in flight, so that reads use barriers.
func busy(t *testing.T, n *fakeNode) *Server {
	s := newTestServer(t, n, func(c *Config) { c.Linger = 0 })
	s.metrics.inFlight.Add(1)
	return s
}

func TestReadBarrier_CountsWaitingReadsAsInFlight(t *testing.T) {
	n := newFakeNode()
	waiting, elect := withoutLeader(t, n)
	s := busy(t, n)
	s.barriers.timeout = time.Hour
	c := takeTurns(t, listening(t, s))
	c.send(getConsistent)
	var batch sync.WaitGroup
	batch.Go(func() { (&consistentReads{s: s}).Prepare(t.Context(), 10) })
	until(t, "the reads are counted", func() bool { return waiting.Load() == 2 && s.metrics.inFlight.Load() == 1+1+10 })
	elect()
	c.want("")
	batch.Wait()
	until(t, "no read is counted", func() bool { return s.metrics.inFlight.Load() == 1 })
}

func TestReadBarrier_AllowsRejectionAndCancelWithoutLeader(t *testing.T) {
	n := newFakeNode()
	waiting, _ := withoutLeader(t, n)
	s := busy(t, n)
	address := listening(t, s)

	c := takeTurns(t, address)
	c.send("GET /v1/kv/?consistent HTTP/1.1\r\nHost: localhost\r\n\r\n")
	c.want(ErrMissingKey.Text)

	s.barriers.slow.Store(false)
	c = takeTurns(t, address)
	c.send(getConsistent)
	until(t, "the read waits", func() bool { return waiting.Load() == 1 })
	_ = c.Close()
	until(t, "the read ends with its client", func() bool { return waiting.Load() == 0 && s.metrics.inFlight.Load() == 1 })
}

func TestReadBarrier_BatchedReadsCancelIndependently(t *testing.T) {
	n := newFakeNode()
	var leaderless atomic.Bool
	waiting, elect := withoutLeader(t, n)
	wait := n.read
	n.read = func(ctx context.Context, o command.ReadOptions) error {
		if leaderless.Load() {
			return wait(ctx, o)
		}
		return nil
	}
	s := busy(t, n)
	c := shared(t, listening(t, s), nethttp.Header{})
	get := func(ctx context.Context) error {
		_, _, err := c.Do(ctx, &multiplex.Request{Method: "GET", Target: "/v1/kv/k?consistent"})
		return err
	}
	if err := get(t.Context()); err != nil {
		t.Fatal(err)
	}
	leaderless.Store(true)
	impatient, giveUp := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for range 100 {
		all.Go(func() { _ = get(impatient) })
	}
	all.Go(func() {
		if err := get(t.Context()); err != nil {
			t.Errorf("the read that stays: %v", err)
		}
	})
	until(t, "each read waits by itself", func() bool { return waiting.Load() == 101 && s.metrics.inFlight.Load() == 1+101 })
	giveUp()
	until(t, "one read is left", func() bool { return s.metrics.inFlight.Load() == 1+1 })
	elect()
	all.Wait()
}

// If the leader is far away, reads must not each wait for a barrier to time out before they contact
// it.
func TestReadBarrier_IsOffWhileLeaderIsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode()
		var roundTrip time.Duration
		n.read = func(ctx context.Context, o command.ReadOptions) error {
			if o.Confirmed {
				return nil
			}
			select {
			case <-time.After(roundTrip):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		s := busy(t, n)
		const far, near = 300 * time.Millisecond, time.Millisecond
		for i, step := range []struct {
			roundTrip, takes time.Duration
			barrier          bool
		}{{near, near, true}, {far, barrierTimeout + far, true}, {far, far, false}, {far, far, false}, {near, near, false}, {near, near, true}} {
			roundTrip = step.roundTrip
			began, r := time.Now(), httptest.NewRequest("GET", "/v1/kv/none?consistent", nil)
			w := &barrierRecorder{ResponseRecorder: httptest.NewRecorder(), barrier: s.joinBarrier(r, nethttp.StatusOK)}
			s.keyResponders[r.Method](w, r)
			if took := time.Since(began); took != step.takes || (w.barrier != nil) != step.barrier || w.Code != nethttp.StatusNotFound {
				t.Errorf("read %d: status %d after %v, barrier %+v; want %+v", i, w.Code, took, w.barrier, step)
			}
		}
	})
}

// barrierRecorder records the response to a request that may have waited for a barrier.
type barrierRecorder struct {
	*httptest.ResponseRecorder
	barrier any
}

func (w *barrierRecorder) Prepared() any   { return w.barrier }
func (w *barrierRecorder) Status() int     { return w.Code }
func (w *barrierRecorder) Written() bool   { return w.Body.Len() > 0 }
func (w *barrierRecorder) WriteHeaderNow() {}

func TestReadBarrier_RecoversFromPanic(t *testing.T) {
	n := newFakeNode()
	n.read = func(context.Context, command.ReadOptions) error { panic("a bug") }
	s := busy(t, n)
	if b := (&consistentReads{s: s}).Prepare(t.Context(), 2).(*readBarrier); b.passed {
		t.Error("the barrier counts as passed")
	}
	s.barriers.slow.Store(false)
	c := takeTurns(t, listening(t, s))
	c.send(getConsistent)
	c.want("Internal error")
}

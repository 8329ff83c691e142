package http

import (
	"context"
	nethttp "net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/multiplex"
)

// readTogether asks for a target from many goroutines until done, and has check see each answer.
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

func TestConsistentReadsThatArriveTogetherAskTheLeaderOnce(t *testing.T) {
	for status, refusal := range map[int]error{nethttp.StatusOK: nil, nethttp.StatusInternalServerError: command.ErrNoLeader} {
		n := newFakeNode()
		n.apply(&command.Put{Key: "k", Value: []byte("v")})
		var asked, answered atomic.Int64
		n.read = func(_ context.Context, o command.ReadOptions) error {
			if o.Mode != command.ReadConsistent {
				t.Errorf("read with %+v", o)
			}
			if o.Confirmed {
				return nil // whether that is so or not
			}
			asked.Add(1)
			return refusal
		}
		c := shared(t, listening(t, newTestServer(t, n, func(c *Config) { c.Linger = 0 })), nethttp.Header{})
		readTogether(t, c, "/v1/kv/k?consistent=", func() bool { return answered.Load()-asked.Load() > 100 }, func(a multiplex.Answer) {
			if answered.Add(1); a.Status != status || strings.Contains(string(a.Body), `"dg=="`) != (refusal == nil) {
				t.Errorf("%d %s, want %d", a.Status, a.Body, status)
			}
		})
	}
}

func TestReadsThatAreRefusedDoNotAskTheLeader(t *testing.T) {
	n := newFakeNode()
	n.read = func(context.Context, command.ReadOptions) error {
		t.Error("the leader is asked")
		return nil
	}
	c := shared(t, listening(t, newTestServer(t, n)), nethttp.Header{})
	var answered atomic.Int64
	readTogether(t, c, "/v1/kv/a/../b?consistent=", func() bool { return answered.Load() > 1000 }, func(a multiplex.Answer) {
		if answered.Add(1); a.Status != nethttp.StatusBadRequest {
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

func TestAReadJoinsNoBarrierThatBeganBeforeItCame(t *testing.T) {
	n := newFakeNode()
	asked, goOn := make(chan struct{}, 3), make(chan struct{})
	var confirmed atomic.Int64
	n.read = func(_ context.Context, o command.ReadOptions) error {
		if o.Confirmed {
			confirmed.Add(1)
		} else {
			asked <- struct{}{}
			<-goOn
		}
		return nil
	}
	address := listening(t, newTestServer(t, n))
	clients := []*turnTaker{takeTurns(t, address), takeTurns(t, address), takeTurns(t, address)}
	for i, c := range clients {
		c.send("GET /v1/kv/none?consistent HTTP/1.1\r\nHost: h\r\n\r\n")
		select {
		case <-asked:
		case <-time.After(10 * time.Second):
			t.Errorf("the leader is not asked for read %d", i)
		}
	}
	close(goOn)
	for _, c := range clients {
		c.want("")
	}
	if confirmed.Load() < 2 { // the first is alone
		t.Errorf("%d of three reads had a barrier", confirmed.Load())
	}
}

// withoutLeader has the reads of a node wait until their context ends, or until elect is called. waiting counts them.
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

func TestReadsAtABarrierAreInFlightUntilTheirClientHangsUp(t *testing.T) {
	n := newFakeNode()
	waiting, _ := withoutLeader(t, n)
	s := newTestServer(t, n)
	address := listening(t, s)
	clients := []*turnTaker{takeTurns(t, address), takeTurns(t, address), takeTurns(t, address)}
	for i, c := range clients {
		c.send("GET /v1/kv/k?consistent HTTP/1.1\r\nHost: h\r\n\r\n")
		until(t, "the read waits", func() bool { return waiting.Load() == int64(i+1) })
	}
	if got := s.metrics.inFlight.Load(); got != 3 {
		t.Errorf("%d of three reads are in flight", got)
	}
	for _, c := range clients {
		_ = c.Close()
	}
	until(t, "the reads end", func() bool { return waiting.Load() == 0 && s.metrics.inFlight.Load() == 0 })
}

func TestAReadDoesNotFailBecauseAnotherClientHungUp(t *testing.T) {
	n := newFakeNode()
	_, elect := withoutLeader(t, n)
	s := newTestServer(t, n)
	gone, hangUp := context.WithCancel(t.Context())
	hangUp()
	b := new(readBarrier).pass(gone, n)
	elect()
	if got := barrierOf(prepared{b: b}); got != nil {
		t.Errorf("the others are answered with: %v", got.err)
	}

	// Who joins a barrier leaves it when its own client is gone.
	s.metrics.inFlight.Add(1)
	s.barriers.next = &readBarrier{done: make(chan struct{})}
	if got := s.joinBarrier(httptest.NewRequestWithContext(gone, "GET", "/v1/kv/k?consistent", nil), nethttp.StatusOK); got != nil {
		t.Errorf("a barrier that was not passed: %+v", got)
	}
}

// prepared is a reply whose request has waited for a barrier.
type prepared struct {
	replier
	b *readBarrier
}

func (p prepared) Prepared() any { return p.b }

func TestABatchOfReadsIsInFlight(t *testing.T) {
	n := newFakeNode()
	waiting, elect := withoutLeader(t, n)
	s := newTestServer(t, n)
	reads := &consistentReads{s: s}
	reads.welcome.Store(true)
	var passing sync.WaitGroup
	passing.Go(func() { reads.Prepare(t.Context(), mostInFlight) })
	until(t, "the batch waits", func() bool { return waiting.Load() == 1 })
	if got := s.metrics.inFlight.Load(); got != mostInFlight {
		t.Errorf("%d reads are in flight", got)
	}
	if reads.Batches([]byte("/v1/kv/k?consistent")) {
		t.Error("a read beyond the limit waits for a barrier, and is declined only then")
	}
	elect()
	passing.Wait()
	if got := s.metrics.inFlight.Load(); got != 0 {
		t.Errorf("%d reads stay in flight", got)
	}
}

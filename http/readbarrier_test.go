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

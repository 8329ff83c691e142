package http

import (
	"context"
	"io"
	nethttp "net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// stalledServer returns a server whose writes block until commit is closed. waiting counts the
// writes that were proposed.
func stalledServer(t *testing.T, change ...func(*Config)) (s *Server, commit chan struct{}, waiting *atomic.Int64) {
	n, commit, waiting := newFakeNode(), make(chan struct{}), new(atomic.Int64)
	n.propose = func(context.Context, command.Command) (command.Result, error) {
		n.mu.Lock()
		n.proposed = nil
		n.mu.Unlock()
		waiting.Add(1)
		<-commit
		return command.Result{OK: true, Revision: 9}, nil
	}
	return newTestServer(t, n, change...), commit, waiting
}

// frameBody is a body that has arrived whole, as on a multiplexed connection.
type frameBody struct {
	io.ReadCloser
	value []byte
}

func (b frameBody) Take() []byte { return b.value }

// sendAll serves n requests concurrently, and returns when each has either blocked or finished.
func sendAll(s *Server, n int, request func() *nethttp.Request) (responses chan *httptest.ResponseRecorder) {
	responses = make(chan *httptest.ResponseRecorder, n)
	for range n {
		go func() {
			w := httptest.NewRecorder()
			s.ServeHTTP(w, request())
			responses <- w
		}()
	}
	synctest.Wait()
	return responses
}

func putOf(target, value string) func() *nethttp.Request {
	return func() *nethttp.Request { return httptest.NewRequest("PUT", target, strings.NewReader(value)) }
}

func TestAdmission_BoundsBodiesOfStalledWrites(t *testing.T) {
	long.Skip(t)
	value := strings.Repeat("v", 60<<10)
	large := strings.Repeat("v", command.DefaultMaxValue)
	for name, tc := range map[string]struct {
		size, requests int
		rejectsAtOnce  bool
		request        func() *nethttp.Request
	}{
		"large values": {len(large), 100, false, putOf("/v1/kv/k", large)},
		"unknown length": {len(large), 100, false, func() *nethttp.Request {
			return httptest.NewRequest("PUT", "/v1/kv/k", unsized(large))
		}},
		"transactions": {len(value), 500, false, putOf("/v1/txn", `[{"KV":{"Verb":"set","Key":"k","Value":"`+value+`"}}]`)},
		"frames": {len(value), 1000, true, func() *nethttp.Request {
			r, frame := putOf("/v1/kv/k", value)(), []byte(value)
			r.Body = frameBody{r.Body, frame}
			return r
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, commit, waiting := stalledServer(t)
			responses := sendAll(s, tc.requests, tc.request)
			admitted := int(waiting.Load())
			if held := admitted * tc.size; held > sharedBodyBytes+minReservedBodyBytes {
				close(commit)
				t.Fatalf("%s: %d MiB wait for the leader", name, held>>20)
			}
			if rejected := len(responses) > 0; rejected != tc.rejectsAtOnce {
				t.Errorf("%s: %d requests were rejected at once", name, len(responses))
			}
			small := sendAll(s, 1, putOf("/v1/kv/small", "v"))
			if int(waiting.Load()) != admitted+1 {
				t.Errorf("%s: a small write was not proposed", name)
			}
			for range tc.requests - admitted {
				want(t, <-responses, nethttp.StatusServiceUnavailable, errNoBodyMemory.Error())
			}
			close(commit)
			want(t, <-small, nethttp.StatusOK, "true")
			synctest.Wait()
			if a := s.admission; !a.shared.TryAcquire(fair.User{}, sharedBodyBytes) || !a.reserved.TryAcquire(fair.User{}, a.reservedBytes) || !a.short.TryAcquire(fair.User{}, shortBodyBytes) || !a.waiting.TryAcquire(fair.User{}, waitingBodyBytes) {
				t.Errorf("%s: memory was not released", name)
			}
		})
	}
}

func TestAdmission_AcceptsOrdinaryBursts(t *testing.T) {
	long.Skip(t)
	for size, requests := range map[int]int{command.DefaultMaxValue: 256, 32 << 20: 3} {
		synctest.Test(t, func(t *testing.T) {
			s, commit, _ := stalledServer(t, func(c *Config) { c.MaxValue = int64(size) })
			responses := sendAll(s, requests, putOf("/v1/kv/k", strings.Repeat("v", size)))
			close(commit)
			for range requests {
				want(t, <-responses, nethttp.StatusOK, "true")
			}
		})
	}
}

func TestAdmission_IgnoresDeclaredLengthsAndCommittedWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode()
		n.sites = []command.Site{{Name: "east", Servers: []command.Server{{ID: "e1", Name: "e1"}}}}
		s := newTestServer(t, n)
		silent, sender := io.Pipe()
		defer sender.Close()
		sendAll(s, 500, func() *nethttp.Request {
			r := httptest.NewRequest("PUT", "/v1/kv/k", silent)
			r.ContentLength = command.DefaultMaxValue
			return r
		})
		large := strings.Repeat("v", command.DefaultMaxValue)
		awaiting := sendAll(s, 60, putOf("/v1/kv/k?await=all&wait=20s", large))
		want(t, ask(t, s, "PUT", "/v1/kv/k", large), nethttp.StatusOK, "true")
		for range 60 {
			wantHeaders(t, <-awaiting, "X-Holdfast-Await", "timeout")
		}
	})
}

func TestAdmission_StalledUploadsDoNotHoldUpOrdinaryWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, newFakeNode())
		silent, sender := io.Pipe()
		stalled := sendAll(s, 200, func() *nethttp.Request {
			r := httptest.NewRequest("PUT", "/v1/kv/k", io.MultiReader(strings.NewReader(strings.Repeat("v", 100<<10)), silent))
			r.ContentLength = command.DefaultMaxValue
			return r
		})
		began := time.Now()
		want(t, ask(t, s, "PUT", "/v1/kv/k", strings.Repeat("v", 60<<10)), nethttp.StatusOK, "true")
		if took := time.Since(began); took > 0 {
			t.Errorf("the write waited for %v", took)
		}
		sender.Close()
		for range 200 {
			<-stalled
		}
	})
}

// hangsUp is a body that simulates a client disconnect just after its last byte.
type hangsUp struct {
	*strings.Reader
	cancel context.CancelFunc
}

func (b hangsUp) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if b.Len() == 0 {
		time.AfterFunc(time.Millisecond, b.cancel)
	}
	return n, err
}

func TestAdmission_DropsAWriteWhoseClientLeftWhileItWaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, commit, proposed := stalledServer(t)
		large := strings.Repeat("v", command.DefaultMaxValue)
		for range (sharedBodyBytes + minReservedBodyBytes) / len(large) {
			sendAll(s, 1, putOf("/v1/kv/k", large))
		}
		before := proposed.Load()
		left := sendAll(s, 1, func() *nethttp.Request {
			ctx, cancel := context.WithCancel(t.Context())
			r := httptest.NewRequestWithContext(ctx, "PUT", "/v1/kv/k", hangsUp{strings.NewReader(large), cancel})
			r.ContentLength = int64(len(large))
			return r
		})
		close(commit)
		<-left
		if proposed.Load() != before {
			t.Error("the abandoned write was proposed")
		}
	})
}

func TestAdmission_LimitsConcurrentUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, commit, waiting := stalledServer(t)
		finish := sync.OnceFunc(func() { close(commit) })
		defer finish()
		upload := putOf("/v1/bulk/", `{"key":"k"}`)
		responses := sendAll(s, maxUploads+1, upload)
		if n := waiting.Load(); n != maxUploads {
			t.Fatalf("%d uploads run", n)
		}
		want(t, <-responses, nethttp.StatusServiceUnavailable, errNoUploadSlot.Error())
		next := sendAll(s, 1, upload)
		finish()
		if w := <-next; w.Code != nethttp.StatusOK {
			t.Errorf("an upload that waited briefly got status %d", w.Code)
		}
	})
}

func TestClients_BoundsTheRateTable(t *testing.T) {
	connected := netip.MustParseAddr("192.0.2.1")
	c, now := clients{of: map[netip.Addr]*client{connected: {open: 1}}, open: 1}, time.Now()
	for i := range 2 * maxRated {
		c.take(netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}), 1, now)
	}
	if len(c.of) > maxRated+1 || c.of[connected] == nil {
		t.Errorf("%d addresses are kept; the connected one: %v", len(c.of), c.of[connected])
	}
}

package multiplex

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// slowSteps batches the targets under /batched. Each step takes a second and returns its sequence
// number.
type slowSteps struct{ begun atomic.Int32 }

func (*slowSteps) Batches(target []byte) bool { return strings.HasPrefix(string(target), "/batched") }

func (s *slowSteps) Prepare(ctx context.Context, _ int) any {
	n := s.begun.Add(1)
	select {
	case <-time.After(time.Second):
	case <-ctx.Done():
	}
	return n
}

// frames encodes requests, such as "GET /a".
func frames(requests ...string) []byte {
	var l sender
	for i, request := range requests {
		method, target, _ := strings.Cut(request, " ")
		l.queue(uint32(i), kindRequest, (&Request{Method: method, Target: target}).append)
	}
	return l.queued
}

func TestBatcher_SharesOnlyAStepThatBeganAfterTheRequestArrived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		began, answered := time.Now(), make(chan string, 16)
		s := &Server{Base: &http.Request{}, Batcher: &slowSteps{}, WriteTimeout: time.Minute, IdleTimeout: time.Minute}
		s.Answer = func(w *Response, r *http.Request) bool {
			answered <- fmt.Sprint(r.URL.Path, " ", w.Prepared(), " ", time.Since(began))
			return true
		}
		go func() { s.Serve(far, bufio.NewReader(far)); close(answered) }()
		go func() { _, _ = io.Copy(io.Discard, near) }()
		late := frames("GET /batched/c", "GET /batched/d", "GET /batched/cut")
		for _, b := range [][]byte{
			frames("GET /batched/a", "GET /other", "PUT /batched/write", "GET /batched/b"),
			frames("GET /batched/lone"),
			late[:len(late)-1], // the last byte never arrives, and the batch must not wait for it
		} {
			if _, err := near.Write(b); err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(time.Second)
		_ = near.Close()
		var got []string
		for a := range answered {
			got = append(got, a)
		}
		slices.Sort(got)
		want := []string{
			"/batched/a 1 1s", "/batched/b 1 1s", "/batched/c 2 1.2s", "/batched/d 2 1.2s",
			"/batched/lone <nil> 100ms", "/batched/write <nil> 0s", "/other <nil> 0s",
		}
		if !slices.Equal(got, want) || s.inFlight != 0 {
			t.Errorf("answered %q, want %q; %d are under way", got, want, s.inFlight)
		}
	})
}

func TestBatcher_BatchedRequestsCountAsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connectWith(t, &slowSteps{}, func(*Response, *http.Request) bool { time.Sleep(time.Second); return true })
		const tooMany = 10
		outcomes := make(chan error)
		for range maxInFlight + tooMany {
			go func() { _, _, err := p.get(t.Context(), "/batched"); outcomes <- err }()
		}
		counts := map[error]int{}
		for range maxInFlight + tooMany {
			counts[<-outcomes]++
		}
		if counts[nil] != maxInFlight || counts[ErrElsewhere] != tooMany {
			t.Errorf("outcomes: %v", counts)
		}
	})
}

func TestBatcher_CancelledRequestStartsWithACancelledContext(t *testing.T) {
	for _, later := range []time.Duration{0, 100 * time.Millisecond} { // while the batch is being collected, and during its step
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			answered := make(chan string, 2)
			s := &Server{Base: &http.Request{}, Batcher: &slowSteps{}, WriteTimeout: time.Minute, IdleTimeout: time.Minute}
			s.Answer = func(_ *Response, r *http.Request) bool {
				answered <- fmt.Sprint(r.URL.Path, " ", r.Context().Err())
				return true
			}
			go s.Serve(far, bufio.NewReader(far))
			go func() { _, _ = io.Copy(io.Discard, near) }()
			defer func() { _ = near.Close() }()
			var cancel sender
			cancel.queue(1, kindCancel, nil)
			writes := [][]byte{frames("GET /batched/a", "GET /batched/b"), cancel.queued}
			if later == 0 {
				writes = [][]byte{slices.Concat(writes...)}
			}
			for _, b := range writes {
				if _, err := near.Write(b); err != nil {
					t.Fatal(err)
				}
				time.Sleep(later)
			}
			got := []string{<-answered, <-answered}
			slices.Sort(got)
			if want := []string{"/batched/a <nil>", "/batched/b context canceled"}; !slices.Equal(got, want) {
				t.Errorf("cancelled after %v: %q, want %q", later, got, want)
			}
		})
	}
}

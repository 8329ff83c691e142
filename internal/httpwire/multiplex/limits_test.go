package multiplex

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestConn_HonorsDeadlinesWhileTheServerReadsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		go func() {
			_, _ = http.ReadRequest(bufio.NewReader(far))
			fmt.Fprintf(far, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: %s\r\n\r\n", Protocol)
		}()
		c, err := Open(t.Context(), near, "host", http.Header{}, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() { _, _, _ = c.Do(ctx, &Request{Method: "PUT", Target: "/", Body: make([]byte, MaxBody)}) })
		}
		all.Wait()
		if took := time.Since(began); took != time.Second {
			t.Errorf("the last request returned after %v", took)
		}
	})
}

// During an election a healthy server is silent for seconds, just like a server behind a dead link.
func TestConn_SilenceStopsNewRequestsButNotPendingOnes(t *testing.T) {
	for _, timeout := range []time.Duration{50 * time.Millisecond, 6 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			elected := make(chan struct{})
			p := connect(t, func(*Response, *http.Request) bool { <-elected; return true })
			other := make(chan error, 1)
			go func() { _, _, err := p.get(t.Context(), "/other"); other <- err }()
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			if _, _, err := p.get(ctx, "/"); !errors.Is(err, context.DeadlineExceeded) || p.Usable() {
				t.Errorf("after %v: %v, usable %v", timeout, err, p.Usable())
			}
			close(elected)
			if err := <-other; err != nil {
				t.Errorf("a patient request ends with %v", err)
			}
			<-p.served
		})
	}
}

func TestServer_DeclinesRequestsBeyondTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		over := make(chan struct{})
		p := connect(t, func(*Response, *http.Request) bool { <-over; return true })
		defer close(over)
		for range maxInFlight {
			go func() { _, _, _ = p.get(t.Context(), "/") }()
		}
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, sent, err := p.get(ctx, "/"); !errors.Is(err, ErrElsewhere) || sent {
			t.Errorf("sent %v, %v", sent, err)
		}
	})
}

func TestResponse_DoesNotBufferALongBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var want []byte
		for i := range 200_000 {
			want = fmt.Append(want, i, ",")
		}
		p := connect(t, func(w *Response, r *http.Request) bool {
			_, _ = w.Write(want[:5])
			_, _ = w.Write(want[5:])
			if len(w.body) > maxAnswer {
				t.Errorf("%s: the server holds %d bytes", r.Method, len(w.body))
			}
			return true
		})
		if a, _, err := p.Do(t.Context(), &Request{Method: "PUT", Target: "/"}); err != nil || !bytes.Equal(a.Body, want) {
			t.Errorf("%d of %d bytes, %v", len(a.Body), len(want), err)
		}
		if _, _, err := p.get(t.Context(), "/"); !errors.Is(err, ErrElsewhere) {
			t.Errorf("a read: %v", err)
		}
	})
}

func TestReadFrame_RejectsAnOversizedFrameWithoutAllocating(t *testing.T) {
	in := bufio.NewReader(bytes.NewReader([]byte{0, 0x10, 0, 0, 0, 0, 0, 1, kindRequest}))
	if _, _, payload, err := readFrame(in, nil); err == nil || payload != nil {
		t.Errorf("%d bytes, %v", len(payload), err)
	}
}

func TestServer_DeclinesFieldsThatIdentifyTheClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t, func(_ *Response, r *http.Request) bool {
			t.Errorf("the handler got %v", r.Header)
			return true
		})
		r := &Request{Method: "PUT", Target: "/", Fields: Fields("").With("X-Forwarded-For", "127.0.0.1")}
		if _, _, err := p.Do(t.Context(), r); !errors.Is(err, ErrElsewhere) {
			t.Errorf("it ends with %v", err)
		}
	})
}

func TestConn_DoesNotQueueBehindSilenceOrALongResponse(t *testing.T) {
	for _, behind := range []struct {
		bytes int
		wait  time.Duration
	}{{0, 2 * time.Second}, {2 * MaxBody, time.Millisecond}} {
		synctest.Test(t, func(t *testing.T) {
			p := connect(t, func(w *Response, r *http.Request) bool {
				if r.Method == "PUT" {
					_, _ = w.Write(make([]byte, behind.bytes))
					time.Sleep(3 * time.Second)
				}
				return true
			})
			time.Sleep(10 * time.Second) // idle time must not count as silence
			first := make(chan error, 1)
			go func() { _, _, err := p.Do(t.Context(), &Request{Method: "PUT", Target: "/"}); first <- err }()
			time.Sleep(behind.wait)
			if _, sent, err := p.get(t.Context(), "/"); sent || !errors.Is(err, ErrElsewhere) {
				t.Errorf("%+v: sent %v, %v", behind, sent, err)
			}
			if err := <-first; err != nil {
				t.Error(err)
			}
			if _, _, err := p.get(t.Context(), "/"); behind.bytes > 0 && err != nil {
				t.Errorf("after the long answer: %v", err)
			}
		})
	}
}

func TestConn_StaysUsableAfterAVeryShortTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t, func(*Response, *http.Request) bool { time.Sleep(5 * time.Millisecond); return true })
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, _, err := p.get(ctx, "/"); !errors.Is(err, context.DeadlineExceeded) || !p.Usable() {
			t.Errorf("%v, usable %v", err, p.Usable())
		}
	})
}

func TestServer_LimitsTheBytesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		over := make(chan struct{})
		p := connect(t, func(*Response, *http.Request) bool { <-over; return true })
		const requests = 2 * maxBytesInFlight / MaxBody
		results := make(chan error, requests)
		put := func() {
			_, _, err := p.Do(t.Context(), &Request{Method: "PUT", Target: "/", Body: make([]byte, MaxBody)})
			results <- err
		}
		for range requests {
			go put()
			synctest.Wait()
		}
		if declined := len(results); declined < requests/2 {
			t.Errorf("%d of %d requests were declined", declined, requests)
		}
		close(over)
		for range requests {
			if err := <-results; err != nil && !errors.Is(err, ErrElsewhere) {
				t.Error(err)
			}
		}
		synctest.Wait()
		put()
		if <-results != nil {
			t.Error("a request was declined after the others had ended")
		}
	})
}

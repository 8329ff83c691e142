package multiplex

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// pair is a client that is connected to a server by an in-memory pipe.
type pair struct {
	*Conn
	stopping chan struct{}
	served   chan struct{} // closed when Serve has returned
}

// connect returns a connected pair. It must be called in a synctest bubble.
func connect(t *testing.T, answer func(w *Response, r *http.Request) bool) *pair {
	t.Helper()
	return connectWith(t, nil, answer)
}

func connectWith(t *testing.T, batcher Batcher, answer func(w *Response, r *http.Request) bool) *pair {
	t.Helper()
	near, far := net.Pipe()
	p := &pair{stopping: make(chan struct{}), served: make(chan struct{})}
	go func() {
		defer close(p.served)
		in := bufio.NewReader(far)
		base, err := http.ReadRequest(in)
		if err != nil || base.URL.Path != Path || base.Header.Get("Upgrade") != Protocol {
			t.Errorf("the upgrade is %+v, %v", base, err)
			return
		}
		fmt.Fprintf(far, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: %s\r\n\r\n", Protocol)
		s := &Server{Base: base, Answer: answer, Batcher: batcher, WriteTimeout: time.Second, IdleTimeout: time.Minute, Stopping: p.stopping}
		s.Serve(far, in)
	}()
	var err error
	if p.Conn, err = Open(t.Context(), near, "host", http.Header{"X-Token": {"secret"}}, time.Second); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close(); <-p.served })
	return p
}

func (p *pair) get(ctx context.Context, target string) (string, bool, error) {
	a, sent, err := p.Do(ctx, &Request{Method: "GET", Target: target})
	return fmt.Sprint(a.Status, " ", a.Response().Header.Get("X-Index"), " ", string(a.Body)), sent, err
}

func TestConn_ConcurrentRequestsDoNotBlockEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const many = maxInFlight - 1
		slow := make(chan struct{})
		p := connect(t, func(w *Response, r *http.Request) bool {
			if r.URL.Path == "/slow" {
				<-slow
			}
			b, err := io.ReadAll(r.Body)
			if err != nil || r.Host != "host" || r.Header.Get("X-Token") != "secret" {
				t.Errorf("%+v, %v", r, err)
			}
			w.Header()["X-Index"] = []string{r.URL.Query().Get("n")}
			w.WriteHeader(201)
			fmt.Fprintf(w, "%s %s %s %s", r.Method, r.URL.Path, r.Header.Get("Idempotency-Key"), b)
			return true
		})
		last := make(chan string, 1)
		go func() { s, _, err := p.get(t.Context(), "/slow?n=0"); last <- fmt.Sprint(s, err) }()
		synctest.Wait()
		var all sync.WaitGroup
		for i := range many {
			all.Go(func() {
				a, sent, err := p.Do(t.Context(), &Request{Method: "PUT", Target: fmt.Sprintf("/a%%20b/%d?n=%d", i, i), Fields: Fields("").With("Idempotency-Key", fmt.Sprint("f", i)), Body: fmt.Append(nil, "body ", i)})
				want := fmt.Sprintf("PUT /a b/%d f%d body %d", i, i, i)
				if err != nil || !sent || a.Status != 201 || a.Response().Header.Get("X-Index") != fmt.Sprint(i) || string(a.Body) != want {
					t.Errorf("%d: %+v %q, %v", i, a, a.Body, err)
				}
			})
		}
		all.Wait()
		select {
		case s := <-last:
			t.Errorf("the slow one was answered: %s", s)
		default:
		}
		close(slow)
		if s := <-last; s != "201 0 GET /slow  <nil>" {
			t.Errorf("in the end: %s", s)
		}
	})
}

func TestConn_CancelAffectsOnlyItsOwnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended []string
		var mu sync.Mutex
		p := connect(t, func(w *Response, r *http.Request) bool {
			if r.URL.Path != "/quick" {
				<-r.Context().Done()
				mu.Lock()
				defer mu.Unlock()
				ended = append(ended, r.URL.Path)
			}
			return true
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		time.AfterFunc(time.Second/2, func() { _, _, _ = p.get(t.Context(), "/quick") }) // so that the connection is not silent
		if _, sent, err := p.get(ctx, "/given-up"); !errors.Is(err, context.DeadlineExceeded) || !sent {
			t.Errorf("given up: %v", err)
		}
		for range 3 { // the worker keeps serving
			if s, _, err := p.get(t.Context(), "/quick"); err != nil || s != "200  " {
				t.Errorf("another one: %s, %v", s, err)
			}
		}
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		if !slices.Equal(ended, []string{"/given-up"}) {
			t.Errorf("%q ended", ended)
		}
	})
}

func TestServer_DeclinesAReadWithALongResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t, func(w *Response, r *http.Request) bool {
			if r.URL.Path == "/broken" {
				return false
			}
			_, _ = io.WriteString(w, strings.Repeat("x", maxAnswer+1))
			return true
		})
		if _, _, err := p.get(t.Context(), "/"); !errors.Is(err, ErrElsewhere) {
			t.Errorf("a read: %v", err)
		}
		if a, _, err := p.Do(t.Context(), &Request{Method: "PUT", Target: "/"}); err != nil || len(a.Body) != maxAnswer+1 {
			t.Errorf("a write, which cannot be made again: %d bytes, %v", len(a.Body), err)
		}
		if _, sent, err := p.get(t.Context(), "/broken"); !errors.Is(err, io.ErrUnexpectedEOF) || !sent {
			t.Errorf("an answer that broke off: %v", err)
		}
	})
}

// A server that stops must finish the requests in flight, and send new ones elsewhere.
func TestServer_DismissesClientsWhenItStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t, func(_ *Response, r *http.Request) bool {
			if r.URL.Path == "/slow" {
				time.Sleep(20 * time.Second) // longer than leaveTimeout
			}
			return true
		})
		slow := make(chan error, 1)
		go func() { _, _, err := p.get(t.Context(), "/slow"); slow <- err }()
		synctest.Wait()
		close(p.stopping)
		synctest.Wait()
		if _, sent, err := p.get(t.Context(), "/"); !errors.Is(err, ErrElsewhere) || sent || p.Usable() {
			t.Errorf("a new request: sent %v, %v", sent, err)
		}
		if err := <-slow; err != nil {
			t.Errorf("one that was under way: %v", err)
		}
		<-p.served
	})
}

func TestServer_ClosesAnIdleConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t, func(*Response, *http.Request) bool { return true })
		if _, _, err := p.get(t.Context(), "/"); err != nil {
			t.Fatal(err)
		}
		<-p.served
		if p.Usable() {
			t.Error("the client does not know it")
		}
	})
}

func TestOpen_FailsIfTheServerRejectsTheUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		go func() {
			_, _ = http.ReadRequest(bufio.NewReader(far))
			_, _ = io.WriteString(far, "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")
		}()
		if _, err := Open(t.Context(), near, "host", http.Header{}, time.Second); !errors.Is(err, ErrNotGranted) {
			t.Errorf("it says %v", err)
		}
	})
}

// Any payload must parse to a valid request or to an error.
func FuzzRequest(f *testing.F) {
	r := Request{Method: "PUT", Target: "/a?b", Fields: Fields("").With("A", "b").With("C", ""), Body: []byte("body")}
	f.Add(r.append(nil))
	f.Add([]byte{1, 'G', 1, '/', 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1})
	f.Fuzz(func(t *testing.T, payload []byte) {
		w := &worker{s: &Server{Base: &http.Request{Header: http.Header{}}}, parent: t.Context()}
		w.begin()
		defer w.cancel()
		if err := w.parse(payload); err == nil && w.r.URL.Path == "" {
			t.Errorf("%q is a request for nothing", payload)
		}
		for name, value := range Fields(payload).All() {
			if got := maps.Collect(Fields("").With(name, value).All())[name]; got != value {
				t.Errorf("%q: %q comes back as %q", name, value, got)
			}
		}
	})
}

package multiplex

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// dialAfter returns a dial function that takes d to connect to a server that accepts every request.
// The server responds to the upgrade with granted.
func dialAfter(d time.Duration, granted string) func(context.Context) (net.Conn, error) {
	return func(context.Context) (net.Conn, error) {
		time.Sleep(d)
		near, far := net.Pipe()
		go func() {
			in := bufio.NewReader(far)
			if base, err := http.ReadRequest(in); err == nil {
				fmt.Fprint(far, granted)
				s := &Server{Base: base, Answer: func(*Response, *http.Request) bool { return true }, WriteTimeout: time.Second, IdleTimeout: time.Minute}
				s.Serve(far, in)
			}
		}()
		return near, nil
	}
}

// Each request that uses plain HTTP costs a connection, and with TLS also a handshake.
func TestPool_BurstWaitsBrieflyForASharedConnection(t *testing.T) {
	const burst = 300
	for _, c := range []struct {
		dial, waits time.Duration
		plain       int64
	}{{10 * time.Millisecond, 10 * time.Millisecond, fewRequests}, {time.Second, dialWait, burst}} {
		synctest.Test(t, func(t *testing.T) {
			p := &Pool{Dial: dialAfter(c.dial, Granted("n1")), Host: "host", Header: http.Header{}, DialTimeout: time.Minute, WriteTimeout: time.Second}
			const takes = 5 * time.Second
			var plain atomic.Int64
			var all sync.WaitGroup
			began := time.Now()
			for range burst {
				all.Go(func() {
					_, _, err := p.Do(t.Context(), &Request{Method: "GET", Target: "/v1/kv/k"}, nil, func() (Answer, bool, error) {
						plain.Add(1)
						time.Sleep(takes)
						return Answer{}, true, nil
					})
					if waited := time.Since(began) % takes; err != nil || waited > c.waits {
						t.Errorf("%+v: waited for %v, %v", c, waited, err)
					}
				})
			}
			all.Wait()
			p.Close()
			if plain.Load() != c.plain {
				t.Errorf("%+v: %d went by HTTP alone", c, plain.Load())
			}
		})
	}
}

func TestPool_SharesOnlyTheRequestsThatTheServerAccepts(t *testing.T) {
	const older = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: " + Protocol + "\r\n\r\n"
	for _, c := range []struct {
		method, target string
		older, current bool
	}{
		{"PUT", "/v1/kv/k?cas=1", true, true},
		{"PUT", "/v1/kv/k?ttl=1h", false, true},
		{"PUT", "/v1/lock/k?session=s&keep", false, true},
		{"DELETE", "/v1/lock/k?session=s", false, true},
		{"GET", "/v1/history/k?to=5", false, true},
		{"PUT", "/v1/lock/k?session=s&wait=10s", false, false},
		{"GET", "/v1/history/k?in=backup", false, false},
	} {
		for granted, want := range map[string]bool{older: c.older, Granted("n1"): c.current} {
			synctest.Test(t, func(t *testing.T) {
				p := &Pool{Dial: dialAfter(0, granted), Host: "host", Header: http.Header{}, DialTimeout: time.Minute, WriteTimeout: time.Second}
				defer p.Close()
				p.connect(&p.slots[0], nil)
				synctest.Wait()
				shared := true
				_, _, err := p.Do(t.Context(), &Request{Method: c.method, Target: c.target}, nil, func() (Answer, bool, error) {
					shared = false
					return Answer{}, true, nil
				})
				if err != nil || shared != want {
					t.Errorf("%s %s after %q: shared is %v, error %v", c.method, c.target, granted, shared, err)
				}
			})
		}
	}
}

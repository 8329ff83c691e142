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
	for _, c := range []struct {
		method, target string
		want           bool
	}{
		{"PUT", "/v1/kv/k?cas=1", true},
		{"PUT", "/v1/kv/k?ttl=1h", true},
		{"PUT", "/v1/lock/k?session=s&keep", true},
		{"DELETE", "/v1/lock/k?session=s", true},
		{"GET", "/v1/history/k?to=5", true},
		{"PUT", "/v1/lock/k?session=s&wait=10s", false},
		{"GET", "/v1/history/k?in=backup", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := &Pool{Dial: dialAfter(0, Granted("n1")), Host: "host", Header: http.Header{}, DialTimeout: time.Minute, WriteTimeout: time.Second}
			defer p.Close()
			p.connect(&p.slots[0], nil)
			synctest.Wait()
			shared := true
			_, _, err := p.Do(t.Context(), &Request{Method: c.method, Target: c.target}, nil, func() (Answer, bool, error) {
				shared = false
				return Answer{}, true, nil
			})
			if err != nil || shared != c.want {
				t.Errorf("%s %s: shared is %v, error %v", c.method, c.target, shared, err)
			}
		})
	}
}

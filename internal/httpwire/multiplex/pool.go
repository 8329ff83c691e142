package multiplex

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// MostConns is how many connections a pool has at most. It uses one more for each perConn requests
	// under way: the fewer there are, the more requests share a system call.
	MostConns = 8
	perConn   = mostUnderWay / 2
	// worthUpgrade is after how many requests a pool connects although each was alone. A program that
	// makes fewer would only pay for the connection.
	worthUpgrade = 32
	// plainFor is how long a pool does not ask again after a refused upgrade, and retryAfter after a
	// failed connection.
	plainFor   = time.Minute
	retryAfter = time.Second
	// With more than fewRequests under way, further ones wait for a connection that is being made, up to
	// dialPatience. Else each of a burst would make one of its own.
	fewRequests  = 8
	dialPatience = 100 * time.Millisecond
)

// Pool has a client's connections to one server. It makes them in the background: no request waits
// long for one, or fails with one that cannot be made.
type Pool struct {
	// Dial connects to the server, which calls itself Host.
	Dial func(context.Context) (net.Conn, error)
	Host string
	// Header has the fields of each request.
	Header http.Header
	// DialTimeout bounds the making of a connection, WriteTimeout one write to it.
	DialTimeout, WriteTimeout time.Duration

	underWay  atomic.Int64
	requests  atomic.Int64
	notBefore atomic.Pointer[time.Time] // the pool makes no connection until then
	closed    atomic.Bool
	slots     [MostConns]slot
}

// slot is the place of a connection.
type slot struct {
	conn       atomic.Pointer[Conn]
	connecting atomic.Pointer[chan struct{}] // nil unless one is being made; closed when nobody is to wait for it
}

// Do is Conn.Do over one of the connections. Where the request cannot share one, it is
// the result of plain, which makes the request by HTTP alone.
func (p *Pool) Do(ctx context.Context, r *Request, plain func() (Answer, bool, error)) (a Answer, sent bool, err error) {
	if !Suits(r.Target) {
		return plain()
	}
	underWay, nth := p.underWay.Add(1), p.requests.Add(1)
	defer p.underWay.Add(-1)
	r.alone = underWay == 1
	s := &p.slots[nth%min(MostConns, 1+underWay/perConn)]
	conn := s.conn.Load()
	if conn == nil || !conn.Usable() {
		if !r.alone || nth > worthUpgrade {
			p.connect(s, conn)
		}
		if underWay > fewRequests {
			conn = s.await(ctx)
		}
	}
	if conn == nil || !conn.Usable() {
		return plain()
	}
	a, sent, err = conn.Do(ctx, r)
	// A kept connection may have died unnoticed. Then a read is made again, as net/http does.
	if errors.Is(err, ErrElsewhere) || err != nil && r.Method == http.MethodGet && ctx.Err() == nil {
		return plain()
	}
	return a, sent, err
}

// await returns what the slot has once no connection is about to be made.
func (s *slot) await(ctx context.Context) *Conn {
	if over := s.connecting.Load(); over != nil {
		select {
		case <-*over:
		case <-ctx.Done():
		}
	}
	return s.conn.Load()
}

// connect begins to replace the connection of a slot.
func (p *Pool) connect(s *slot, old *Conn) {
	if t := p.notBefore.Load(); p.closed.Load() || t != nil && time.Now().Before(*t) {
		return
	}
	over := make(chan struct{})
	if !s.connecting.CompareAndSwap(nil, &over) {
		return
	}
	go func() { // for at most DialTimeout
		defer s.connecting.Store(nil)
		endWait := sync.OnceFunc(func() { close(over) })
		defer endWait()
		defer time.AfterFunc(dialPatience, endWait).Stop()
		switch conn, err := p.open(); {
		case errors.Is(err, ErrNotGranted):
			p.notBefore.Store(new(time.Now().Add(plainFor)))
		case err != nil:
			p.notBefore.Store(new(time.Now().Add(retryAfter)))
		case !s.conn.CompareAndSwap(old, conn) || p.closed.Load():
			conn.Leave()
		}
	}()
}

func (p *Pool) open() (*Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), p.DialTimeout)
	defer cancel()
	conn, err := p.Dial(ctx)
	if err != nil {
		return nil, err
	}
	return Open(ctx, conn, p.Host, p.Header, p.WriteTimeout)
}

// Close ends each connection once its requests are answered. Later ones go by HTTP alone.
func (p *Pool) Close() {
	p.closed.Store(true)
	for i := range p.slots {
		if conn := p.slots[i].conn.Load(); conn != nil {
			conn.Leave()
		}
	}
}

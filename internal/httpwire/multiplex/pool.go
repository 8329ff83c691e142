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
	// MaxConns is the maximum number of connections in a pool. The pool adds a connection only for
	// every perConn requests in flight, because requests on the same connection can share a system
	// call.
	MaxConns = 8
	perConn  = maxInFlight / 2
	// worthUpgrade is the number of requests after which a pool opens a shared connection even if
	// it has never had two requests in flight at once. For a program that makes fewer requests, the
	// connection would cost more than it saves.
	worthUpgrade = 32
	// plainFor is how long a pool uses plain HTTP after the server has rejected an upgrade, before
	// it tries to upgrade again. retryAfter is the corresponding delay after a failed connection
	// attempt.
	plainFor   = time.Minute
	retryAfter = time.Second
	// With more than fewRequests in flight, further requests wait up to dialWait for a connection
	// that is being established. Otherwise each request of a burst would open its own connection.
	fewRequests = 8
	dialWait    = 100 * time.Millisecond
)

// Pool holds a client's shared connections to one server. It connects in the background, so no
// request waits long for a connection, or fails because a connection could not be established.
type Pool struct {
	// Dial connects to the server. Host is the value of the Host header.
	Dial func(context.Context) (net.Conn, error)
	Host string
	// Header holds the fields that apply to every request.
	Header http.Header
	// DialTimeout is the timeout for establishing a connection, and WriteTimeout the timeout of
	// each write.
	DialTimeout, WriteTimeout time.Duration

	inFlight  atomic.Int64
	requests  atomic.Int64
	notBefore atomic.Pointer[time.Time] // the pool does not connect before this time
	closed    atomic.Bool
	slots     [MaxConns]slot
	declined  declinedReads
}

// slot holds one connection of a pool.
type slot struct {
	conn       atomic.Pointer[Conn]
	connecting atomic.Pointer[chan struct{}] // nil unless connecting; closed when requests should stop waiting
}

// Do sends r over one of the pool's connections, like [Conn.Do]. If r cannot use a shared
// connection, Do calls the fallback function plain and returns its result. That function must send
// r as an ordinary HTTP request. monitor may be nil.
func (p *Pool) Do(ctx context.Context, r *Request, monitor Monitor, plain func() (Answer, bool, error)) (a Answer, sent bool, err error) {
	lists, canShare := classify(r.Target)
	if !canShare || (lists && r.Method != http.MethodGet) {
		return plain()
	}
	if r.Method == http.MethodGet && p.declined.skip(r.Target, lists) {
		if a, sent, err = plain(); !lists && len(a.Body) <= MaxBody {
			p.declined.forgetKey(r.Target)
		}
		return a, sent, err
	}
	inFlight, nth := p.inFlight.Add(1), p.requests.Add(1)
	defer p.inFlight.Add(-1)
	r.alone = inFlight == 1
	s := &p.slots[nth%min(MaxConns, 1+inFlight/perConn)]
	conn := s.conn.Load()
	if conn == nil || !conn.Usable() {
		if !r.alone || nth > worthUpgrade {
			p.connect(s, conn)
		}
		if inFlight > fewRequests {
			conn = s.await(ctx)
		}
	}
	if conn == nil || !conn.Usable() {
		return plain()
	}
	a, sent, err = conn.do(ctx, r, monitor)
	if r.Method == http.MethodGet && errors.Is(err, ErrElsewhere) {
		p.declined.note(r.Target, lists)
	}
	// An idle connection may have died unnoticed. In that case a read is retried, as net/http does.
	broken := err != nil && ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) // a Monitor's error is such a timeout
	if errors.Is(err, ErrElsewhere) || (broken && r.Method == http.MethodGet) {
		return plain()
	}
	return a, sent, err
}

// await waits briefly for a pending connection attempt, and returns the slot's connection, which
// may be nil.
func (s *slot) await(ctx context.Context) *Conn {
	if over := s.connecting.Load(); over != nil {
		select {
		case <-*over:
		case <-ctx.Done():
		}
	}
	return s.conn.Load()
}

// connect starts to replace the connection of a slot in the background.
func (p *Pool) connect(s *slot, old *Conn) {
	if t := p.notBefore.Load(); p.closed.Load() || (t != nil && time.Now().Before(*t)) {
		return
	}
	over := make(chan struct{})
	if !s.connecting.CompareAndSwap(nil, &over) {
		return
	}
	go func() { // limited by the timeout of open
		defer s.connecting.Store(nil)
		endWait := sync.OnceFunc(func() { close(over) })
		defer endWait()
		defer time.AfterFunc(dialWait, endWait).Stop()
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
	ctx, cancel := context.WithTimeout(context.Background(), 3*p.DialTimeout) // for the connection, the TLS handshake and the upgrade
	defer cancel()
	conn, err := p.Dial(ctx)
	if err != nil {
		return nil, err
	}
	return Open(ctx, conn, p.Host, p.Header, p.WriteTimeout)
}

// Close closes each connection once its requests are complete. Later requests use plain HTTP.
func (p *Pool) Close() {
	p.closed.Store(true)
	p.Discard()
}

// Discard is like Close, but later requests open new connections.
func (p *Pool) Discard() {
	for i := range p.slots {
		if conn := p.slots[i].conn.Load(); conn != nil {
			conn.Leave()
		}
	}
}

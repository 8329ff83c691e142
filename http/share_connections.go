package http

import (
	"cmp"
	"container/list"
	"math"
	"net"
	nethttp "net/http"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
)

// ownFiles is about the number of file descriptors that a node has open without any client.
const ownFiles = 64

// connectionPool charges each client connection to the token of its first request.
type connectionPool struct {
	capacity func() int64

	mu        sync.Mutex
	open      fair.Pool[command.Owner] // guarded by mu
	unclaimed list.List                // of *countedConn, oldest first; guarded by mu
}

// connectionCapacity returns the number of clients that the node can serve at once.
func (s *Server) connectionCapacity() int64 {
	files := int64(min(s.limiter.Limit(), math.MaxInt32))
	return min(max(files-ownFiles, files/2), cmp.Or(int64(s.cfg.Access().Connections), files))
}

// InUse implements fair.Holdings.
func (p *connectionPool) InUse() (held fair.Pool[command.Owner], capacity int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	held.Merge(&p.open, 1)
	return held, p.capacity()
}

// connectionKey is the context key for the *countedConn of a request.
type connectionKey struct{}

// add counts a new connection, which has no owner yet.
// The function closed, if any, is called once when it is closed.
func (p *connectionPool) add(conn net.Conn, closed func(*countedConn)) *countedConn {
	c := &countedConn{Conn: conn, opened: time.Now()}
	c.closed = func() {
		p.remove(c)
		if closed != nil {
			closed(c)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open.Add(0, 1)
	c.place = p.unclaimed.PushBack(c)
	return c
}

func (p *connectionPool) remove(c *countedConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.claimed.Store(true)
	p.unclaimed.Remove(c.place)
	p.open.Add(c.owner, -1)
}

// unclaimedGrace is how long a new connection has to present a token while connections are scarce.
const unclaimedGrace = 2 * time.Second

// evict closes the oldest connections without a token while those exceed their share.
func (p *connectionPool) evict() {
	for capacity := p.capacity(); ; {
		p.mu.Lock()
		oldest, allowed := p.unclaimed.Front(), p.open.Allows(0, 0, capacity)
		p.mu.Unlock()
		if allowed || oldest == nil || time.Since(oldest.Value.(*countedConn).opened) < unclaimedGrace {
			return
		}
		c := oldest.Value.(*countedConn)
		c.release()
		go func() { _ = c.Close() }() // closing TLS may block
	}
}

// claim makes u the owner of c, unless u has used up its share. Connections without a token give way first.
func (p *connectionPool) claim(c *countedConn, u fair.User) bool {
	capacity := p.capacity()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !u.Exempt() && !p.open.Allows(u.Owner, 0, capacity) && p.open.Of(u.Owner) >= p.open.Of(0) {
		return false
	}
	if !c.claimed.Swap(true) {
		c.owner = u.Owner
		p.unclaimed.Remove(c.place)
		p.open.Add(0, -1)
		p.open.Add(u.Owner, 1)
	}
	return true
}

// claimConnection rejects the first request on a connection if its token has too many others. A small write may be a
// renewal or a release, so it is served before the connection is closed.
func (x *Exchange) claimConnection() error {
	c, _ := x.Context().Value(connectionKey{}).(*countedConn)
	if c == nil || c.claimed.Load() || x.s.openConns.claim(c, x.user) {
		return nil
	}
	x.closeConnAfter()
	if mayBeRenewal(x.Request) {
		return nil
	}
	x.SetHeader("Retry-After", "1")
	return &Problem{
		Status: nethttp.StatusTooManyRequests, Code: codeTooManyConns, reason: command.ReasonOverShare,
		Text: "too many connections: " + command.OverShare + " at this node", Hint: "close or reuse connections, or use another node",
	}
}

// mayBeRenewal reports whether r is a small write that does not wait, as the renewal or the release of a lock is.
func mayBeRenewal(r *nethttp.Request) bool {
	const largest = 32 << 10
	q := r.URL.Query()
	small := r.ContentLength >= 0 && r.ContentLength <= largest
	waits := q.Has(paramNames[ParamWait]) || q.Has(paramNames[ParamAwait])
	return r.Method == nethttp.MethodPut && small && !waits
}

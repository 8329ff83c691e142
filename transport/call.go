package transport

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// callIdle is how long a call connection may go unused before it is closed.
const callIdle = 5 * time.Minute

// wanAddrIdle replaces callIdle for a connection to another site that was opened for CallAddr or for a
// large request. Such a connection is rarely needed, and its pings would double the node's idle traffic.
const wanAddrIdle = 10 * time.Second

// destination identifies the target of a call, either by server ID or by network address.
type destination struct {
	id, addr    string
	bulk        bool // selects the connection for large requests to another site
	newestEpoch bool // see CallNewestEpoch
}

// bulkRequest is the size above which a request to another site is sent on a second connection, and
// paced like replication. On a slow link it would otherwise hold up session renewals and small writes.
const bulkRequest = 16 << 10

func (d destination) String() string {
	if d.id != "" {
		return d.id
	}
	return d.addr
}

// Call sends a request to the node with the given server ID and returns the response, which the
// caller owns. Call does not retain req. Concurrent requests and their responses may arrive out of
// order.
//
// An error from the peer's handler keeps its error code. If the request may have reached the peer
// but no response arrived, the error matches command.ErrOutcomeUnknown. Any other error from the
// transport itself means that the request was never sent. In both cases the error also wraps
// ctx.Err() if ctx was the cause.
func (t *Transport) Call(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	return t.call(ctx, destination{id: to}, method, req)
}

// CallAddr is like Call, but sends the request to whichever node listens at addr. A node uses it
// before it knows any server IDs.
func (t *Transport) CallAddr(ctx context.Context, addr string, method uint8, req []byte) ([]byte, error) {
	return t.call(ctx, destination{addr: addr}, method, req)
}

// CallNewestEpoch is like CallAddr, for a fenced node. It reaches only nodes of the newest epoch that this node
// knows of. The handshake reports 0 starts, so the peer does not treat this node as a participant.
func (t *Transport) CallNewestEpoch(ctx context.Context, addr string, method uint8, req []byte) ([]byte, error) {
	return t.call(ctx, destination{addr: addr, newestEpoch: true}, method, req)
}

func (t *Transport) call(ctx context.Context, to destination, method uint8, req []byte) ([]byte, error) {
	if len(req) > maxCall {
		return nil, fmt.Errorf("call %v: %w", to, errTooLarge)
	}
	c := t.caller(to)
	for try := 1; ; try++ {
		l, err := c.link(ctx)
		if err == nil && len(req) > bulkRequest && l.shaper != nil && !to.bulk {
			to.bulk = true
			c = t.caller(to)
			l, err = c.link(ctx)
		}
		if err != nil {
			return nil, err
		}
		response, err := l.call(ctx, method, req)
		if !errors.Is(err, errLinkGone) {
			return response, err
		}
		// The connection failed before it accepted the request, so it is safe to dial again.
		c.live.CompareAndSwap(l, nil)
		if try == 3 {
			return nil, err
		}
	}
}

// caller holds the single call connection to a destination, and any dial in progress for it.
type caller struct {
	t    *Transport
	to   destination
	live atomic.Pointer[callLink]

	mu   sync.Mutex
	dial *dialing // guarded by mu
}

type dialing struct {
	done chan struct{} // closed when link or err is set
	link *callLink
	err  error
}

func (t *Transport) caller(to destination) *caller {
	t.callersMu.RLock()
	c, ok := t.callers[to]
	t.callersMu.RUnlock()
	if ok {
		return c
	}
	t.callersMu.Lock()
	defer t.callersMu.Unlock()
	if c, ok = t.callers[to]; !ok {
		c = &caller{t: t, to: to}
		t.callers[to] = c
	}
	return c
}

// link returns the open connection. If there is none, it starts a dial or waits for the one in
// progress.
func (c *caller) link(ctx context.Context) (*callLink, error) {
	if l := c.live.Load(); l != nil {
		return l, nil
	}
	c.mu.Lock()
	if l := c.live.Load(); l != nil {
		c.mu.Unlock()
		return l, nil
	}
	d := c.dial
	if d == nil {
		d = &dialing{done: make(chan struct{})}
		if !c.t.spawn(func() { c.connect(d) }) {
			c.mu.Unlock()
			return nil, command.ErrStopping
		}
		c.dial = d
	}
	c.mu.Unlock()
	select {
	case <-d.done:
		return d.link, d.err
	case <-ctx.Done():
		return nil, fmt.Errorf("call %v: not connected: %w", c.to, ctx.Err())
	}
}

// drain stops using the connection l for new calls, which will dial a new connection. l is closed
// once its last call has finished.
func (c *caller) drain(l *callLink) {
	l.draining.Store(true)
	c.live.CompareAndSwap(l, nil)
}

// connect dials and reports the result to the callers waiting on d. It then reads from the
// connection until the connection fails.
func (c *caller) connect(d *dialing) {
	conn, err := c.dialConn()
	if err == nil {
		d.link = newCallLink(conn, c.to)
		if !c.t.spawn(func() { d.link.fail(d.link.writeLoop(d.link.checkIdle)) }) {
			conn.Close()
			d.link, err = nil, command.ErrStopping
		}
	}
	if err != nil && c.t.ctx.Err() != nil {
		err = command.ErrStopping
	}
	d.err = err
	c.mu.Lock()
	c.live.Store(d.link)
	c.dial = nil
	c.mu.Unlock()
	close(d.done)
	if err != nil {
		return
	}
	d.link.fail(d.link.readFrames(d.link.handleResponse))
	c.live.CompareAndSwap(d.link, nil)
	d.link.failPending()
}

func (c *caller) dialConn() (*conn, error) {
	if c.to.id != "" {
		return c.t.dialPeer(c.t.ctx, purposeCall, c.to.id)
	}
	if c.to.newestEpoch {
		return c.t.dial(c.t.ctx, purposeCall|purposeNewestEpoch, "", c.to.addr)
	}
	return c.t.dial(c.t.ctx, purposeCall, "", c.to.addr)
}

// callLink is the client side of a call connection.
type callLink struct {
	*link
	to       destination
	draining atomic.Bool // replaced by a new link; closes after its last call

	// Guarded by link.mu:
	next    uint64
	waiting map[uint64]*waiter
	used    bool // a call was made since the last checkIdle
	idle    time.Duration
}

// waiter represents a call that is waiting for its response. Waiters are pooled per Transport
// rather than globally, because a channel must not move from one synctest bubble to another.
type waiter struct {
	start, end uint64        // stream offsets of the request frame
	done       chan struct{} // receives one value when response or err is set
	response   []byte
	err        error
}

func newWaiter() any { return &waiter{done: make(chan struct{}, 1)} }

func newCallLink(c *conn, to destination) *callLink {
	l := &callLink{link: newLink(c), to: to, waiting: make(map[uint64]*waiter)}
	if to.bulk && c.shaper != nil {
		l.bulk, c.shaper = true, &wanShaper{window: c.shaper.window} // Config.WANRate does not limit calls
	}
	return l
}

// call sends one request and waits for the response. It returns errLinkGone if the link had already
// failed, in which case the request was not sent.
func (l *callLink) call(ctx context.Context, method uint8, req []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("call %v: not sent: %w", l.to, err)
	}
	w := l.t.waiters.Get().(*waiter)
	l.mu.Lock()
	id := l.next
	l.next++
	var err error
	w.start, w.end, err = l.put(ctx, frameRequest, method, id, remaining(ctx), req)
	if err != nil {
		l.mu.Unlock()
		l.t.waiters.Put(w)
		if ctx.Err() == nil {
			err = errLinkGone
		}
		return nil, fmt.Errorf("call %v: not sent: %w", l.to, err)
	}
	l.waiting[id] = w
	l.used = true
	l.mu.Unlock()

	if !deadline.Wait(ctx, w.done) {
		if err := l.giveUp(ctx, id, w); err != nil {
			l.t.waiters.Put(w)
			return nil, err
		}
		<-w.done // the response arrived just as ctx expired
	}
	response, err := w.response, w.err
	w.response, w.err = nil, nil
	l.t.waiters.Put(w)
	return response, err
}

// giveUp abandons a call whose context is done. It withdraws the request if that has not been sent
// yet, and otherwise asks the peer to cancel it. It returns the error for the caller, or nil if the
// call has completed in the meantime.
func (l *callLink) giveUp(ctx context.Context, id uint64, w *waiter) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting[id] != w {
		return nil
	}
	delete(l.waiting, id)
	if (l.err != nil && w.end > l.maySent) || (l.err == nil && l.withdraw(w.start)) {
		return fmt.Errorf("call %v: not sent: %w", l.to, ctx.Err())
	}
	if len(l.buf) <= bufferLimit {
		_, _, _ = l.put(ctx, frameCancel, 0, id, 0, nil)
	}
	return outcomeUnknown(l.to, ctx.Err())
}

func outcomeUnknown(to destination, err error) error {
	return fmt.Errorf("call %v: %w: %w", to, command.ErrOutcomeUnknown, err)
}

// remaining returns the milliseconds until the deadline of ctx, rounded up, or 0 if ctx has no
// deadline.
func remaining(ctx context.Context) uint32 {
	at, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	ms := (time.Until(at) + time.Millisecond - 1) / time.Millisecond
	return uint32(min(max(ms, 1), math.MaxUint32))
}

// handleResponse delivers a response frame to the call that is waiting for it.
func (l *callLink) handleResponse(f frame) error {
	l.mu.Lock()
	w, ok := l.waiting[f.id]
	delete(l.waiting, f.id)
	l.mu.Unlock()
	if !ok {
		return nil // the caller has given up
	}
	switch f.kind {
	case frameResponse:
		w.response = f.body
	case frameError:
		w.err = decodePeerError(l.remote, f.body)
	default:
		w.err = outcomeUnknown(l.to, fmt.Errorf("response of unknown kind %d", f.kind))
	}
	w.done <- struct{}{}
	return nil
}

// failPending fails all calls that are waiting on a failed link.
func (l *callLink) failPending() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, w := range l.waiting {
		delete(l.waiting, id)
		switch {
		case w.end <= l.maySent:
			w.err = outcomeUnknown(l.to, fmt.Errorf("%w: %w", errDisconnect, l.err))
		case l.t.ctx.Err() != nil:
			w.err = command.ErrStopping
		default:
			w.err = fmt.Errorf("call %v: not sent: %w: %w", l.to, errDisconnect, l.err)
		}
		w.done <- struct{}{}
	}
}

// checkIdle runs at every ping interval. It reports whether no call is waiting. It fails the link with
// errIdle if the link has been unused for too long, or is draining and has no calls left.
func (l *callLink) checkIdle() (unused bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.used || len(l.waiting) > 0 {
		l.used, l.idle = false, 0
		return len(l.waiting) == 0, nil
	}
	limit := callIdle
	if (l.to.id == "" || l.bulk) && l.shaper != nil {
		limit = wanAddrIdle
	}
	l.idle += l.t.cfg.PingInterval
	if l.idle >= limit || l.draining.Load() {
		l.err, l.maySent = errIdle, l.base
		return true, errIdle
	}
	return true, nil
}

// hedgeAfter is how long Ask lets a connection stay silent before it repeats the request on a new
// connection.
const hedgeAfter = 250 * time.Millisecond

// Ask is like Call, for requests that are safe to send twice.
//
// A connection can stay stuck after a network partition has healed, because TCP's retransmission
// delay grows to about the length of the partition. If the connection stays silent, Ask therefore
// replaces it with a new one, sends the request again, and returns the first successful response.
func (t *Transport) Ask(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	c := t.caller(destination{id: to})
	l := c.live.Load()
	if l == nil {
		return t.Call(ctx, to, method, req)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	first, cancelFirst := context.WithCancel(ctx)
	defer cancelFirst()

	type outcome struct {
		response []byte
		err      error
	}
	second := make(chan outcome, 1)
	heard := l.reads.Load()
	again := time.AfterFunc(hedgeAfter, func() {
		for now := l.reads.Load(); now != heard; now = l.reads.Load() {
			heard = now
			if !retry.Sleep(first, hedgeAfter) {
				second <- outcome{err: first.Err()}
				return
			}
		}
		c.drain(l)
		var o outcome
		if o.response, o.err = t.Call(ctx, to, method, req); o.err == nil {
			cancelFirst()
		}
		second <- o
	})

	response, err := t.Call(first, to, method, req)
	if err == nil || again.Stop() {
		return response, err
	}
	cancelFirst() // the first call failed; wait for the second only if it has started
	if o := <-second; o.err == nil {
		return o.response, nil
	}
	return response, err
}

package simnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// conn is one end of a connection. It allows one reader and one writer at a time. Any goroutine may
// close it or set deadlines.
type conn struct {
	p             *Process
	in, out       *pipe
	local, remote address
	once          sync.Once
}

var _ net.Conn = (*conn)(nil)

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.in.read(b, c.p)
	return n, c.error("read", err)
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	n, err := c.out.write(b, c.p)
	if from, to := c.out.from, c.out.to; from.Site != to.Site && from.Site != "" && to.Site != "" {
		for _, h := range []*Host{from, to} {
			h.wanWrites.Add(1)
			h.wanBytes.Add(int64(n))
		}
	}
	return n, c.error("write", err)
}

func (c *conn) error(op string, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.end(nil)
	return nil
}

// end closes this end of the connection. After the peer has read the remaining data, its next read
// returns the given error, or EOF if that error is nil.
func (c *conn) end(why error) {
	c.once.Do(func() {
		delay := c.release()
		c.out.finish(why, delay)
		c.in.abandon(delay)
	})
}

// vanish closes this end without notifying the peer, as when the host loses power.
func (c *conn) vanish() {
	c.once.Do(func() {
		c.release()
		c.out.vanish()
	})
}

// release removes this end from the network's tables, and returns the one-way delay to the peer.
func (c *conn) release() (delay time.Duration) {
	n := c.p.h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(c.p.h.ends, c)
	n.ends[c.in]--
	if n.ends[c.in] == 0 {
		delete(n.ends, c.in)
	}
	n.ends[c.out]--
	if n.ends[c.out] == 0 {
		delete(n.ends, c.out)
	}
	return n.delay(c.p.h, c.out.to, 64)
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	return c.in.deadline(&c.in.readBy, c.in.readable, t)
}

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error {
	return c.out.deadline(&c.out.writeBy, c.out.writable, t)
}

// segment is the data of one write while it is in transit.
type segment struct {
	data []byte
	at   time.Time // arrival time
}

// pipe is one direction of a connection. It models the sender's buffer, the link and the receiver's
// buffer.
type pipe struct {
	net      *Network
	from, to *Host
	back     *pipe // the opposite direction, which carries this pipe's ACKs

	// Guarded by net.mu:
	dialed  bool   // the writer is the side that dialed
	preface string // the start of the dialer's first write
	old     bool   // the connection was established when Grey.OldConnsDead began

	// These channels wake the reader and the writer when the state changes. Each buffers one
	// signal.
	readable, writable chan struct{}
	readTimer          *time.Timer // used only by the reader
	writeTimer         *time.Timer // used only by the writer

	mu              *sync.Mutex // shared by both directions; guards the fields below
	queue           []segment
	held            [][]byte  // data after queue that a grey fault is holding back
	heldSince       time.Time // when held last became non-empty or made progress
	maxPacket       int       // see Grey.MaxPacket
	sent, maxSent   int       // see Grey.MaxConnBytes
	throttled       bool      // a throttle moves segments from held to queue
	bytes           int       // total size of queue and held
	unacknowledged  int       // bytes that were read but whose ACKs are blocked
	readBy, writeBy time.Time
	last            time.Time // arrival time of the last segment
	blocked         bool
	since           time.Time // when the pipe was blocked or the reader's host lost power
	gone            bool      // the writer's end is closed
	ended           bool      // the close was sent, and follows the data in queue
	end             error     // the error that the reader then gets; nil means EOF
	endAt           time.Time
	closed          bool      // the reader's end is closed
	brokenAt        time.Time // when writes start to fail with broken; zero for never
	broken          error
	deserted        bool // the reader's host has lost power
}

// newPipes returns both directions of a new connection.
func newPipes(n *Network, a, b *Host) (ab, ba *pipe) {
	mu := new(sync.Mutex)
	pipeOf := func(from, to *Host) *pipe {
		p := &pipe{net: n, from: from, to: to, mu: mu, readable: make(chan struct{}, 1), writable: make(chan struct{}, 1),
			readTimer: time.NewTimer(0), writeTimer: time.NewTimer(0)}
		p.readTimer.Stop()
		p.writeTimer.Stop()
		return p
	}
	ab, ba = pipeOf(a, b), pipeOf(b, a)
	ab.back, ba.back = ba, ab
	return ab, ba
}

func signal(c chan struct{}) { wake.TrySend(c, struct{}{}) }

// wait waits for a signal on c, but no longer than until. A zero until means no limit.
func wait(c <-chan struct{}, t *time.Timer, until time.Time) {
	if until.IsZero() {
		<-c
		return
	}
	t.Reset(time.Until(until))
	select {
	case <-c:
	case <-t.C:
	}
	t.Stop()
}

func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}

func passed(t, now time.Time) bool { return !t.IsZero() && !now.Before(t) }

// deadline sets the read or write deadline, whichever the first argument points to, to t. It then
// signals the given channel, so that a blocked reader or writer sees the new deadline.
func (p *pipe) deadline(by *time.Time, look chan struct{}, t time.Time) error {
	p.mu.Lock()
	*by = t
	p.mu.Unlock()
	signal(look)
	return nil
}

// read blocks until data arrives and the reading process is not paused. An expired deadline
// interrupts the read even during a pause, because the simulation could otherwise deadlock: a
// goroutine may set a deadline and then wait for the read to return while holding a mutex, and
// virtual time cannot advance while another goroutine waits for that mutex.
func (p *pipe) read(b []byte, reader *Process) (int, error) {
	for {
		if stopped := reader.stopped.Load(); stopped != nil {
			if p.overdue() {
				return 0, os.ErrDeadlineExceeded
			}
			select {
			case <-*stopped:
			case <-p.readable:
			}
			continue
		}
		n, next, err := p.tryRead(b)
		if n > 0 || err != nil || len(b) == 0 {
			return n, err
		}
		wait(p.readable, p.readTimer, next)
	}
}

// overdue reports whether the read deadline has passed.
func (p *pipe) overdue() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return passed(p.readBy, time.Now())
}

// tryRead reads the data that has arrived, without blocking. If there is neither data nor an error,
// next is the time to try again, or zero to wait for a signal.
func (p *pipe) tryRead(b []byte) (n int, next time.Time, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	var dead time.Time // when this end detects a dead link or peer
	if p.back.broken != syscall.EPIPE {
		dead = p.back.brokenAt
	}
	switch {
	case p.closed:
		return 0, next, net.ErrClosed
	case passed(p.readBy, now):
		return 0, next, os.ErrDeadlineExceeded
	case passed(dead, now):
		return 0, next, p.back.broken
	case p.blocked:
	case len(p.queue) > 0:
		for len(p.queue) > 0 && n < len(b) && passed(p.queue[0].at, now) {
			s := &p.queue[0]
			m := copy(b[n:], s.data)
			n += m
			s.data = s.data[m:]
			if len(s.data) == 0 {
				p.queue = p.queue[1:]
			}
		}
		if n > 0 {
			p.bytes -= n
			if p.back.blocked {
				p.unacknowledged += n
			}
			signal(p.writable)
			return n, next, nil
		}
		next = p.queue[0].at
	case len(p.held) > 0:
	case p.ended && passed(p.endAt, now):
		if p.end != nil {
			return 0, next, p.end
		}
		return 0, next, io.EOF
	case p.ended:
		next = p.endAt
	}
	return 0, earlier(earlier(next, p.readBy), dead), nil
}

func (p *pipe) write(b []byte, writer *Process) (done int, err error) {
	for {
		writer.WaitWhilePaused()
		p.net.mu.Lock()
		p.net.notePreface(p, b)
		delay := p.net.delay(p.from, p.to, len(b)-done)
		at, corrupted := p.net.corrupts(p.from, p.to, len(b)-done)
		arrives := b[done:]
		if corrupted {
			arrives = bytes.Clone(arrives)
			arrives[at] ^= 1 << (at % 8)
		}
		n, next, err := p.tryWrite(arrives, delay)
		p.net.schedule(p)
		p.net.mu.Unlock()
		done += n
		if err != nil || done == len(b) {
			return done, err
		}
		wait(p.writable, p.writeTimer, next)
	}
}

// tryWrite sends as much of b as fits in the window, without blocking. If data is left, next is the
// time to try again, or zero to wait for a signal.
func (p *pipe) tryWrite(b []byte, delay time.Duration) (n int, next time.Time, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	switch {
	case p.gone:
		return 0, next, net.ErrClosed
	case passed(p.writeBy, now):
		return 0, next, os.ErrDeadlineExceeded
	case passed(p.brokenAt, now):
		return 0, next, p.broken
	case p.closed && !p.deserted:
		return len(b), next, nil // the peer has closed, so the data is discarded
	}
	if n = min(window-p.bytes-p.unacknowledged, len(b)); n > 0 {
		p.bytes += n
		if data := bytes.Clone(b[:n]); len(p.held) > 0 || p.throttled || p.tooLarge(data) {
			p.holdLocked(data)
		} else {
			p.sendLocked(data, now.Add(delay))
		}
		if p.deserted && p.hostIsUp() {
			p.breakLocked(now.Add(2*delay), syscall.ECONNRESET)
		}
		return n, earlier(p.writeBy, p.brokenAt), nil
	}
	return 0, earlier(p.writeBy, p.brokenAt), nil
}

// sendLocked puts data on the wire. It arrives at the given time, or after the data sent before it.
func (p *pipe) sendLocked(data []byte, at time.Time) {
	p.sent += len(data)
	p.last = later(p.last, at)
	p.queue = append(p.queue, segment{data, p.last})
	if len(p.queue) == 1 {
		signal(p.readable)
	}
}

// breakLocked makes writes fail with the given error from the given time on, unless they are
// already set to fail earlier.
func (p *pipe) breakLocked(at time.Time, why error) {
	if p.brokenAt.IsZero() || at.Before(p.brokenAt) {
		p.brokenAt, p.broken = at, why
	}
	signal(p.writable)
	signal(p.back.readable)
}

// finish closes the writer's end. The reader sees the close after all data sent before it.
func (p *pipe) finish(why error, delay time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gone, p.ended, p.end = true, true, why
	p.endAt = later(p.last, time.Now().Add(delay))
	signal(p.readable)
	signal(p.writable)
}

// abandon closes the reader's end. The argument is the network delay from the reader to the writer.
// Once that delay has passed, writes fail with EPIPE, unless that direction is blocked.
func (p *pipe) abandon(back time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed, p.queue, p.held, p.bytes = true, nil, nil, 0
	if !p.back.blocked {
		p.breakLocked(time.Now().Add(back), syscall.EPIPE)
	}
	signal(p.readable)
}

// vanish closes the writing end of p and the reading end of the opposite pipe, without notifying
// the peer.
func (p *pipe) vanish() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gone = true
	p.back.closed, p.back.deserted, p.back.since = true, true, time.Now()
	p.back.expireLocked()
	signal(p.writable)
	signal(p.back.readable)
}

// rebooted is called when the reader's host has power again. The host no longer knows the
// connection, so it answers the writer's next retransmission with a reset.
func (p *pipe) rebooted(delay time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.deserted && p.bytes > 0 {
		p.breakLocked(retransmission(p.since).Add(delay), syscall.ECONNRESET)
	}
}

// retransmission returns the next time at which TCP resends lost bytes, given the time at which
// they were first lost.
func retransmission(since time.Time) time.Time {
	now, at := time.Now(), since
	for rto := firstRTO; ; rto = min(2*rto, maxRTO) {
		if at = at.Add(rto); at.After(now) {
			return at
		}
	}
}

// setBlocked starts or stops dropping the packets of this direction. After a block, the queued data
// arrives at the next retransmission.
func (p *pipe) setBlocked(blocked bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.blocked == blocked {
		return
	}
	p.blocked = blocked
	if blocked {
		p.since = time.Now()
		p.expireLocked()
		return
	}
	again := retransmission(p.since)
	for i := range p.queue {
		p.queue[i].at = later(p.queue[i].at, again)
	}
	if len(p.queue) > 0 {
		p.last = later(p.last, again)
	}
	if p.ended {
		p.endAt = later(p.endAt, again)
	}
	p.back.unacknowledged = 0
	if p.back.closed && !p.back.deserted {
		p.back.breakLocked(again, syscall.EPIPE)
	}
	signal(p.readable)
	signal(p.back.writable)
}

// expireLocked arranges for both ends to time out unless the link recovers first. An idle
// connection times out after keepAlive, and one with data in flight after userTimeout.
func (p *pipe) expireLocked() {
	since := p.since
	var look func(after time.Duration)
	look = func(after time.Duration) {
		time.AfterFunc(after, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			switch {
			case p.since != since || (!p.blocked && !p.deserted):
			case p.bytes > 0 && after < userTimeout:
				look(userTimeout)
			default:
				p.breakLocked(time.Now(), syscall.ETIMEDOUT)
				p.back.breakLocked(time.Now(), syscall.ETIMEDOUT)
			}
		})
	}
	look(keepAlive)
}

func (p *pipe) hostIsUp() bool { return p.to.up.Load() }

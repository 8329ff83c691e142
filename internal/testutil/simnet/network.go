package simnet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// The parameters of Linux TCP that an application can observe.
const (
	firstRTO = 200 * time.Millisecond // first retransmission timeout; doubles each time
	maxRTO   = 120 * time.Second
	firstSYN = time.Second // first retransmission timeout of a SYN; also doubles
	// keepAlive is the time after which an idle connection over a dead link times out. It matches
	// the setting in package transport.
	keepAlive = 25 * time.Second
	// userTimeout is the time after which a connection with unacknowledged data times out.
	userTimeout = 15 * time.Minute
	backlog     = 128
	// window is the maximum number of bytes written to a connection but not yet read by the peer.
	window = 256 << 10
)

// Link describes the quality of the link between two hosts or sites.
type Link struct {
	Latency time.Duration // one way
	Jitter  time.Duration // maximum random extra latency
	Rate    int           // bytes per second; 0 means no limit
	Loss    float64       // probability that a segment is lost and retransmitted
	Spoil   float64       // probability that a segment arrives with a flipped bit
}

// And returns the combined quality of two links in series.
func (l Link) And(o Link) Link {
	rate := min(l.Rate, o.Rate)
	if rate == 0 {
		rate = max(l.Rate, o.Rate)
	}
	return Link{l.Latency + o.Latency, l.Jitter + o.Jitter, rate, 1 - (1-l.Loss)*(1-o.Loss), 1 - (1-l.Spoil)*(1-o.Spoil)}
}

// Direction is one direction of the link between two named hosts.
type Direction struct{ From, To string }

// Network connects hosts with simulated TCP, in the virtual time of the synctest bubble that
// created it. It models only what an application can observe: for example, lost packets show up as
// delay, and data always arrives in order.
type Network struct {
	mu      sync.Mutex
	rand    *rand.Rand            // guarded by mu
	hosts   map[string]*Host      // guarded by mu
	lines   func(a, b *Host) Link // link quality without faults
	bad     map[string]Link       // guarded by mu; extra degradation of each site's link
	blocked map[Direction]bool    // guarded by mu
	ends    map[*pipe]int         // guarded by mu; number of open ends of each pipe

	grey      map[Direction]Grey      // guarded by mu
	throttles map[Direction]*throttle // guarded by mu: one for each direction with a Grey.Rate
}

// New returns an empty network. The seed determines all random delays. The function passed as lines
// returns the quality of the link between two hosts when there is no fault.
func New(seed uint64, lines func(a, b *Host) Link) *Network {
	return &Network{
		rand: rand.New(rand.NewPCG(seed, 0x6e65740a)), hosts: map[string]*Host{}, lines: lines, bad: map[string]Link{},
		blocked: map[Direction]bool{}, ends: map[*pipe]int{},
	}
}

// Host is a machine on the network. It runs one process at a time.
type Host struct {
	net        *Network
	name, Site string
	up         atomic.Bool // whether the host has power

	wanWrites, wanBytes atomic.Int64 // see WANTraffic

	// Guarded by network.mu:
	listeners map[string]*listener
	ends      map[*conn]struct{}
	port      int
	process   *Process // nil if no process is running
}

// Name returns the name with which the host was added.
func (h *Host) Name() string { return h.name }

// WANTraffic returns the number of writes between this host and other sites so far, in both
// directions, and the bytes that they carried. Hosts without a site do not count.
func (h *Host) WANTraffic() (writes, bytes int64) { return h.wanWrites.Load(), h.wanBytes.Load() }

// Process owns a host's listeners and connections. They are closed when it is killed.
type Process struct {
	h    *Host
	dead atomic.Bool
	// stopped is nil unless the process is paused. The channel is closed when it resumes.
	stopped atomic.Pointer[chan struct{}]
}

// AddHost adds a host that has power and no process.
func (n *Network) AddHost(name, site string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &Host{net: n, name: name, Site: site, listeners: map[string]*listener{}, ends: map[*conn]struct{}{}, port: 32768}
	h.up.Store(true)
	n.hosts[name] = h
	return h
}

// Begin starts a process on a host that has none.
func (h *Host) Begin() *Process {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.process = &Process{h: h}
	return h.process
}

// address is a host and port.
type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }

// listener is a listening port of a process.
type listener struct {
	p      *Process
	addr   string
	coming chan *conn
	closed chan struct{}
	once   sync.Once
}

// Listen listens on addr, whose host part must be the name of the process's host.
func (p *Process) Listen(addr string) (net.Listener, error) {
	h, n := p.h, p.h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	name, _, err := net.SplitHostPort(addr)
	switch {
	case err != nil || name != h.name:
		return nil, opError("listen", addr, syscall.EADDRNOTAVAIL)
	case p.dead.Load():
		return nil, opError("listen", addr, syscall.ENETDOWN)
	case h.listeners[addr] != nil:
		return nil, opError("listen", addr, syscall.EADDRINUSE)
	}
	l := &listener{p: p, addr: addr, coming: make(chan *conn, backlog), closed: make(chan struct{})}
	h.listeners[addr] = l
	return l, nil
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.coming:
		l.p.WaitWhilePaused()
		return c, nil
	case <-l.closed:
		return nil, opError("accept", l.addr, net.ErrClosed)
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	n := l.p.h.net
	n.mu.Lock()
	if l.p.h.listeners[l.addr] == l {
		delete(l.p.h.listeners, l.addr)
	}
	n.mu.Unlock()
	l.once.Do(func() { close(l.closed) })
	for { // reset the connections that were never accepted
		select {
		case c := <-l.coming:
			c.end(syscall.ECONNRESET)
		default:
			return nil
		}
	}
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return address(l.addr) }

func opError(op, addr string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: address(addr), Err: err}
}

// WaitWhilePaused blocks while the process is paused.
func (p *Process) WaitWhilePaused() {
	for {
		stopped := p.stopped.Load()
		if stopped == nil {
			return
		}
		<-*stopped
	}
}

// Dial connects to an address. Like TCP, it retries unanswered connection requests until ctx is
// done.
func (p *Process) Dial(ctx context.Context, addr string) (net.Conn, error) {
	n := p.h.net
	fail := func(err error) (net.Conn, error) { return nil, opError("dial", addr, err) }
	name, _, err := net.SplitHostPort(addr)
	if err != nil {
		return fail(err)
	}
	for wait := firstSYN; ; wait *= 2 {
		p.WaitWhilePaused()
		n.mu.Lock()
		to := n.hosts[name]
		if p.dead.Load() {
			n.mu.Unlock()
			return fail(syscall.ENETDOWN)
		}
		if to == nil {
			n.mu.Unlock()
			return fail(&net.DNSError{Err: "no such host", Name: name, IsNotFound: true})
		}
		there, back := n.delay(p.h, to, 64), n.delay(to, p.h, 64)
		open := n.openLocked(p.h, to) && n.openLocked(to, p.h) && to.up.Load() && n.greyOf(p.h, to).admitsNew()
		n.mu.Unlock()
		if open {
			if err := sleep(ctx, there); err != nil {
				return fail(err)
			}
			c, err := p.connect(to, addr)
			if rerr := sleep(ctx, back); rerr != nil || err != nil {
				if c != nil {
					c.end(syscall.ECONNRESET)
				}
				if rerr != nil {
					err = rerr
				}
			}
			switch {
			case err == nil:
				return c, nil
			case !errors.Is(err, errNoRoom):
				return fail(err)
			}
		}
		if err := sleep(ctx, wait); err != nil {
			return fail(err)
		}
	}
}

var errNoRoom = errors.New("the queue of new connections is full")

// connect establishes a connection. It is called at the time when the SYN reaches the remote host.
func (p *Process) connect(to *Host, addr string) (*conn, error) {
	n := p.h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	l := to.listeners[addr]
	switch {
	case p.dead.Load():
		return nil, syscall.ENETDOWN
	case !to.up.Load():
		return nil, errNoRoom // the host is down, so the SYN gets no reply
	case l == nil:
		return nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	p.h.port++
	from := address(net.JoinHostPort(p.h.name, strconv.Itoa(p.h.port)))
	ab, ba := newPipes(n, p.h, to)
	a := &conn{p: p, in: ba, out: ab, local: from, remote: address(addr)}
	b := &conn{p: l.p, in: ab, out: ba, local: address(addr), remote: from}
	select {
	case l.coming <- b:
	default:
		return nil, errNoRoom
	}
	p.h.ends[a], to.ends[b] = struct{}{}, struct{}{}
	n.ends[ab], n.ends[ba] = 2, 2
	ab.dialed = true
	n.applyFaults(ab)
	n.applyFaults(ba)
	return a, nil
}

// sleep waits until d has passed or ctx is done, and returns ctx's error. It does not yield if d is
// not positive.
func sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		retry.Sleep(ctx, d)
	}
	return ctx.Err()
}

// delay returns a random transit time for a segment of the given size, under the current faults.
// n.mu is held.
func (n *Network) delay(from, to *Host, bytes int) time.Duration {
	if from == to {
		return 0
	}
	l := n.lines(from, to).And(Link{Loss: n.greyOf(from, to).Loss})
	if from.Site != to.Site {
		l = l.And(n.bad[from.Site]).And(n.bad[to.Site])
	}
	d := l.Latency
	if l.Jitter > 0 {
		d += time.Duration(n.rand.Int64N(int64(l.Jitter)))
	}
	if l.Rate > 0 {
		d += time.Duration(bytes) * time.Second / time.Duration(l.Rate)
	}
	for rto := firstRTO; l.Loss > 0 && rto < maxRTO && n.rand.Float64() < l.Loss; rto *= 2 {
		d += rto
	}
	return d
}

// corrupts randomly decides whether a write between two sites is corrupted, and at which byte.
// Hosts without a site, which are the clients, are never affected. n.mu is held.
func (n *Network) corrupts(from, to *Host, bytes int) (at int, yes bool) {
	if bytes == 0 || from.Site == to.Site || from.Site == "" || to.Site == "" {
		return 0, false
	}
	l := n.bad[from.Site].And(n.bad[to.Site])
	if l.Spoil == 0 || n.rand.Float64() >= l.Spoil {
		return 0, false
	}
	return n.rand.IntN(bytes), true
}

func (n *Network) openLocked(from, to *Host) bool {
	return from == to || !n.blocked[Direction{from.name, to.name}]
}

// Block drops all packets in the given directions, replacing the previous set of blocked
// directions.
func (n *Network) Block(directions []Direction) {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.blocked)
	for _, d := range directions {
		n.blocked[d] = true
	}
	for p := range n.ends {
		n.applyFaults(p)
	}
}

// SetLink degrades the link of a site by l, in addition to its normal quality. The zero value heals
// the link.
func (n *Network) SetLink(site string, l Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.bad[site] = l
}

// Kill kills the host's process. The host's kernel keeps running, so peers see their connections
// closed or reset.
func (h *Host) Kill() { h.end(false) }

// LosePower stops the whole host at once. Peers are not notified.
func (h *Host) LosePower() { h.end(true) }

// Kill kills the process, as Host.Kill does.
func (p *Process) Kill() { p.h.Kill() }

func (h *Host) end(silent bool) {
	n := h.net
	n.mu.Lock()
	if h.process != nil {
		h.process.dead.Store(true)
		h.process.Resume()
		h.process = nil
	}
	h.up.Store(!silent)
	listeners, ends := slices.Collect(maps.Values(h.listeners)), slices.Collect(maps.Keys(h.ends))
	reset := n.rand.IntN(2) == 0
	n.mu.Unlock()
	for _, c := range ends {
		switch {
		case silent:
			c.vanish()
		case reset:
			c.end(syscall.ECONNRESET)
		default:
			c.end(nil)
		}
	}
	for _, l := range listeners {
		_ = l.Close()
	}
}

// Boot restores power to a host that has lost it. A peer that then sends on an old connection gets
// a reset.
func (h *Host) Boot() {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if h.up.Swap(true) {
		return
	}
	for p := range n.ends {
		if p.to == h {
			p.rebooted(n.delay(h, p.from, 64))
		}
	}
}

// Pause blocks everything that the process sends and receives, until Resume is called. To its peers
// the process looks frozen, although its timers keep running.
func (p *Process) Pause() {
	stopped := make(chan struct{})
	p.stopped.CompareAndSwap(nil, &stopped)
}

// Paused reports whether the process is paused.
func (p *Process) Paused() bool { return p.stopped.Load() != nil }

// Resume ends a pause. It does nothing if the process is not paused.
func (p *Process) Resume() {
	if stopped := p.stopped.Swap(nil); stopped != nil {
		close(*stopped)
	}
}

// String returns the direction as "from>to".
func (d Direction) String() string { return fmt.Sprintf("%s>%s", d.From, d.To) }

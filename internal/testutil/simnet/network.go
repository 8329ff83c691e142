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
)

// What TCP does on Linux, as far as it shows.
const (
	firstRTO = 200 * time.Millisecond // of data; doubled with each retransmission
	maxRTO   = 120 * time.Second
	firstSYN = time.Second // until a connection request is sent again; doubled, too
	// keepAlive is how long a line may be dead until an idle connection over it is:
	// what transport sets.
	keepAlive = 25 * time.Second
	// userTimeout is when one ends whose bytes are not acknowledged.
	userTimeout = 15 * time.Minute
	backlog     = 128
	// window is how many bytes may be under way on a connection: written here and not
	// read there.
	window = 256 << 10
)

// Line is the way from one site to another.
type Line struct {
	Latency time.Duration // one way
	Jitter  time.Duration // up to so much more
	Rate    int           // bytes per second, 0: no limit
	Loss    float64       // of segments; each costs a retransmission
	Spoil   float64       // of segments, that arrive with a bit flipped
}

// And is two lines one after the other.
func (l Line) And(o Line) Line {
	rate := min(l.Rate, o.Rate)
	if rate == 0 {
		rate = max(l.Rate, o.Rate)
	}
	return Line{l.Latency + o.Latency, l.Jitter + o.Jitter, rate, 1 - (1-l.Loss)*(1-o.Loss), 1 - (1-l.Spoil)*(1-o.Spoil)}
}

// Direction is what can be blocked.
type Direction struct{ From, To string }

// Network carries bytes between hosts as TCP does, in the time of the bubble it was
// made in. What TCP hides stays hidden: lost packets come late, and in order.
type Network struct {
	mu      sync.Mutex
	rand    *rand.Rand            // guarded by mu
	hosts   map[string]*Host      // guarded by mu
	lines   func(a, b *Host) Line // of a network without faults
	bad     map[string]Line       // guarded by mu: what is added on the way to and from a site
	blocked map[Direction]bool    // guarded by mu
	ends    map[*pipe]int         // guarded by mu: of all connections, how many ends are open

	grey      map[Direction]Grey      // guarded by mu
	throttles map[Direction]*throttle // guarded by mu: one for each direction with a Grey.Rate
}

func New(seed uint64, lines func(a, b *Host) Line) *Network {
	return &Network{
		rand: rand.New(rand.NewPCG(seed, 0x6e65740a)), hosts: map[string]*Host{}, lines: lines, bad: map[string]Line{},
		blocked: map[Direction]bool{}, ends: map[*pipe]int{},
	}
}

// Host is a machine on the network, with one process at a time.
type Host struct {
	net        *Network
	name, Site string
	up         atomic.Bool // it has power

	// Guarded by network.mu:
	listeners map[string]*listener
	ends      map[*conn]struct{}
	port      int
	process   *Process // nil: none
}

// Process is what owns ports and connections of a host; they end with it.
type Process struct {
	h    *Host
	dead atomic.Bool
	// stopped is closed when the process that is paused goes on; nil: it runs.
	stopped atomic.Pointer[chan struct{}]
}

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

// listener is a port that a process has taken.
type listener struct {
	p      *Process
	addr   string
	coming chan *conn
	closed chan struct{}
	once   sync.Once
}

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
		l.p.Runs()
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
	for { // whom nobody will accept any more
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

// Runs returns when the process is not paused.
func (p *Process) Runs() {
	for {
		stopped := p.stopped.Load()
		if stopped == nil {
			return
		}
		<-*stopped
	}
}

// Dial connects to an address, until ctx ends.
func (p *Process) Dial(ctx context.Context, addr string) (net.Conn, error) {
	n := p.h.net
	fail := func(err error) (net.Conn, error) { return nil, opError("dial", addr, err) }
	name, _, err := net.SplitHostPort(addr)
	if err != nil {
		return fail(err)
	}
	for wait := firstSYN; ; wait *= 2 {
		p.Runs()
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
			if err := Rest(ctx, there); err != nil {
				return fail(err)
			}
			c, err := p.connect(to, addr)
			if rerr := Rest(ctx, back); rerr != nil || err != nil {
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
		if err := Rest(ctx, wait); err != nil {
			return fail(err)
		}
	}
}

var errNoRoom = errors.New("the queue of new connections is full")

// connect makes a connection at the moment its request arrives.
func (p *Process) connect(to *Host, addr string) (*conn, error) {
	n := p.h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	l := to.listeners[addr]
	switch {
	case p.dead.Load():
		return nil, syscall.ENETDOWN
	case !to.up.Load():
		return nil, errNoRoom // nobody says a word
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
	ab.dialled = true
	n.applyFaults(ab)
	n.applyFaults(ba)
	return a, nil
}

// Rest waits, unless ctx ends.
func Rest(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// delay is how long bytes take from one host to another now. mu is held.
func (n *Network) delay(from, to *Host, bytes int) time.Duration {
	if from == to {
		return 0
	}
	l := n.lines(from, to)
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

// spoils draws whether bytes are changed on their way between two members, and which one. mu
// is held. Clients have a way of their own.
func (n *Network) spoils(from, to *Host, bytes int) (at int, yes bool) {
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

// Block replaces what is blocked: packets of each of these directions are lost.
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

// SetLine makes the line of a site so much worse; the zero line: not at all.
func (n *Network) SetLine(site string, l Line) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.bad[site] = l
}

// Kill ends the process of a host at once. The host's system lives on: it says to
// peers that their connections have ended.
func (h *Host) Kill() { h.end(false) }

// LosePower ends the whole host at once. Nobody is told.
func (h *Host) LosePower() { h.end(true) }

// Kill ends the process, as Host.Kill does.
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

// Boot gives a host power, if it has none: who still speaks on an old connection is told that
// there is none.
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

// Pause holds up all that a process sends and receives, and Resume lets it pass: so a paused
// process looks from outside, though its own timers run on.
func (p *Process) Pause() {
	stopped := make(chan struct{})
	p.stopped.CompareAndSwap(nil, &stopped)
}

// Paused reports whether it is.
func (p *Process) Paused() bool { return p.stopped.Load() != nil }

func (p *Process) Resume() {
	if stopped := p.stopped.Swap(nil); stopped != nil {
		close(*stopped)
	}
}

// String names the direction.
func (d Direction) String() string { return fmt.Sprintf("%s>%s", d.From, d.To) }

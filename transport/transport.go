package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/time/rate"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/tcpopt"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// Handler responds to requests from other nodes. Its methods are called concurrently, and must
// return promptly once their context is done. The context is canceled when the caller gives up, the
// connection breaks, or the transport is closed.
type Handler interface {
	// Call handles one request. from is the caller's identity at the time of the handshake, and its
	// ClusterID may be empty. The handler owns req and may retain it, but must not modify the
	// response after returning it.
	//
	// The caller receives an error with its error code. The exception is ctx.Err() after ctx is
	// done: it is not sent, and a caller that is still waiting sees an unknown outcome instead.
	Call(ctx context.Context, from command.Hello, method uint8, req []byte) ([]byte, error)
	// ServeTransfer handles a state transfer by writing the stream to w, which is buffered. The receiver
	// sees a complete stream only if ServeTransfer returns nil. ServeTransfer may go without writing for up to 20
	// times Config.IdleTimeout. A write fails if the receiver stops reading for IdleTimeout.
	ServeTransfer(ctx context.Context, from command.Hello, req []byte, w io.Writer) error
}

// Transport carries all traffic between this node and other nodes over one port. It implements
// raft.Transport, using server IDs as server addresses.
type Transport struct {
	cfg           Config
	log           hclog.Logger
	self          string // Raft server id
	site          string
	advertise     string
	listener      net.Listener
	handler       Handler       // set by Serve before any connection is accepted
	transferLimit *rate.Limiter // enforces Config.CopyRate; nil if unlimited
	transfers     transferCounters

	logged    sync.Map // the conflicting forks and outdated members that are already logged
	searches  sync.Map // of *originalSearch, by ID and incarnation
	competing atomic.Pointer[competingHome]
	foreign   foreignNodes

	ctx   context.Context // canceled by Close
	stop  context.CancelFunc
	tasks sync.WaitGroup // the goroutines started by spawn

	mu      sync.Mutex // guards the fields below
	closed  bool
	serving bool
	conns   map[*conn]struct{}       // all open connections, even before the handshake
	peers   map[string]*peer         // by server id
	hints   map[string]string        // learned addresses, by server ID
	wan     map[string]*rate.Limiter // Config.WANRate limiters by site; nil values if unlimited

	callersMu sync.RWMutex
	callers   map[destination]*caller

	work    chan job     // passes calls to idle workers
	idle    atomic.Int32 // number of workers waiting on work
	waiters sync.Pool

	// State for Raft traffic; see the raft*.go files.
	consume      chan raft.RPC
	heartbeat    atomic.Pointer[func(raft.RPC)]
	untilDurable atomic.Pointer[func(index uint64, gone <-chan struct{}) bool]
	entries      atomic.Pointer[raft.LogStore] // see ReadEntriesFrom
	arriving     atomic.Pointer[arrival]       // the latest large request from another site, until it is complete
	injecting    atomic.Bool                   // a request from InjectHeartbeat is waiting for Raft
	committed    atomic.Pointer[logPosition]   // see AnnounceCommit
	commits      wake.Signal                   // notified when committed changes
	lead         leadership

	monitor monitor
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// Listen binds the port and returns a new Transport. Outgoing requests work immediately, but
// incoming connections wait until Serve is called. The caller must close the transport.
func Listen(cfg Config) (*Transport, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}

	l, err := cfg.Listener(cfg.Listen)
	if err != nil {
		if errors.Is(err, syscall.EADDRINUSE) {
			return nil, fmt.Errorf("peer port %s is in use: %w; stop the process that uses it, or choose another address", cfg.Listen, err)
		}
		return nil, fmt.Errorf("cannot listen on peer port %s: %w; choose an address of this host", cfg.Listen, err)
	}

	advertise := cfg.Advertise
	if advertise == "" {
		advertise = l.Addr().String()
	}
	if err := checkDialable(advertise); err != nil {
		l.Close()
		if cfg.Advertise == "" {
			err = fmt.Errorf("peer port %s: %w", cfg.Listen, err)
		}
		return nil, err
	}

	self := cfg.Node.Hello()
	t := &Transport{
		cfg:           cfg,
		log:           cfg.Log,
		self:          self.ID,
		site:          self.Site,
		advertise:     advertise,
		listener:      l,
		transferLimit: newLimiter(cfg.CopyRate),
		conns:         make(map[*conn]struct{}),
		peers:         make(map[string]*peer),
		hints:         make(map[string]string),
		wan:           make(map[string]*rate.Limiter),
		callers:       make(map[destination]*caller),
		work:          make(chan job),
		waiters:       sync.Pool{New: newWaiter},
		consume:       make(chan raft.RPC),
	}
	t.ctx, t.stop = context.WithCancel(context.Background())
	t.lead.init(t.ctx)
	t.monitor.links = make(map[string]*monitoredLink)
	return t, nil
}

// Serve starts accepting connections in the background. It panics if it is called twice.
func (t *Transport) Serve(h Handler) {
	t.mu.Lock()
	if t.serving {
		panic("transport: Serve called twice")
	}
	t.serving, t.handler = true, h
	t.mu.Unlock()
	t.spawn(t.accept)
}

// Addr returns the bound address as host:port.
func (t *Transport) Addr() string { return t.listener.Addr().String() }

// Close closes the listener and all connections, and fails all pending calls. It waits for all of
// the transport's goroutines to exit, so handlers must honor their contexts. It may be called more
// than once.
func (t *Transport) Close() error {
	t.mu.Lock()
	first := !t.closed
	t.closed = true
	conns := slices.Collect(maps.Keys(t.conns))
	t.mu.Unlock()
	var err error
	if first {
		t.stop()
		err = t.listener.Close()
		for _, c := range conns {
			c.Close()
		}
	}
	t.tasks.Wait()
	return err
}

// spawn runs f on a new goroutine that Close waits for. If the transport is closed, it returns
// false without running f.
func (t *Transport) spawn(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.tasks.Go(f)
	return true
}

// accept accepts connections until the transport is closed.
func (t *Transport) accept() {
	backoff := retry.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	for {
		nc, err := t.listener.Accept()
		if err != nil {
			if t.ctx.Err() != nil {
				return
			}
			// The error may be temporary, such as running out of file descriptors.
			t.log.Error("cannot accept a connection", "error", err)
			if !backoff.Wait(t.ctx) {
				return
			}
			continue
		}
		backoff.Reset()
		c, ok := t.track(nc)
		if !ok {
			return
		}
		if !t.spawn(func() { t.serve(c) }) {
			c.Close()
			return
		}
	}
}

// serve performs the handshake on an accepted connection and then handles its requests.
func (t *Transport) serve(c *conn) {
	defer c.Close()
	theirs, err := t.awaitGreeting(c)
	switch {
	case err != nil:
	case c.purpose == purposeEdge && t.cfg.Edges != nil:
		if err = t.serveEdge(c, theirs); err == nil {
			return
		}
	default:
		err = t.acceptHandshake(c, theirs)
	}
	if err != nil {
		t.log.Debug("rejected a connection", "from", c.RemoteAddr(), "peer", c.remote.Name, "error", err)
		if t.cfg.Rejected != nil && (errors.Is(err, command.ErrTLSRequired) || errors.Is(err, command.ErrWrongCertificate)) {
			t.cfg.Rejected(c.remote.Name, c.remote.Site, err)
		}
		return
	}
	switch c.purpose {
	case purposeRaft:
		err = t.serveRaft(c)
	case purposeCall:
		err = t.serveCalls(c)
	case purposeTransfer:
		err = t.serveTransfer(c)
	case purposeWatch:
		err = t.serveWatch(c)
	default:
		err = t.serveProbes(c)
	}
	if err != nil && t.ctx.Err() == nil {
		t.log.Debug("connection closed", "from", c.RemoteAddr(), "peer", c.remote.Name, "purpose", c.purpose, "error", err)
	}
}

// keepAlive enables TCP keep-alives, which detect a dead host on a connection that is idle in both
// directions.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 5 * time.Second, Count: 3}

// track wraps and registers a new connection, so that Close will close it. If the transport is
// already closed, track closes nc and returns false.
func (t *Transport) track(nc net.Conn) (*conn, bool) {
	if tc, ok := tcpopt.Unwrap[*net.TCPConn](nc); ok {
		// If these calls fail, the defaults are slower but still correct.
		_ = tc.SetNoDelay(true)
		_ = tc.SetKeepAliveConfig(keepAlive)
	}
	c := t.newConn(nc)
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		nc.Close()
		return nil, false
	}
	t.conns[c] = struct{}{}
	t.mu.Unlock()
	return c, true
}

// Endpoint describes the remote side of a connection.
type Endpoint struct {
	Address net.Addr
	// Encrypted is true if the remote side presented a certificate. MayOnlyLearn is true if that
	// certificate is a learner's.
	Encrypted, MayOnlyLearn bool
}

// Drop closes every open connection whose remote endpoint matches the given predicate. It does not
// affect future connections, which are checked when they are made.
func (t *Transport) Drop(unwelcome func(Endpoint) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.conns {
		cred := credentialOf(c.Conn)
		encrypted := cred != command.Credential{}
		if unwelcome(Endpoint{Address: c.RemoteAddr(), Encrypted: encrypted, MayOnlyLearn: encrypted && !cred.Votes}) {
			_ = c.Conn.Close() // the connection's reader notices and cleans up
		}
	}
}

// register attaches a connection to its peer after the handshake, and closes any connections to an
// earlier run of that peer.
func (t *Transport) register(c *conn, hello command.Hello) {
	for _, old := range t.attach(c, hello) {
		old.Close()
	}
}

func (t *Transport) attach(c *conn, hello command.Hello) (stale []*conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peerLocked(hello.ID)
	if hello.RaftAddr != "" {
		t.hints[hello.ID] = hello.RaftAddr
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if stale = p.staleConnsLocked(hello); len(stale) == len(p.conns) {
		// No data is in flight to the peer, and the route may have changed since the last
		// measurement.
		p.window.reset()
		p.minRTT.reset()
	}
	p.hello, p.remote = hello, c.RemoteAddr().String()
	p.otherSite.Store(hello.Site != t.site)
	p.contact.Store(time.Now().UnixNano())
	if _, open := t.conns[c]; open { // it may have been closed in the meantime
		p.conns[c] = struct{}{}
	}
	c.peer, c.shaper = p, t.shaperLocked(p, hello.Site)
	return stale
}

// forget removes a closed connection from the transport and from its peer.
func (t *Transport) forget(c *conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.conns, c)
	if p := c.peer; p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.conns, c)
	}
}

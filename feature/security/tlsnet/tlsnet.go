// Package tlsnet encrypts and authenticates the connections between nodes with mTLS. It wraps the
// listener and the dialer that a node uses.
//
// A cluster that was started without TLS can enable it one node at a time. Until all members have
// TLS, the package also accepts and dials unencrypted connections.
package tlsnet

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"maps"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Config configures a Network.
type Config struct {
	Keeper *pki.Keeper
	// Listener and Dialer provide the underlying network. If they are nil, TCP is used.
	Listener func(address string) (net.Listener, error)
	Dialer   func(ctx context.Context, address string) (net.Conn, error)
	// Plain reports whether connections to and from nodes without TLS are currently allowed.
	Plain func() bool
	// Admission decides which nodes may connect and obtain certificates.
	Admission pki.Admission
	Log       hclog.Logger
}

// Network dials and accepts TLS connections between nodes.
type Network struct {
	cfg  Config
	open sync.Map // the set of encrypted connections, as *Conn

	mu       sync.Mutex
	rejected map[string]time.Time // last rejection of a node without TLS, by host; guarded by mu
}

// New returns a Network.
func New(cfg Config) *Network {
	if cfg.Listener == nil {
		cfg.Listener = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	if cfg.Dialer == nil {
		cfg.Dialer = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	return &Network{cfg: cfg, rejected: map[string]time.Time{}}
}

const (
	// handshakeTimeout limits the time for an incoming connection to authenticate. A certificate
	// request takes up to two round trips.
	handshakeTimeout = 2*time.Second + 2*peerproto.MaxRoundTrip
	// maxHandshakes limits the number of concurrent incoming handshakes.
	maxHandshakes = 256
)

// stallCauses explains a handshake that has not finished in time. Its messages are the first large packets of a connection.
const stallCauses = "the link may drop large packets because of a wrong MTU, or that node may hang"

// Dial connects to the node port at address. If the peer does not use TLS and Config.Plain allows
// it, Dial returns an unencrypted connection.
func (n *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	if err := n.cfg.Keeper.Check(); err != nil && !n.cfg.Plain() {
		return nil, err // every peer would reject the node, so save the traffic
	}
	if n.cfg.Keeper.Current() == nil {
		return n.cfg.Dialer(ctx, address)
	}
	raw, err := n.cfg.Dialer(ctx, address)
	if err != nil {
		return nil, err
	}
	netdial.NoteAccepted(ctx)
	c := n.newConn(raw, tls.Client, n.cfg.Keeper.ForPeers())
	err = c.tls.HandshakeContext(ctx)
	if err == nil {
		return c, n.track(c)
	}
	_ = raw.Close()
	if header, ok := errors.AsType[tls.RecordHeaderError](err); ok && string(header.RecordHeader[:4]) == "HTTP" {
		return nil, fmt.Errorf("%s is a client port: use the node's peer port (--raft)", address)
	}
	peerGaveUp := hungUp(err) && !n.cfg.Plain() && time.Since(c.began) >= handshakeTimeout/2
	if errors.Is(ctx.Err(), context.DeadlineExceeded) || peerGaveUp {
		return nil, fmt.Errorf("the TLS handshake with %s has stalled although the port is open: %s (%w)", address, stallCauses, err)
	}
	if ctx.Err() != nil || !speaksNoTLS(err) {
		return nil, fmt.Errorf("TLS handshake with %s: %w", address, err)
	}
	if !n.cfg.Plain() {
		// A proxy whose backend is down closes the connection just as a node without TLS does.
		return nil, fmt.Errorf("%s did not respond to the TLS handshake: a proxy or firewall may have closed the connection; check the link and that node, and if it does not use TLS, start it with --tls",
			address)
	}
	return n.cfg.Dialer(ctx, address)
}

// speaksNoTLS reports whether a handshake error may come from a node without TLS, which closes the
// connection or responds with something other than TLS.
func speaksNoTLS(err error) bool {
	return errors.As(err, new(tls.RecordHeaderError)) ||
		(!errors.As(err, new(tls.AlertError)) && !errors.As(err, new(*tls.CertificateVerificationError)) && hungUp(err))
}

// Listen listens on address. The listener returns connections that have completed their handshake,
// and handles certificate requests itself.
func (n *Network) Listen(address string) (net.Listener, error) {
	l, err := n.cfg.Listener(address)
	if err != nil {
		return nil, err
	}
	g := &handshakeListener{Listener: l, n: n, conns: make(chan net.Conn), slots: make(chan struct{}, maxHandshakes)}
	g.ctx, g.stop = context.WithCancel(context.Background())
	g.running.Go(g.accept)
	return g, nil
}

// A handshakeListener authenticates incoming connections before Accept returns them. The handshakes
// run concurrently, so a slow peer does not block the others.
type handshakeListener struct {
	net.Listener
	n       *Network
	conns   chan net.Conn
	slots   chan struct{}
	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup
	failed  atomic.Pointer[error] // the error that stopped the accept loop, if any
}

// Accept implements net.Listener.
func (g *handshakeListener) Accept() (net.Conn, error) {
	select {
	case c := <-g.conns:
		return c, nil
	case <-g.ctx.Done():
		if err := g.failed.Load(); err != nil {
			return nil, *err
		}
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (g *handshakeListener) Close() error {
	err := g.Listener.Close()
	g.stop()
	g.running.Wait()
	return err
}

func (g *handshakeListener) accept() {
	backoff := retry.Backoff{Min: time.Millisecond, Max: time.Second}
	for {
		raw, err := g.Listener.Accept()
		if err != nil {
			if ne, ok := err.(interface{ Temporary() bool }); ok && ne.Temporary() && g.ctx.Err() == nil {
				backoff.Wait(g.ctx)
				continue
			}
			g.failed.Store(&err)
			g.stop()
			return
		}
		backoff.Reset()
		select {
		case g.slots <- struct{}{}:
		case <-g.ctx.Done():
			_ = raw.Close()
			return
		}
		g.running.Go(func() {
			defer func() { <-g.slots }()
			c, err := g.n.receive(g.ctx, raw)
			if err != nil && g.ctx.Err() == nil {
				g.n.cfg.Log.Warn("rejected a peer connection", "from", raw.RemoteAddr(), "error", err)
			}
			if c == nil {
				_ = raw.Close()
				return
			}
			select {
			case g.conns <- c:
			case <-g.ctx.Done():
				_ = c.Close()
			}
		})
	}
}

// receive detects whether an incoming connection uses TLS and, if so, performs the handshake. It
// returns a nil connection if there is nothing to pass to the node, such as after a certificate
// request.
func (n *Network) receive(ctx context.Context, raw net.Conn) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()

	var first [1]byte
	keepOpen := context.AfterFunc(ctx, func() { _ = raw.Close() })
	if _, err := raw.Read(first[:]); !keepOpen() || err != nil {
		return nil, nil // A connection that sends nothing is a port check.
	}
	begun := &peekedConn{Conn: raw, first: first[:]}

	// Without a certificate, behave like a node that does not support TLS.
	if n.cfg.Keeper.Current() == nil {
		if first[0] == handshakeRecord || !n.cfg.Plain() {
			return nil, nil
		}
		return begun, nil
	}

	if first[0] != handshakeRecord {
		c := &plainConn{Conn: begun}
		if !n.cfg.Plain() {
			n.recordRejection(raw.RemoteAddr())
			c.rejection = command.ErrTLSRequired.With("the connecting node does not use TLS, but this cluster requires it: start that node with --tls")
		}
		return c, nil
	}

	enrols := false
	conf := n.cfg.Keeper.ForPeers()
	conf.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if enrols = pki.IsEnrollment(hello); enrols {
			return n.cfg.Keeper.ForEnrollment(), nil
		}
		return nil, nil
	}
	c := n.newConn(begun, tls.Server, conf)
	if err := c.tls.HandshakeContext(ctx); err != nil {
		return nil, err
	}

	if enrols {
		err := n.cfg.Keeper.Enroll(ctx, c.tls, n.cfg.Admission)
		_ = c.tls.Close()
		return nil, err
	}
	return c, n.track(c)
}

// rejectionTTL is how long a host is remembered after its node was rejected for not using TLS.
const rejectionTTL = time.Minute

// recordRejection records that a node without TLS was rejected. It logs a warning unless the same
// host was rejected within rejectionTTL.
func (n *Network) recordRejection(from net.Addr) {
	host, _, err := net.SplitHostPort(from.String())
	if err != nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if time.Since(n.rejected[host]) > rejectionTTL {
		n.cfg.Log.Warn("rejected a node that does not use TLS, which this cluster requires", "address", host)
	}
	n.rejected[host] = time.Now()
	maps.DeleteFunc(n.rejected, func(_ string, at time.Time) bool { return time.Since(at) > rejectionTTL })
}

// Refused returns the sorted list of hosts whose nodes were recently rejected for not using TLS.
func (n *Network) Refused() (hosts []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for h, at := range n.rejected {
		if time.Since(at) <= rejectionTTL {
			hosts = append(hosts, h)
		}
	}
	slices.Sort(hosts)
	return hosts
}

// handshakeRecord is the first byte that a TLS client sends.
const handshakeRecord = 0x16

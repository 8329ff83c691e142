// Package cutnet simulates network partitions without root privileges. A cut is silent: no
// connection is reset, and traffic simply stops. The package wraps a node's listener and dialer, so
// the node is unaware of it. Only tests and development clusters use it.
package cutnet

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Config describes the node that a Switch belongs to.
type Config struct {
	// Name and Site identify the node.
	Name, Site string
	// Handshake parses the peer's identity from the first bytes that the peer sent. missing is
	// the number of further bytes needed. It is 0 once the peer is identified or can never be.
	Handshake func(b []byte) (peer command.Hello, missing int)
	// Timeout is how long a reader without a deadline waits before it times out on a connection
	// that was closed during a cut. Zero means DefaultTimeout.
	Timeout time.Duration
}

// DefaultTimeout matches the time that a node waits for a silent peer.
const DefaultTimeout = 3 * time.Second

// A Switch cuts a node off from others.
type Switch struct {
	cfg Config
	cut atomic.Pointer[cut] // nil while nothing is cut
	// peers maps the address of each peer seen so far to its *command.Hello.
	peers sync.Map
}

// New returns a Switch that cuts nothing.
func New(cfg Config) *Switch {
	cfg.Timeout = cmp.Or(cfg.Timeout, DefaultTimeout)
	return &Switch{cfg: cfg}
}

// cut is one setting of the switch. It is immutable.
type cut struct {
	sites, nodes []string
	from, to     []string      // the nodes of "from:" and "to:" tokens
	firewalled   []string      // the sites of "firewall:" tokens
	over         chan struct{} // closed when this setting is replaced
}

// Cut replaces the current cuts with those that the tokens describe. An empty list heals all cuts.
// A token has one of these forms:
//
//   - "SITE" cuts the site off from all other sites.
//   - "node:NAME" cuts the node off from all other nodes.
//   - "from:NAME" cuts the traffic from that node to this one.
//   - "to:NAME" cuts the traffic from this node to that one.
//   - "firewall:SITE" cuts the connections that a node of the site accepts from other sites. The
//     connections that it dials are not affected.
//
// During a one-way cut, existing connections still carry the other direction, but no new connection
// can be made.
//
// A cut is silent. Reads and writes stall, and incoming data is held back, until the cut is healed
// or their deadline passes. Dials hang until they time out, and nothing can be read from a new
// connection of a peer that is cut off. If the cut is healed in time, no byte is lost or reordered.
// Set the cut on both nodes, because one switch cannot hold back traffic that it never sees.
func (s *Switch) Cut(tokens []string) {
	var next *cut
	if len(tokens) > 0 {
		next = &cut{over: make(chan struct{})}
		for _, token := range tokens {
			switch kind, name, _ := strings.Cut(token, ":"); kind {
			case "node":
				next.nodes = append(next.nodes, name)
			case "from":
				next.from = append(next.from, name)
			case "to":
				next.to = append(next.to, name)
			case "firewall":
				next.firewalled = append(next.firewalled, name)
			default:
				next.sites = append(next.sites, token)
			}
		}
	}
	if old := s.cut.Swap(next); old != nil {
		close(old.over)
	}
}

// blocks reports whether traffic between two nodes is cut in both directions. That is the case if
// exactly one of them is in a cut site, or if either is a cut node. A node is never cut off from
// itself.
func (c *cut) blocks(a, b command.Hello) bool {
	if c == nil || a.Name == b.Name {
		return false
	}
	separates := func(site string) bool { return (a.Site == site) != (b.Site == site) }
	return slices.ContainsFunc(c.sites, separates) || among(c.nodes, a) || among(c.nodes, b)
}

func among(nodes []string, who command.Hello) bool {
	return slices.Contains(nodes, who.Name) || slices.Contains(nodes, who.ID)
}

// direction is a predicate that reports whether the cut c blocks traffic between this node and a
// peer. There is one for incoming traffic, one for outgoing traffic, and one for new connections.
type direction func(c *cut, self, peer command.Hello) bool

func inward(c *cut, self, peer command.Hello) bool {
	return c.blocks(self, peer) || (c != nil && self.Name != peer.Name && among(c.from, peer))
}

func outward(c *cut, self, peer command.Hello) bool {
	return c.blocks(self, peer) || (c != nil && self.Name != peer.Name && among(c.to, peer))
}

// either reports whether the cut c blocks incoming or outgoing traffic. It applies to new
// connections, which need traffic to flow both ways.
func either(c *cut, self, peer command.Hello) bool {
	return inward(c, self, peer) || outward(c, self, peer)
}

// accepted extends a direction by the firewall, which applies only to accepted connections.
func accepted(way direction) direction {
	return func(c *cut, self, peer command.Hello) bool {
		return way(c, self, peer) || (self.Site != peer.Site && slices.Contains(c.firewalled, self.Site))
	}
}

// severing returns the current cut if it blocks the given direction to the peer, and nil otherwise.
func (s *Switch) severing(way direction, peer *command.Hello) *cut {
	c := s.cut.Load()
	if c == nil || peer == nil || peer.Name == "" || !way(c, command.Hello{Name: s.cfg.Name, Site: s.cfg.Site}, *peer) {
		return nil
	}
	return c
}

// Over wraps a network's listen and dial functions so that the switch controls their connections. A
// dial hangs while the peer last seen at the address is cut off. A connection stalls while its peer
// is cut off.
func (s *Switch) Over(
	listen func(address string) (net.Listener, error),
	dial func(ctx context.Context, address string) (net.Conn, error),
) (
	func(address string) (net.Listener, error),
	func(ctx context.Context, address string) (net.Conn, error),
) {
	return func(address string) (net.Listener, error) {
			l, err := listen(address)
			if err != nil {
				return nil, err
			}
			return &listener{l, s}, nil
		}, func(ctx context.Context, address string) (net.Conn, error) {
			if err := s.awaitReachable(ctx, address); err != nil {
				return nil, err
			}
			nc, err := dial(ctx, address)
			if err != nil {
				return nil, err
			}
			return s.wrap(nc, address), nil
		}
}

// awaitReachable waits until the peer last seen at the address is no longer cut off.
func (s *Switch) awaitReachable(ctx context.Context, address string) error {
	peer, ok := s.peers.Load(address)
	if !ok {
		return nil
	}
	for c := s.severing(either, peer.(*command.Hello)); c != nil; c = s.severing(either, peer.(*command.Hello)) {
		select {
		case <-c.over:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

type listener struct {
	net.Listener
	s *Switch
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.s.wrap(nc, ""), nil
}

// Package cutnet severs a node from others without root and without their noticing: nothing is
// reset, everything just stops. It stands between the node and the network, so the node
// itself knows nothing of it. Tests and development clusters have one, real nodes have none.
package cutnet

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Config is what a Switch knows of the node that it cuts off.
type Config struct {
	// Name and Site are those of the node.
	Name, Site string
	// Introduction finds out who a peer is by the first bytes that came from it, and how many more it
	// needs to know; 0 when it knows, or never will.
	Introduction func(b []byte) (peer command.Hello, missing int)
	// Patience is how long the end of a connection stays hidden from a reader without a deadline;
	// 0 is DefaultPatience.
	Patience time.Duration
}

// DefaultPatience is how long a node waits for a peer that is silent.
const DefaultPatience = 3 * time.Second

// A Switch cuts a node off from others.
type Switch struct {
	cfg Config
	cut atomic.Pointer[cut] // nil: nothing is cut
	// peers are those seen so far, by the address at which they are reached.
	peers sync.Map
}

// New returns a Switch that cuts nothing.
func New(cfg Config) *Switch {
	if cfg.Patience == 0 {
		cfg.Patience = DefaultPatience
	}
	return &Switch{cfg: cfg}
}

// cut is one setting of the switch; immutable.
type cut struct {
	sites, nodes []string
	from, to     []string      // nodes cut off in one direction, as seen from here
	over         chan struct{} // closed when another setting takes its place
}

// Cut sets the switch: from now on the node and the peers that the tokens sever it from exchange
// nothing. A token is the name of a site, which is cut off from all other sites, or "node:" and the
// name of a node, which is cut off from all others. "from:" and a name cut off what comes from that
// node to this one, "to:" what goes from this one to it; what travels the other way arrives on
// connections that exist, and new ones cannot be made. No tokens heal everything.
//
// A cut is silent. Reads and writes stall, and what arrives is held back, until the cut is healed or
// their deadline passes; dials hang until their timeout; of a new connection from a cut peer nothing
// is read. If healed in time, no byte is lost or out of order. Set it on both sides: a single side
// cannot hold back what it never sees.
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
			default:
				next.sites = append(next.sites, token)
			}
		}
	}
	if old := s.cut.Swap(next); old != nil {
		close(old.over)
	}
}

// blocks says whether traffic between two nodes is severed: when exactly one of them is inside a
// cut site, or either is a cut node. A node is never severed from itself.
func (c *cut) blocks(a, b command.Hello) bool {
	if c == nil || a.Name == b.Name {
		return false
	}
	for _, s := range c.sites {
		if (a.Site == s) != (b.Site == s) {
			return true
		}
	}
	return among(c.nodes, a) || among(c.nodes, b)
}

func among(nodes []string, who command.Hello) bool {
	return slices.Contains(nodes, who.Name) || slices.Contains(nodes, who.ID)
}

// direction is a way between this node and a peer that a cut may sever.
type direction func(c *cut, self, peer command.Hello) bool

func inward(c *cut, self, peer command.Hello) bool {
	return c.blocks(self, peer) || c != nil && self.Name != peer.Name && among(c.from, peer)
}

func outward(c *cut, self, peer command.Hello) bool {
	return c.blocks(self, peer) || c != nil && self.Name != peer.Name && among(c.to, peer)
}

// either is for connections yet to be made, which need both.
func either(c *cut, self, peer command.Hello) bool {
	return inward(c, self, peer) || outward(c, self, peer)
}

// severing is the cut that severs the node from a peer now, nil while none does.
func (s *Switch) severing(way direction, peer *command.Hello) *cut {
	c := s.cut.Load()
	if c == nil || peer == nil || peer.Name == "" || !way(c, command.Hello{Name: s.cfg.Name, Site: s.cfg.Site}, *peer) {
		return nil
	}
	return c
}

// Over puts the switch over a network: the node listens and dials through what comes back. To dial hangs while
// a peer that was seen at the address is cut off, and connections stall while whoever made them is.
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
			if err := s.healed(ctx, address); err != nil {
				return nil, err
			}
			nc, err := dial(ctx, address)
			if err != nil {
				return nil, err
			}
			return s.wrap(nc, address), nil
		}
}

// healed waits until whoever was seen at an address is not cut off.
func (s *Switch) healed(ctx context.Context, address string) error {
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

package cliutil

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http/httptrace"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// The thief of a remote node gets the tokens that clients send to it. The CLI therefore sends a management token
// to the first address that responds, and otherwise keeps it at the home site while a voter responds.

// Home is the first node that has responded, if it has confirmed a management token, and is at the home site or
// hears from a leader. Without such a node, a Home is nil and withholds nothing.
type Home struct {
	client.Meta
	sites []command.Site
	cfg   client.Config
}

// Remote describes a node from which the token is withheld.
type Remote struct {
	// Server is the node's entry in the list of members, if it has one.
	command.Server
	// Follows is the peer address of the node's leader, or "".
	Follows string
	// Promoted is set if that is not one of the voters, and the node does not have a learner's certificate.
	Promoted bool
	// Err is set if the node has not responded.
	Err error
}

// FindHome returns the Home among the configured addresses, or nil. timeout is as for client.Config.DialTimeout.
func (f *Conn) FindHome(ctx context.Context, timeout time.Duration) *Home {
	conf, addresses, _ := f.Secure() // Open reports the errors
	token, _ := f.Secret()
	return findHome(ctx, client.Config{Addresses: addresses, Token: token, TLS: conf, DialTimeout: timeout}, netdial.Preference)
}

// inOrder is a preference with which no address gives way to a later one.
const inOrder = time.Hour

func findHome(ctx context.Context, cfg client.Config, preference time.Duration) *Home {
	if cfg.Token == "" {
		return nil
	}
	h := &Home{cfg: cfg}
	// connect returns as soon as the host has accepted a connection, so that a busy node keeps its place in the order.
	connect := func(ctx context.Context, address string) (chan Remote, error) {
		responds := make(chan Remote, 1)
		dialing, end := context.WithCancel(ctx)
		trace := &httptrace.ClientTrace{TLSHandshakeStart: end, GotConn: func(httptrace.GotConnInfo) { end() }}
		go func() {
			defer end()
			responds <- h.glance(httptrace.WithClientTrace(ctx, trace), address)
		}()
		<-dialing.Done()
		return responds, nil
	}
	for a := range netdial.InTurn(ctx, cfg.Addresses, preference, connect, nil) {
		if r := <-a.Result; r.Err != nil {
			continue
		} else if r.ID != "" && r.Follows != "" && preference != inOrder {
			return findHome(ctx, cfg, inOrder) // the voters are alive, so an earlier address may only be slow
		}
		one := cfg
		one.Addresses = []string{a.Address}
		c, _ := client.New(one) // a node has responded only at a valid address
		defer c.Close()
		token, _, err := c.Token(ctx, "self", client.Stale())
		if err != nil {
			continue
		}
		if !slices.ContainsFunc(token.Policies, func(p client.Link) bool { return p.ID == acl.ManagementPolicy }) {
			return nil
		}
		h.sites, h.Meta, _ = c.Sites(ctx)
		if h.KnownLeader || slices.ContainsFunc(h.sites, func(s command.Site) bool { return s.Home && s.Name == h.Site }) {
			return h
		}
		return nil
	}
	return nil
}

// glance asks a node for its leader, without the token. It sets ID only if the node has a learner's or an edge's certificate.
func (h *Home) glance(ctx context.Context, address string) (r Remote) {
	var id atomic.Value
	cfg := h.cfg
	cfg.Addresses, cfg.Token = []string{address}, ""
	cfg.TLS = onHandshake(cfg.TLS, func(name pki.Name, remote bool) error {
		if remote {
			id.Store(name.Node)
		}
		return nil
	})
	c, err := client.New(cfg)
	if err == nil {
		defer c.Close()
		r.Follows, _, err = c.Leader(ctx)
	}
	if _, responded := errors.AsType[*client.Error](err); !responded {
		r.Err = err
	}
	r.ID, _ = id.Load().(string)
	return r
}

// Withholds returns nil if the node at address may get the token. The list of members and the
// node's certificate decide that. A promoted learner gets it only if the old home site has no leader.
func (h *Home) Withholds(ctx context.Context, address string) *Remote {
	complete := route.Given{}.Complete // addresses with TLS already have their scheme
	if h == nil || complete(address) == complete(h.Address) {
		return nil
	}
	r := h.glance(ctx, address)
	r.Promoted = r.ID == "" && r.Follows != ""
	for _, site := range h.sites {
		for _, s := range site.Servers {
			r.Promoted = r.Promoted && !(s.Voter && s.Address == r.Follows)
			if s.ID == r.ID || s.Name == r.ID || r.ID == "" && !site.Home && complete(s.HTTP) == complete(address) {
				r.Server = s
			}
		}
	}
	if r.ID == "" && r.Err == nil || r.Promoted && !h.KnownLeader {
		return nil
	}
	return &r
}

// onHandshake returns a copy of conf that calls check before it sends a request to a node. remote is set if the
// node has a learner's or an edge's certificate.
func onHandshake(conf *tls.Config, check func(name pki.Name, remote bool) error) *tls.Config {
	if conf = conf.Clone(); conf != nil {
		conf.VerifyConnection = func(cs tls.ConnectionState) error {
			name, err := pki.NameOf(cs.PeerCertificates[0])
			return check(name, err == nil && !name.Role.MayVote())
		}
	}
	return conf
}

var errWithheld = errors.New("the management token is not sent to a remote site while a voter responds")

// keepTokenHome returns a TLS configuration for cfg with which neither a failover nor a watch's check of the other
// addresses takes a management token to a remote site. It costs nothing until the client goes from a voter to such a site.
func keepTokenHome(cfg client.Config) *tls.Config {
	if len(cfg.Addresses) == 1 {
		return cfg.TLS
	}
	cfg.DialTimeout = AdviceTimeout // the handshake is waiting
	var metAny, metVoter, lifted atomic.Bool
	created := time.Now()
	return onHandshake(cfg.TLS, func(name pki.Name, remote bool) error {
		// A late first handshake may be with a node that has only been quicker than the voters.
		if late := !metAny.Swap(true) && time.Since(created) > netdial.Preference; !remote || late && cfg.Token != "" && hasLeader(cfg) {
			metVoter.Store(true)
		}
		if remote && metVoter.Load() && !lifted.Load() {
			h := findHome(context.Background(), cfg, netdial.Preference)
			if lifted.Store(h == nil); h != nil && h.Site != name.Site {
				return errWithheld
			}
		}
		return nil
	})
}

// hasLeader reports whether the last address that responds knows of a leader.
func hasLeader(cfg client.Config) bool {
	glance := func(ctx context.Context, address string) (Remote, error) {
		r := (&Home{cfg: cfg}).glance(ctx, address)
		return r, r.Err
	}
	addresses := slices.Clone(cfg.Addresses)
	slices.Reverse(addresses)
	for a := range netdial.InTurn(context.Background(), addresses, 0, glance, nil) {
		if a.Err == nil {
			return a.Result.Follows != ""
		}
	}
	return false
}

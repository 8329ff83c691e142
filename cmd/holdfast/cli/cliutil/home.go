package cliutil

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/tlsfiles"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// The thief of a remote node gets the tokens that clients send to it. The CLI therefore sends a management token to
// a remote site only if that is its first address, or if no voter responds.

// homeTimeout is how long a voter may take to accept a connection. It allows for one lost packet on a slow link.
const homeTimeout = 2 * time.Second

// Home is a node that has confirmed that the token is a management token. It is a node of the home site, or else the node
// at the first address, if that has a leader. Without such a node, a Home is nil and withholds nothing.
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
	// Via is the address of the Home, which can ask a member for its reports.
	Via string
	// CutOff is set if the Home has a leader, and the node has none.
	CutOff bool
	// Err is set if the node has not responded.
	Err error
}

// FindHome returns the Home among the configured addresses, or nil. timeout is as for client.Config.DialTimeout, and may be zero.
func (f *Conn) FindHome(ctx context.Context, timeout time.Duration) *Home {
	conf, addresses, _ := f.Secure() // Open reports the errors
	token, _ := f.Secret()
	return findHome(ctx, client.Config{Addresses: addresses, Token: token, TLS: conf, DialTimeout: timeout})
}

func findHome(ctx context.Context, cfg client.Config) *Home {
	if cfg.Token == "" {
		return nil
	}
	cfg.DialTimeout = cmp.Or(cfg.DialTimeout, homeTimeout)
	cfg.Timeout = 3 * cfg.DialTimeout // for the connection, the handshake and the request
	if cfg.TLS == nil {
		h, _ := askForHome(ctx, cfg, cfg) // without certificates, only the order tells which nodes are voters
		return h
	}
	ask := func(ctx context.Context, address string) (*Home, error) {
		one := cfg
		one.Addresses = []string{address}
		if address != cfg.Addresses[0] {
			one.TLS = rejectRemote(cfg.TLS, "")
		}
		return askForHome(ctx, one, cfg)
	}
	var remote *Home // the first address, in case no voter responds
	for a := range netdial.InTurn(ctx, cfg.Addresses, netdial.Preference, ask, nil) {
		if a.Err != nil {
			continue
		}
		if a.Result == nil || a.Result.IsHomeSite() {
			return a.Result
		}
		remote = a.Result
	}
	return remote
}

// askForHome asks one node about the token. It returns nil for an ordinary token, and an error if the node cannot be the
// Home. asked has that node's address, and all has every address, for the Home's later requests.
func askForHome(ctx context.Context, asked, all client.Config) (*Home, error) {
	c, err := client.New(asked)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	token, _, err := c.Token(ctx, "self", client.Stale())
	if err != nil || !slices.ContainsFunc(token.Policies, func(p client.Link) bool { return p.ID == acl.ManagementPolicy }) {
		return nil, err
	}
	h := &Home{cfg: all}
	h.sites, h.Meta, err = c.Sites(ctx)
	if !h.KnownLeader && !h.IsHomeSite() {
		return nil, cmp.Or(err, error(command.ErrNoLeader))
	}
	return h, nil
}

// IsHomeSite reports whether the node is at the home site. h may be nil.
func (h *Home) IsHomeSite() bool {
	return h != nil && slices.ContainsFunc(h.sites, func(s command.Site) bool { return s.Home && s.Name == h.Site })
}

// glance asks a node for its leader, without the token. It sets ID only if the node has a learner's or an edge's certificate.
func (h *Home) glance(ctx context.Context, address string) (r Remote) {
	var id atomic.Value
	cfg := h.cfg
	cfg.Addresses, cfg.Token = []string{address}, ""
	cfg.TLS = onHandshake(cfg.TLS, func(cert *x509.Certificate) error {
		if name, remote := remoteName(cert); remote {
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
	if h == nil || complete(address) == complete(h.Address) || complete(address) == complete(h.cfg.Addresses[0]) {
		return nil
	}
	r := h.glance(ctx, address)
	r.Via = h.Address
	r.CutOff = h.KnownLeader && r.Follows == ""
	r.Promoted = r.ID == "" && r.Follows != ""
	for _, site := range h.sites {
		for _, s := range site.Servers {
			r.Promoted = r.Promoted && !(s.Voter && s.Address == r.Follows)
			matchesID := s.ID == r.ID || s.Name == r.ID
			if matchesID || (r.ID == "" && !site.Home && complete(s.HTTP) == complete(address)) {
				r.Server = s
			}
		}
	}
	if (r.ID == "" && r.Err == nil) || (r.Promoted && !h.KnownLeader) {
		return nil
	}
	return &r
}

// remoteName returns the name in a learner's or an edge's certificate, and false for any other certificate.
func remoteName(cert *x509.Certificate) (pki.Name, bool) {
	name, err := pki.NameOf(cert)
	return name, err == nil && !name.Role.MayVote()
}

// onHandshake returns a copy of conf that calls check with the certificate of each server.
func onHandshake(conf *tls.Config, check func(*x509.Certificate) error) *tls.Config {
	conf = conf.Clone()
	if conf != nil {
		conf.VerifyConnection = func(cs tls.ConnectionState) error { return check(cs.PeerCertificates[0]) }
	}
	return conf
}

var errWithheld = errors.New("the management token is not sent to a remote site while a voter responds")

// rejectRemote returns a copy of conf that connects to no learner or edge outside the given site.
func rejectRemote(conf *tls.Config, site string) *tls.Config {
	return onHandshake(conf, func(cert *x509.Certificate) error {
		if name, remote := remoteName(cert); remote && name.Site != site {
			return errWithheld
		}
		return nil
	})
}

// tokenKeeper decides for one client whether its token may go to a server.
type tokenKeeper struct {
	cfg       client.Config
	c         *client.Client
	tokenFile string // the file that c follows, or ""
	searches  singleflight.Group
	home      *Home     // the result of the last search; used only inside searches
	searched  time.Time // when that ended; likewise
	allowed   sync.Map  // the names of the remote nodes that have the token already
}

// allow implements client.Config.AllowServer. It looks for a voter only when a request is about to go to a learner or an edge.
func (k *tokenKeeper) allow(ctx context.Context, cert *x509.Certificate) error {
	name, remote := remoteName(cert)
	if _, allowed := k.allowed.Load(name.Node); !remote || allowed {
		return nil
	}
	select {
	case found := <-k.searches.DoChan("", k.search):
		if h := found.Val.(*Home); h.IsHomeSite() && h.Site != name.Site {
			return errWithheld
		}
		k.allowed.Store(name.Node, true)
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// search looks for a voter that responds. A success is reused for homeTimeout, so that a request that skips several
// remote sites needs only one search.
func (k *tokenKeeper) search() (any, error) {
	if !k.home.IsHomeSite() || time.Since(k.searched) > homeTimeout {
		k.home = k.findHome(context.Background()) // a request with a short deadline must not end it
		k.searched = time.Now()
	}
	return k.home, nil
}

// findHome returns the Home of the client's current token, or else of the one that the client is about to take from its file.
func (k *tokenKeeper) findHome(ctx context.Context) *Home {
	cfg := k.cfg
	if k.tokenFile == "" {
		return findHome(ctx, cfg)
	}
	cfg.Token, _ = k.c.Secret(ctx) // only a login can fail
	h := findHome(ctx, cfg)
	if next := tlsfiles.RereadToken(k.tokenFile); h == nil && next != cfg.Token {
		cfg.Token = next
		return findHome(ctx, cfg)
	}
	return h
}

// tokenTLS returns the TLS configuration for a job that sends the token without Open's client. It chooses once: if
// a voter responds now, no connection takes a management token to a remote site.
func tokenTLS(ctx context.Context, cfg client.Config) *tls.Config {
	if len(cfg.Addresses) > 1 && cfg.TLS != nil {
		if h := findHome(ctx, cfg); h.IsHomeSite() {
			return rejectRemote(cfg.TLS, h.Site)
		}
	}
	return cfg.TLS
}

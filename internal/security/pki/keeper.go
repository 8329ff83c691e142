package pki

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Config says who a node is and where its credentials come from: the cluster's secret, files, or another
// node.
type Config struct {
	// ID, Name, Site and Role are the node's; Hosts are the names and addresses that clients know it by.
	ID, Name, Site string
	Role           command.Role
	Hosts          []string
	// ServesHTTPS says that clients verify the certificate too.
	ServesHTTPS bool

	// Secret, or SecretFile, has the cluster's secrets, one a line: the first signs, all are trusted.
	Secret, SecretFile string
	// CertFile, KeyFile and CAFile are kept by others.
	CertFile, KeyFile, CAFile string
	// With none of these a node that has the secret makes the certificate, for Token the first time. KeptFile is
	// where it lies. Members are the addresses to ask, and Dial reaches them.
	Token    string
	KeptFile string
	Members  func() []string
	// Last, if set, has the last one over several starts of the node: its files may be lost or unusable by then.
	Last *atomic.Pointer[Credentials]
	Dial func(ctx context.Context, address string) (net.Conn, error)

	// Cluster, if set, lists the members. This node makes no certificate with the name of one at another site.
	Cluster func() []command.Member

	// Changed, if set, is called when there are new credentials.
	Changed func()

	Log hclog.Logger
}

// role is what the node's certificate is to say.
func (c *Config) role() command.Role {
	if c.Role.MayVote() {
		return command.RoleVoter
	}
	return command.RoleLearner
}

const (
	// filePeriod is how often files are looked at, and lookPeriod all else.
	filePeriod    = time.Second
	refreshPeriod = time.Minute
	// While no node renews a certificate, they are asked again in pauses between these: longer than
	// lookPeriod only after a refusal.
	shortestPause, longestPause = 5 * time.Second, time.Hour
	// warnBefore is from when on a certificate that nobody renews is warned of.
	warnBefore = 7 * 24 * time.Hour
)

// A Keeper has a node's credentials, and has them renewed in time.
type Keeper struct {
	cfg     Config
	source  source
	current atomic.Pointer[Credentials]
	stale   chan struct{} // holds one word when a peer has other authorities than this node
	// reserved holds a reservation for each host name in the certificates of voters that this node has seen.
	reserved sync.Map

	mu      sync.Mutex
	problem string // guarded by mu: why there are no newer ones; empty: there need not be
}

// New returns a Keeper that has nothing yet.
func New(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, stale: make(chan struct{}, 1)}
	if cfg.Last == nil {
		k.cfg.Last = new(atomic.Pointer[Credentials])
	}
	switch {
	case cfg.CertFile != "":
		k.source = &fileSource{cfg: &k.cfg}
	case cfg.Secret != "" || cfg.SecretFile != "":
		k.source = &secretSource{cfg: &k.cfg}
	default:
		k.source = &enrolledSource{cfg: &k.cfg}
	}
	return k
}

// Begin gets the first credentials. Errors: those of the files, or that no node gives any.
func (k *Keeper) Begin(ctx context.Context) error {
	if err := k.refresh(ctx, false); k.current.Load() == nil {
		return err
	}
	return nil
}

// Refused reports whether an error of Begin is the cluster's answer, which will not change.
func Refused(err error) bool { return errors.Is(err, errRejected) || errors.Is(err, errToken) }

// Run keeps them up to date until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	period, minPause := refreshPeriod, shortestPause
	if k.cfg.CertFile != "" || k.cfg.SecretFile != "" {
		period, minPause = filePeriod, filePeriod
	}
	pause, backoff, stale := time.Duration(0), minPause, false // at once: Begin leaves what can wait
	var asked time.Time                                        // last, because of such a word
	if k.Current() == nil {
		pause = minPause
	}
	for {
		select {
		case <-time.After(pause):
		case <-k.stale:
			stale = true
			// others may bring the word as often as they like
			if !retry.Sleep(ctx, minPause-time.Since(asked)) {
				return
			}
			asked = time.Now()
		case <-ctx.Done():
			return
		}
		old := k.Current()
		err := k.refresh(ctx, stale)
		stale = stale && err != nil && k.Current() == old
		switch {
		case err == nil:
			pause, backoff = period, minPause
		case Refused(err):
			pause, backoff = backoff, min(2*backoff, longestPause)
		default:
			pause, backoff = min(backoff, period), min(2*backoff, period)
		}
	}
}

// refresh takes what is new. stale says that there may be new authorities.
func (k *Keeper) refresh(ctx context.Context, stale bool) error {
	old := k.current.Load()
	next, err := k.source.load(ctx, time.Now(), stale)
	if next != nil && next != old {
		k.reserveHosts(next.Name, next.Certificate.Leaf)
		k.current.Store(next)
		k.cfg.Last.Store(next)
		k.cfg.Log.Info("certificate in force", "name", next.Name, "until", next.Expires().UTC().Format(time.RFC3339), "authority", Fingerprint(next.Authorities[0]))
		if k.cfg.Changed != nil {
			k.cfg.Changed()
		}
	}
	problem := ""
	if err != nil {
		problem = err.Error()
	} else if c := k.Current(); c != nil && time.Until(c.Expires()) < warnBefore && time.Now().After(c.renewAt()) {
		problem = "it ends soon, and no newer one is there"
	}
	warning := "the certificate is not renewed, the one before stays in force"
	if c := k.Current(); problem == "" && c != nil && k.cfg.ServesHTTPS {
		if err := checkServesHTTPS(c); err != nil {
			warning, problem = "the certificate is not usable for --https", err.Error()
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if problem != k.problem && problem != "" && k.Current() != nil {
		k.cfg.Log.Warn(warning, "until", k.Current().Expires().UTC().Format(time.RFC3339), "error", problem)
	}
	k.problem = problem
	return err
}

// Current are the credentials in force.
func (k *Keeper) Current() *Credentials { return k.current.Load() }

// State is how a node's certificate does.
func (k *Keeper) State() command.TLSState {
	c := k.Current()
	k.mu.Lock()
	defer k.mu.Unlock()
	if c == nil {
		return command.TLSState{Problem: k.problem}
	}
	s := command.TLSState{Name: c.Name.String(), Expires: c.Expires(), Problem: k.problem}
	for _, a := range c.Authorities {
		s.Authorities = append(s.Authorities, Fingerprint(a))
	}
	return s
}

// verify checks the other side of a connection, and notes when its authorities may be newer.
func (k *Keeper) verify(cs tls.ConnectionState) error {
	c := k.Current()
	if len(cs.PeerCertificates) == 0 {
		return errors.New("the other side shows no certificate")
	}
	leaf := cs.PeerCertificates[0]
	err := c.verify(cs.PeerCertificates, time.Now())
	var name Name
	if err == nil {
		name, err = NameOf(leaf)
		k.reserveHosts(name, leaf)
	}
	differs := name.Role == command.RoleVoter && !slices.Equal(caOrderOf(cs.PeerCertificates), c.caOrder())
	last := cs.PeerCertificates[len(cs.PeerCertificates)-1]
	if differs || last.IsCA && !slices.ContainsFunc(c.Authorities, last.Equal) {
		select {
		case k.stale <- struct{}{}:
		default:
		}
	}
	return err
}

// nodeProtocol is what connections between nodes speak.
const nodeProtocol = "holdfast-node"

// ForPeers is the configuration of connections from and to other nodes.
func (k *Keeper) ForPeers() *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{nodeProtocol},
		ClientAuth:             tls.RequireAnyClientCert,
		InsecureSkipVerify:     true, // verify does it: a node is known by its name, not by that of its host
		VerifyConnection:       k.verify,
		SessionTicketsDisabled: true, // a certificate is looked at with each connection
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &k.Current().Certificate, nil },
		GetClientCertificate:   func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &k.Current().Certificate, nil },
	}
}

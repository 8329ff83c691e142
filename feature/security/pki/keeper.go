package pki

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/homeclock"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// Config holds a node's identity and selects the source of its credentials: the cluster secret,
// certificate files, or enrollment with another node.
type Config struct {
	// ID, Name, Site and Role identify the node. Hosts lists the DNS names and IP addresses under
	// which clients reach it.
	ID, Name, Site string
	Role           command.Role
	Hosts          []string
	// ServesHTTPS is set if the node also presents the certificate to HTTPS clients.
	ServesHTTPS bool
	// HasData is set for a learner or an edge that has run before. It starts even if its certificate
	// has expired or is not yet valid, so that it can serve its site.
	HasData bool
	// Clock, if set, gives the time by which certificates are verified. The Keeper corrects it if it is
	// too wrong for the node to connect. Otherwise the host's clock is used.
	Clock *homeclock.Clock

	// Secret, or the file SecretFile, holds the cluster secrets, one per line. The CAs of all
	// secrets are trusted, and the first one signs.
	Secret, SecretFile string
	// NextSecretFile, if set, returns the file that has replaced SecretFile, or "" if none has.
	NextSecretFile func() string
	// Lifetime is the validity period of the certificates that this node issues. If it is 0, the
	// constant Lifetime applies.
	Lifetime time.Duration
	// CertFile, KeyFile and CAFile are the paths of externally managed PEM files.
	CertFile, KeyFile, CAFile string
	// If there are neither secrets nor files, the node enrolls with a node that has the secret.
	// Token is the join token for the first enrollment, and KeptFile is the file that stores the
	// credentials. Members returns the addresses to try, and Dial connects to them.
	Token    string
	KeptFile string
	Members  func() []string
	// Last, if set, preserves the latest credentials across restarts of the node within one
	// process. The files may be missing or unusable at a restart.
	Last *atomic.Pointer[Credentials]
	Dial func(ctx context.Context, address string) (net.Conn, error)

	// Cluster, if set, returns the cluster's members. This node uses them to reject a request for a
	// certificate that has the name of a member at another site.
	Cluster func() []command.Member
	// IsEdge, if set, reports whether an edge with the given ID is registered. Renewals treat such an
	// edge like a member.
	IsEdge func(id string) bool
	// OwnCluster, if set, describes this node's cluster. It returns the zero value if that is unknown.
	OwnCluster func() command.Cluster
	// HasRemoved, if set, reports whether a removal or a lockout names the holder of a certificate or its site.
	HasRemoved func(command.Credential, command.Enrollment) bool
	// CheckNode, if set, is Admission.CheckNode. The node takes no time from a voter that it rejects.
	CheckNode func(command.Credential, command.Enrollment) error
	// Readmissions, if set, decides whether this node renews a certificate that has expired, or trusts a
	// replaced CA again. The CAs that it must not trust are listed beside KeptFile.
	Readmissions Readmissions

	// Changed, if set, is called after the credentials have changed.
	Changed func()
	// Rejected, if set, is called when a node with a join token is denied a certificate.
	Rejected func(name, site string, err error)

	Log hclog.Logger
}

// secretFile returns the file that now holds the cluster secrets, or "" if they come from elsewhere.
func (c *Config) secretFile() string {
	if c.NextSecretFile == nil {
		return c.SecretFile
	}
	return cmp.Or(c.NextSecretFile(), c.SecretFile)
}

// role returns the role to put in the node's certificate.
func (c *Config) role() command.Role {
	switch {
	case c.Role.MayVote():
		return command.RoleVoter
	case c.Role == command.RoleEdge:
		return command.RoleEdge
	}
	return command.RoleLearner
}

const (
	// filePeriod is the interval between checks of certificate and secret files. refreshPeriod is
	// the interval for other sources.
	filePeriod    = time.Second
	refreshPeriod = time.Minute
	// shortestPause and longestPause bound the backoff after a failed renewal. The delay exceeds
	// refreshPeriod only after a permanent rejection.
	shortestPause, longestPause = 5 * time.Second, time.Hour
	// warnBefore is how long before its expiry a certificate that was not renewed causes a warning.
	warnBefore = 7 * 24 * time.Hour
)

// A Keeper holds a node's credentials and renews them before they expire.
type Keeper struct {
	cfg     Config
	source  source
	current atomic.Pointer[Credentials]
	stale   chan struct{} // signaled when a peer may have newer CAs or a longer lifetime
	// misdated is signaled by SuspectClock, and corrected when the clock has been corrected.
	misdated, corrected chan struct{}
	removed             chan error // see Removed
	// reserved is a set of reservation values, one for each host name seen in a voter's
	// certificate. This node does not issue certificates for those names to other sites; see
	// checkReserved.
	reserved sync.Map
	// stranded maps the node in a certificate to a strandedNode.
	stranded sync.Map
	// issuedForHTTPS is when this node last issued a certificate to a learner or an edge that serves HTTPS.
	issuedForHTTPS atomic.Pointer[time.Time]

	mu      sync.Mutex
	problem string // why renewal is failing, or empty; guarded by mu
	unsaved bool   // see Unsaved; guarded by mu
}

// New returns a Keeper without credentials. Call Begin to obtain them.
func New(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, stale: make(chan struct{}, 1), misdated: make(chan struct{}, 1), corrected: make(chan struct{}, 1), removed: make(chan error, 1)}
	if cfg.Last == nil {
		k.cfg.Last = new(atomic.Pointer[Credentials])
	}
	switch {
	case cfg.CertFile != "":
		k.source = newFileSource(&k.cfg)
	case cfg.Secret != "" || cfg.SecretFile != "":
		k.source = &secretSource{cfg: &k.cfg}
	default:
		k.source = &enrolledSource{cfg: &k.cfg}
	}
	return k
}

// Begin obtains the first credentials. It returns an error only if there are none, because the
// files are unusable or no node has issued a certificate.
func (k *Keeper) Begin(ctx context.Context) error {
	err := k.refresh(ctx, false)
	if k.current.Load() == nil {
		return err
	}
	return nil
}

// IsRejected reports whether an error from Begin is a permanent rejection, which a retry cannot fix.
func IsRejected(err error) bool { return errors.Is(err, errRejected) || errors.Is(err, errToken) }

// Run keeps the credentials up to date until ctx is done.
func (k *Keeper) Run(ctx context.Context) {
	if k.cfg.Clock != nil {
		var watching sync.WaitGroup
		defer watching.Wait()
		watching.Go(func() { k.watchClock(ctx) })
	}

	period, minPause := refreshPeriod, shortestPause
	if k.cfg.CertFile != "" || k.cfg.SecretFile != "" {
		period, minPause = filePeriod, filePeriod
	}
	// The first refresh is immediate, because Begin skips renewals that are not urgent.
	pause, backoff, stale := time.Duration(0), minPause, false
	var asked time.Time // the last refresh that k.stale triggered
	if k.Current() == nil {
		pause = minPause
	}

	for {
		select {
		case <-time.After(pause):
		case <-k.corrected:
		case <-k.stale:
			stale = true
			// Peers can trigger this signal at any rate, so limit the refreshes that it causes.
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
		case IsRejected(err):
			pause, backoff = backoff, min(2*backoff, longestPause)
		default:
			pause, backoff = min(backoff, period), min(2*backoff, period)
		}
	}
}

// refresh loads credentials from the source, installs them if they are new, and records any
// problem. stale indicates that the cluster may have newer CAs.
func (k *Keeper) refresh(ctx context.Context, stale bool) error {
	old := k.current.Load()
	next, err := k.source.load(ctx, k.Now(), stale)
	if next != nil && next != old {
		if old != nil && k.Now().Before(old.valid.from) {
			k.cfg.Log.Warn("replacing a certificate that is not yet valid, probably because its issuer's clock was ahead",
				"valid-from", old.valid.from.UTC().Format(time.RFC3339))
		}
		k.reserveHosts(next.Name, next.Certificate.Leaf)
		k.current.Store(next)
		k.cfg.Last.Store(next)
		k.cfg.Log.Info("loaded the node certificate",
			"name", next.Name, "until", next.Expires().UTC().Format(time.RFC3339), "authority", Fingerprint(next.Authorities[0]))
		if k.cfg.Changed != nil {
			k.cfg.Changed()
		}
	}
	if errors.Is(err, command.ErrRemoved) && k.Check() != nil {
		wake.TrySend(k.removed, err)
	}
	warning, problem := k.diagnose(err)
	k.mu.Lock()
	defer k.mu.Unlock()
	if problem != k.problem && problem != "" && k.Current() != nil {
		k.cfg.Log.Warn(warning, "until", k.Current().Expires().UTC().Format(time.RFC3339), "error", problem)
	}
	k.problem, k.unsaved = problem, errors.Is(err, errNotSaved)
	return err
}

// diagnose returns what is wrong with the current credentials, and a heading for the log. renewal is
// the error of the last attempt to renew them. problem is empty if nothing is wrong.
func (k *Keeper) diagnose(renewal error) (warning, problem string) {
	const notRenewed, notForHTTPS = "cannot renew the node certificate; still using the previous one", "the certificate is not usable for --https"
	c, now := k.Current(), k.Now()
	switch {
	case c != nil && !c.valid.contains(now):
		problem = c.checkDates(now).Error()
		if renewal != nil {
			problem += "; " + renewal.Error()
		} else if k.cfg.CertFile != "" {
			problem += "; if the clock is right, replace the certificate files"
		}
		return "the node certificate is not valid, so other nodes and HTTPS clients reject it", problem
	case errors.Is(renewal, errNotSaved):
		return "the new node certificate is in use, but is not on the disk", renewal.Error()
	case errors.Is(renewal, errBannedSecret):
		return "refusing to trust a retired cluster secret", renewal.Error()
	case errors.Is(renewal, errUnconfirmedSecret):
		return "the cluster secret may be wrong", renewal.Error()
	case renewal != nil:
		return notRenewed, renewal.Error()
	case c.Expires().Sub(now) < warnBefore && now.After(c.renewAt()):
		return notRenewed, "the certificate expires soon, and no newer one is available"
	case !k.cfg.ServesHTTPS:
		return "", ""
	}
	if err := checkServesHTTPS(c); err != nil {
		return notForHTTPS, err.Error()
	}
	if s, ok := k.source.(*enrolledSource); ok && s.renewed {
		if missing := strings.Join(c.missingHosts(k.cfg.Hosts), ","); missing != "" {
			return notForHTTPS, fmt.Sprintf("the certificate omits %s, which another site uses: let HTTPS clients use a host name, "+
				"or %s", missing, allowHostAdvice(c.Name, missing))
		}
	}
	return "", ""
}

// Check returns an error if the node has no certificate, or if peers would reject it for its dates.
func (k *Keeper) Check() error {
	if c := k.Current(); c != nil {
		return c.checkDates(k.Now())
	}
	return errors.New("this node has no certificate")
}

// Now returns the time by which the node verifies certificates.
func (k *Keeper) Now() time.Time { return k.cfg.Clock.Now() }

// Current returns the current credentials, or nil if there are none yet.
func (k *Keeper) Current() *Credentials { return k.current.Load() }

// Unsaved reports whether the current credentials would be lost at a restart.
func (k *Keeper) Unsaved() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.unsaved
}

// State returns the status of the node's certificate.
func (k *Keeper) State() command.TLSState {
	c := k.Current()
	k.mu.Lock()
	defer k.mu.Unlock()
	if c == nil {
		return command.TLSState{Problem: k.problem}
	}
	s := command.TLSState{Name: c.Name.String(), Expires: c.Expires(), Problem: k.problem, WithRetiredCA: k.withRetiredCA()}
	if err := c.checkDates(k.Now()); err != nil {
		s.Invalid, s.Problem = true, cmp.Or(s.Problem, err.Error())
	}
	if _, issues := k.source.(*secretSource); issues {
		s.Lifetime = cmp.Or(k.cfg.Lifetime, Lifetime).String()
		s.DefaultLifetime, s.IssuesForHTTPS = k.cfg.Lifetime == 0, k.issuesForHTTPS()
	}
	for _, a := range c.Authorities {
		s.Authorities = append(s.Authorities, Fingerprint(a))
	}
	return s
}

// verify verifies the peer's certificate. It also triggers a refresh if the peer's CAs differ from
// this node's, or if the peer may issue certificates that last longer.
func (k *Keeper) verify(cs tls.ConnectionState) error {
	c := k.Current()
	if len(cs.PeerCertificates) == 0 {
		return errors.New("the peer presented no certificate")
	}
	leaf := cs.PeerCertificates[0]
	err := c.verify(cs.PeerCertificates, k.Now())
	if IsMisdated(err) || errors.Is(err, errUntrustedCA) { // the request for the time also reports a stranded node
		k.SuspectClock()
	}
	var name Name
	if err == nil {
		name, err = NameOf(leaf)
		k.reserveHosts(name, leaf)
		k.stranded.Delete(name.Node)
	}
	if s, ok := k.source.(*secretSource); ok && name.Role == command.RoleVoter {
		s.banned.noteVoter(caOrderOf(cs.PeerCertificates), c)
		if name.Site != k.cfg.Site { // the hosts of one site may all have got the same wrong file
			s.fallback.confirmed.Store(c)
		}
	}
	differs := err == nil && !slices.Equal(caOrderOf(cs.PeerCertificates), c.caOrder())
	if s, ok := k.source.(*enrolledSource); ok && name.Role == command.RoleVoter {
		s.metVoter.Store(true)
		differs = differs || lifetimeOf(leaf) > lifetimeOf(c.Certificate.Leaf)
	}
	last := cs.PeerCertificates[len(cs.PeerCertificates)-1]
	if differs || (last.IsCA && !c.hasCA(Fingerprint(last))) {
		wake.TrySend(k.stale, struct{}{})
	}
	return err
}

// nodeProtocol is the ALPN protocol of connections between nodes.
const nodeProtocol = "holdfast-node"

// ForPeers returns the mTLS configuration for incoming and outgoing connections between nodes.
func (k *Keeper) ForPeers() *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{nodeProtocol},
		ClientAuth:             tls.RequireAnyClientCert,
		InsecureSkipVerify:     true, // k.verify checks the node name instead of the host name
		VerifyConnection:       k.verify,
		SessionTicketsDisabled: true, // every connection must present a certificate
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &k.Current().Certificate, nil },
		GetClientCertificate:   func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &k.Current().Certificate, nil },
	}
}

package agent

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/pki"
	"github.com/holdfast-db/holdfast/internal/security/tlsnet"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/transport"
)

// TLSMode says where a node's certificates come from.
type TLSMode string

// The modes.
const (
	TLSOff   TLSMode = "off"
	TLSAuto  TLSMode = "auto"
	TLSFiles TLSMode = "files"
)

// TLS says how the connections of a node are encrypted.
type TLS struct {
	Mode TLSMode // empty: TLSOff
	// Secret or SecretFile has the cluster's secrets, one a line, with TLSAuto. A node without gets its certificate
	// from one that has them, the first time for JoinToken.
	Secret, SecretFile string
	JoinToken          string
	// CertFile, KeyFile and CAFile are read with TLSFiles.
	CertFile, KeyFile, CAFile string
	// ClientCAFile, when set, has the authorities that clients of the encrypted port need a certificate of.
	ClientCAFile string
}

// on reports whether the node has a certificate.
func (t *TLS) on() bool { return t.Mode == TLSAuto || t.Mode == TLSFiles }

// certificates are a node's own, and what its cluster has agreed on about TLS.
type certificates struct {
	keeper    *pki.Keeper
	net       atomic.Pointer[tlsnet.Network] // nil before there is one
	log       hclog.Logger
	info      *nodeInfo
	clients   *clientAuthorities
	admission *nodeAdmission
	changed   chan struct{} // holds one word when there are new ones
	// born: the node has met its cluster with TLS, so that it never was without.
	born bool
	// required: nodes without TLS are refused. marker is there on disk since.
	required atomic.Bool
	marker   string
}

// enrolPause is between two rounds of asking for a first certificate.
const enrolPause = time.Second

// certify gets the node's certificate.
func (r *nodeRun) certify() error {
	cfg := r.cfg.TLS
	if !cfg.on() {
		return nil
	}
	dir := filepath.Join(r.cfg.DataDir, store.CertificatesName)
	c := &certificates{changed: make(chan struct{}, 1), log: r.log.Named("tls"), info: r.info, born: r.info.identity.ClusterID == "", marker: filepath.Join(dir, "required")}
	c.clients, c.admission = &r.recovery.clientCA, &nodeAdmission{info: r.info}
	_, err := os.Stat(c.marker)
	c.required.Store(err == nil)
	keep := pki.Config{
		ID: r.info.self.ID, Name: r.cfg.Node, Site: r.cfg.Site, Role: r.cfg.Role, Hosts: hostNames(r.cfg), ServesHTTPS: r.cfg.HTTPS != "",
		Secret: cfg.Secret, SecretFile: cfg.SecretFile, Token: cfg.JoinToken, KeptFile: filepath.Join(dir, "node.pem"),
		Cluster: r.members, Members: r.memberAddresses, Dial: r.host.dial, Last: &r.recovery.certificate, Changed: c.tell, Log: c.log,
	}
	if cfg.Mode == TLSFiles {
		keep.CertFile, keep.KeyFile, keep.CAFile = cfg.CertFile, cfg.KeyFile, cfg.CAFile
	}
	c.keeper = pki.New(keep)
	if info, err := os.Stat(cfg.SecretFile); err == nil && pki.SecretExposed(info) {
		c.log.Warn("others on this host may read the cluster's secret: make the file yours alone, with chmod 600", "file", cfg.SecretFile)
	}
	for said := ""; ; {
		err := c.keeper.Begin(r.ctx)
		if err == nil {
			break
		}
		if r.ctx.Err() != nil {
			return errStopped
		}
		if cfg.Mode == TLSFiles || cfg.Secret != "" || cfg.SecretFile != "" || pki.Refused(err) {
			return problem.Refuse(certificateRemedy(&cfg), "%s has no certificate: %w", r.cfg.Node, err)
		}
		if !c.born && !c.required.Load() {
			// Its cluster, which may have no TLS yet, goes on with the node meanwhile.
			r.log.Warn("no certificate yet: the node goes on without", "because", err)
			break
		}
		if text := err.Error(); text != said {
			said = text
			r.log.Warn("no certificate yet: asking again", "because", err)
			if r.clients != nil {
				r.clients.Say(command.Disk{}, "the node waits for its certificate: "+text)
			}
		}
		select {
		case <-time.After(enrolPause):
		case <-r.ctx.Done():
			return errStopped
		}
	}
	r.certificates = c
	r.info.certificates.Store(c)
	r.monitoring.Go(func() { c.keeper.Run(r.ctx) })
	return nil
}

// certificateRemedy is what to do for a node that gets none.
func certificateRemedy(cfg *TLS) string {
	switch {
	case cfg.Mode == TLSFiles:
		return "correct the files of --tls-cert, --tls-key and --tls-ca"
	case cfg.Secret != "" || cfg.SecretFile != "":
		return "give it the secret that the other voters have"
	}
	return "make a token with holdfast operator join-token, and give it with --join-token"
}

// tell has agree look at once.
func (c *certificates) tell() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// there reports whether the node has a certificate.
func (c *certificates) there() bool { return c != nil && c.keeper.Current() != nil }

// authorities are the fingerprints of those that are trusted now.
func (c *certificates) authorities() []string {
	if c == nil {
		return nil
	}
	return c.keeper.State().Authorities
}

// hostNames are those by which clients and nodes know the node.
func hostNames(cfg Config) []string {
	names := append([]string{"localhost", "127.0.0.1", "::1", cfg.Node}, cfg.Access.Clients.Names...)
	if name, err := os.Hostname(); err == nil {
		names = append(names, name)
	}
	for _, address := range []string{cfg.AdvertiseHTTP, cfg.AdvertiseRaft, cfg.HTTPS, cfg.HTTP} {
		if _, rest, ok := cutScheme(address); ok {
			address = rest
		}
		if host, _, err := net.SplitHostPort(address); err == nil && host != "" {
			if ip := net.ParseIP(host); ip == nil || !ip.IsUnspecified() {
				names = append(names, host)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// members are those of the node's state; none before it is open.
func (r *nodeRun) members() []command.Member {
	if d := r.info.disk.Load(); d != nil {
		return d.state.Members()
	}
	return nil
}

// memberAddresses are where a certificate may be had: those of voters, of other members, then those given.
func (r *nodeRun) memberAddresses() []string {
	var addresses []string
	for _, m := range r.members() {
		if m.ID != r.info.self.ID {
			addresses = append(addresses, m.RaftAddr)
		}
	}
	for _, a := range r.cfg.Join {
		if !slices.Contains(addresses, a) {
			addresses = append(addresses, a)
		}
	}
	return addresses
}

// peerNetwork is how the node listens for others and dials them: encrypted if it has a certificate.
func (r *nodeRun) peerNetwork() (func(address string) (net.Listener, error), func(ctx context.Context, address string) (net.Conn, error)) {
	r.ranges = &nodeRanges{allowed: func() []netip.Prefix { return r.access().Nodes }, host: hostAddresses(), log: r.log, said: map[netip.Addr]time.Time{}}
	dial := r.ranges.dialer(r.host.dial)
	listen := func(address string) (net.Listener, error) {
		l, err := r.host.listen(address)
		if err != nil {
			return nil, err
		}
		return &nodeListener{l, r.ranges}, nil
	}
	if c := r.certificates; c != nil {
		secure := tlsnet.New(tlsnet.Config{Keeper: c.keeper, Listener: listen, Dialer: dial, Plain: c.plainAllowed, Admission: c.admission, Log: c.log})
		c.net.Store(secure)
		r.monitoring.Go(func() { everyRecheck(r.ctx, secure.Recheck) })
		listen, dial = secure.Listen, secure.Dial
	}
	if r.host.Between != nil {
		listen, dial = r.host.Between(listen, dial)
	}
	return listen, dial
}

// access says who may talk to the node now.
func (r *nodeRun) access() *Access {
	if r.host.Access != nil {
		return r.host.Access()
	}
	return &r.cfg.Access
}

// mayVote is node.Config.MayVote.
func (c *certificates) mayVote(name string) func() error {
	if c == nil {
		return nil
	}
	return func() error {
		if c.there() && !c.keeper.Current().Name.Credential().Votes {
			return command.ErrLearnersCertificate(name)
		}
		return nil
	}
}

// plainAllowed says whether nodes without TLS may talk to this one: while a cluster that was begun without goes
// over to it.
func (c *certificates) plainAllowed() bool {
	switch agreed, _ := c.info.agreedTLS(); agreed {
	case command.TLSRequired:
		return false
	case command.TLSOptional, command.TLSMoving:
		return true
	}
	return !c.born && !c.required.Load()
}

// agreedTLS is the cluster's setting and its revision; empty while there is none or it is not known.
func (a *nodeInfo) agreedTLS() (string, uint64) {
	d := a.disk.Load()
	if d == nil {
		return "", 0
	}
	view, err := d.state.View()
	if err != nil {
		return "", 0
	}
	defer view.Close()
	value, at, err := view.Setting(command.SettingTLS)
	if err != nil {
		return "", 0
	}
	return string(value), at
}

// state is how the certificate does, and who is refused for want of one.
func (c *certificates) state() command.TLSState {
	s := c.keeper.State()
	if _, err := c.clients.current(); err != nil && s.Problem == "" {
		s.Problem = "--client-ca: " + err.Error()
	}
	if n := c.net.Load(); n != nil {
		s.Refused = n.Refused()
	}
	return s
}

// agreePeriod is how often a leader looks whether all members have TLS by now.
const agreePeriod = 2 * time.Second

// agree keeps the setting in mind over a start, and has the leader keep it up to what the members have. It ends with
// the run.
func (r *nodeRun) agree() {
	c := r.certificates
	had, authorities := c.there(), c.authorities()
	var changed <-chan struct{}
	if c != nil {
		changed = c.changed
	}
	for {
		select {
		case <-time.After(agreePeriod):
		case <-changed:
		case <-r.ctx.Done():
			return
		}
		agreed, at := r.info.agreedTLS()
		if c != nil {
			if has := c.there(); !c.plainAllowed() || has && !had {
				had = has
				r.transport.Drop(func(end transport.End) bool { return !end.Encrypted })
			}
			if now := c.authorities(); !slices.Equal(now, authorities) {
				// Only at a handshake does a node without the secret hear of the change, and is one refused whose
				// authority was taken out.
				if len(authorities) > 0 && !slices.ContainsFunc(authorities, func(a string) bool { return slices.Contains(now, a) }) {
					r.node.NoteSecretReplaced()
				}
				authorities = now
				r.transport.Drop(func(end transport.End) bool { return end.Encrypted })
			}
			if required := agreed == command.TLSRequired; agreed != "" && required != c.required.Load() {
				if err := c.remember(required); err != nil {
					c.log.Warn("cannot note whether nodes need TLS", "error", err)
					continue
				}
				c.log.Info("nodes without TLS", "refused", required)
			}
		}
		if next := r.nextAgreement(agreed); next != agreed && r.node.Status().State == "Leader" {
			ctx, cancel := context.WithTimeout(r.ctx, agreePeriod)
			_, err := r.node.Propose(ctx, &command.SettingPut{Name: command.SettingTLS, Value: []byte(next), CAS: true, Index: at})
			cancel()
			if err != nil && !errors.Is(err, context.DeadlineExceeded) {
				r.log.Debug("what nodes need of TLS cannot be set yet", "error", err)
			}
		}
	}
}

// nextAgreement is what the setting is to become. TLS is required once all members have it. Where an operator has made
// it optional, it stays so until the first of them is without: from then on the cluster may move to TLS again.
func (r *nodeRun) nextAgreement(agreed string) string {
	switch agreed {
	case "", command.TLSMoving:
		if r.certificates.there() && r.allEncrypted() {
			return command.TLSRequired
		}
	case command.TLSRequired:
		if r.certificates == nil { // it leads a majority without TLS, which the first node to get TLS again would refuse
			return command.TLSMoving
		}
	case command.TLSOptional:
		if !r.certificates.there() || r.someonePlain() {
			return command.TLSMoving
		}
	}
	return agreed
}

// someonePlain reports whether this node has a connection to a member without a certificate.
func (r *nodeRun) someonePlain() bool {
	for _, p := range r.transport.Peers() {
		if p.Connected && !p.Encrypted {
			return true
		}
	}
	return false
}

func (c *certificates) remember(required bool) error {
	defer c.required.Store(required)
	if !required {
		if err := os.Remove(c.marker); !errors.Is(err, os.ErrNotExist) {
			return err
		}
		return nil
	}
	// Not the data directory itself: one that is missing is away, and must find its place free.
	if err := os.Mkdir(filepath.Dir(c.marker), 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return os.WriteFile(c.marker, nil, 0o600)
}

// allEncrypted reports whether this node, as the leader, has a connection to each member, and all of them have
// certificates.
func (r *nodeRun) allEncrypted() bool {
	peers := r.transport.Peers()
	for _, m := range r.state.Members() {
		if m.ID != r.info.self.ID && !peers[m.ID].Encrypted {
			return false
		}
	}
	return true
}

// forClients is the configuration of the encrypted port, until there is a certificate.
func (r *nodeRun) forClients() (*tls.Config, error) {
	conf := &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			c := r.info.certificates.Load()
			if !c.there() {
				return nil, errors.New("the node has no certificate yet")
			}
			return &c.keeper.Current().Certificate, nil
		},
	}
	if file := r.cfg.TLS.ClientCAFile; file != "" {
		return conf, r.recovery.clientCA.require(r.ctx, conf, file, r.admitClient, r.log.Named("tls"))
	}
	return conf, nil
}

// admitClient rejects a client certificate that belongs to a node that was removed or locked out. Node certificates are
// valid client certificates if --client-ca includes the nodes' CA.
func (r *nodeRun) admitClient(cert *x509.Certificate) error {
	name, err := pki.NameOf(cert)
	if err != nil {
		return nil
	}
	c := r.info.certificates.Load()
	if c == nil {
		return errors.New("the node has no certificate yet")
	}
	return c.admission.CheckNode(name.Credential(), pki.EnrollmentOf(cert))
}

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
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/feature/security/tlsnet"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/transport"
)

// TLSMode selects the source of a node's certificate.
type TLSMode string

// The TLS modes. With TLSAuto the cluster issues its own certificates, and with TLSFiles the
// operator provides them.
const (
	TLSOff   TLSMode = "off"
	TLSAuto  TLSMode = "auto"
	TLSFiles TLSMode = "files"
)

// TLS configures the encryption of a node's connections.
type TLS struct {
	Mode TLSMode // empty means TLSOff
	// OffOnPurpose is true if the operator has chosen TLSOff, rather than left the mode unset.
	OffOnPurpose bool
	// With TLSAuto, Secret or SecretFile holds the cluster's secrets, one per line. A node without
	// them gets its certificate from a node that has them, and authenticates its first request with
	// JoinToken.
	Secret, SecretFile string
	JoinToken          string
	// Lifetime is the validity period of the certificates that a node with the secret issues, or 0 for
	// the default.
	Lifetime time.Duration
	// CertFile, KeyFile and CAFile are read with TLSFiles.
	CertFile, KeyFile, CAFile string
	// ClientCAFile, if set, holds the CAs from which clients of the HTTPS port must have a
	// certificate.
	ClientCAFile string
}

// on reports whether TLS is enabled.
func (t *TLS) on() bool { return t.Mode == TLSAuto || t.Mode == TLSFiles }

// certificates holds a node's own certificate, and its view of the cluster's TLS setting.
type certificates struct {
	keeper    *pki.Keeper
	net       atomic.Pointer[tlsnet.Network] // nil until the transport is opened
	log       hclog.Logger
	info      *nodeInfo
	clients   *tlsnet.ClientCAs
	admission *nodeAdmission
	changed   chan struct{} // signaled when the certificates change; capacity 1
	// joinedWithTLS is true if the node belonged to no cluster at the start of this run, or has ACL.Initial, and so has
	// never been a member without TLS.
	joinedWithTLS bool
	// guarded is Guarded.Raft.
	guarded bool
	// required is true if peers without TLS are rejected. The file at the path marker exists while
	// it is true.
	required atomic.Bool
	marker   string
	// missing is the error of a node with data that cannot get a certificate and has no directory for
	// one. See checkMissingCertificate.
	missing error
}

// requiredMarker is the name of certificates.marker.
const requiredMarker = "required"

// enrollPause is the time between attempts to get the first certificate.
const enrollPause = time.Second

func (r *nodeRun) certificatesDir() string {
	return filepath.Join(r.cfg.DataDir, datadir.CertificatesName)
}

// obtainCertificate loads or requests the node's certificate, and starts its renewal.
func (r *nodeRun) obtainCertificate() error {
	nextSecretFile := r.useGivenSecret()
	cfg := r.cfg.TLS
	if !cfg.on() {
		return nil
	}

	dir := r.certificatesDir()
	c := &certificates{
		changed:       make(chan struct{}, 1),
		log:           r.log.Named("tls"),
		info:          r.info,
		joinedWithTLS: r.info.identity.ClusterID == "",
		marker:        filepath.Join(dir, requiredMarker),
		guarded:       r.cfg.Guarded.Raft,
	}
	c.clients, c.admission = &r.recovery.clientCA, &nodeAdmission{info: r.info}
	_, err := os.Stat(c.marker)
	c.required.Store(err == nil)
	// A cluster with initial settings requires TLS even if it restarts before it has recorded that.
	c.joinedWithTLS = c.joinedWithTLS || r.cfg.ACL.Initial != nil

	keep := pki.Config{
		ID: r.info.self.ID, Name: r.cfg.Node, Site: r.cfg.Site, Role: r.cfg.Role, Hosts: hostNames(r.cfg), ServesHTTPS: r.cfg.HTTPS != "",
		Secret: cfg.Secret, SecretFile: cfg.SecretFile, NextSecretFile: nextSecretFile, Token: cfg.JoinToken, KeptFile: filepath.Join(dir, "node.pem"),
		Cluster: r.members, IsEdge: c.admission.isEdge, Members: r.memberAddresses,
		Dial: r.host.dial, Last: &r.recovery.certificate, Changed: c.notifyChanged, Log: c.log,
		HasData: r.hasData(), Clock: r.clock(), Lifetime: cfg.Lifetime,
		CheckNode: c.admission.CheckNode, Readmissions: c.admission, Rejected: r.rejections.Note,
		OwnCluster: c.admission.cluster, HasRemoved: c.admission.hasRemoved,
	}
	if cfg.Mode == TLSFiles {
		keep.CertFile, keep.KeyFile, keep.CAFile = cfg.CertFile, cfg.KeyFile, cfg.CAFile
	}
	if cfg.Mode != TLSFiles || r.cfg.Role.MayVote() {
		_ = pki.EraseKeyCopy(dir) // the next start tries again
	}
	c.keeper = pki.New(keep)

	if info, err := os.Stat(cfg.SecretFile); err == nil && pki.SecretExposed(info) {
		c.log.Warn("other users on this host can read the cluster secret; restrict the file with chmod 600", "file", cfg.SecretFile)
	}
	if r.cfg.Role == command.RoleEdge && cfg.HasSecret() {
		c.log.Warn(secretAtEdgeWarning)
	}

	for logged := ""; ; {
		err := c.begin(r.ctx, keep.HasData)
		if err == nil {
			break
		}
		if r.ctx.Err() != nil {
			return errStopped
		}

		// A node with data serves it even if its stored certificate is lost or cannot be replaced, and
		// if the files that it was given are unusable, unless it would then fall back to plaintext.
		local := cfg.Mode == TLSFiles || cfg.HasSecret()
		failsLocally := local && (!keep.HasData || c.plainAllowed())
		rejected := !local && pki.IsRejected(err)
		if failsLocally || (rejected && !keep.HasData) {
			return r.noCertificate(err)
		}
		if rejected && pki.NeverEnrolled(dir) {
			c.missing = r.noCertificate(err)
		}
		if keep.HasData || (!c.joinedWithTLS && !c.required.Load()) {
			// The node can serve its data, or is a member of a cluster that may not use TLS yet. It
			// has no connections to other nodes if the cluster requires TLS.
			r.log.Warn("cannot get a certificate yet; continuing without one", "because", err)
			break
		}

		if text := err.Error(); text != logged {
			logged = text
			r.log.Warn("cannot get a certificate yet; retrying", "because", err)
			if r.clients != nil {
				r.clients.SetStatus(nodestatus.Disk{}, "the node is waiting for its certificate: "+text)
			}
		}
		if !retry.Sleep(r.ctx, enrollPause) {
			return errStopped
		}
	}

	r.certificates = c
	r.info.certificates.Store(c)
	r.background.Go(func() { c.keeper.Run(r.ctx) })
	return nil
}

// noCertificate returns the error with which a node stops because it cannot get a certificate.
func (r *nodeRun) noCertificate(cause error) error {
	return problem.New(certificateRemedy(&r.cfg.TLS, cause), "%s has no certificate: %w", r.cfg.Node, cause)
}

// checkMissingCertificate decides, once the state is open, whether a node without a directory for
// its certificate may run. If the cluster requires TLS, the node has lost the directory, and serves
// its data. Otherwise it stops, because TLS is being enabled without a valid join token, and the node
// would continue in plaintext.
//
// A voter whose TLS flags were forgotten stops too. A majority of such voters would turn TLS off, and
// admit any host as a learner.
func (r *nodeRun) checkMissingCertificate() error {
	switch setting, _ := r.info.tlsSetting(); {
	case r.certificates != nil && setting != command.TLSRequired:
		return r.certificates.missing
	case r.isVoterOrSpare():
		return r.checkVoterTLS()
	}
	return nil
}

// checkVoterTLS returns an error if the node lacks the TLS flags that a voter needs.
func (r *nodeRun) checkVoterTLS() error {
	if setting, _ := r.info.tlsSetting(); r.certificates == nil && setting == command.TLSRequired && !r.cfg.TLS.OffOnPurpose {
		return problem.New("start it with its TLS flags, or with --tls off if you are turning TLS off for the whole cluster",
			"the cluster requires TLS between nodes, but %s was started without --tls", r.cfg.Node)
	}
	return nil
}

// isVoterOrSpare reports whether the node may vote according to its flags or its state. The two differ at
// the seed of a promoted site.
func (r *nodeRun) isVoterOrSpare() bool {
	return r.cfg.Role.MayVote() || slices.ContainsFunc(r.members(), func(m command.Member) bool { return m.ID == r.info.self.ID && m.Role.MayVote() })
}

// hasData reports whether the node is a learner or an edge that has run before, and so may have data
// that its site needs.
func (r *nodeRun) hasData() bool {
	id := r.info.identity
	return !r.cfg.Role.MayVote() && (id.ClusterID != "" || (id.Edge && id.Starts > 0))
}

// beginLimit is how long a node with data delays its start to request a certificate.
const beginLimit = 3 * time.Second

// begin makes one attempt to get the node's first certificate.
func (c *certificates) begin(ctx context.Context, hasData bool) error {
	if hasData {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, beginLimit)
		defer cancel()
	}
	return c.keeper.Begin(ctx)
}

// certificateRemedy returns advice for a node that cannot get a certificate.
func certificateRemedy(cfg *TLS, cause error) string {
	switch {
	case cfg.HasSecret() && pki.IsMisdated(cause):
		return "set this host's clock, and run NTP"
	case cfg.Mode == TLSFiles:
		return "check the files in --tls-cert, --tls-key and --tls-ca"
	case cfg.Secret != "" || cfg.SecretFile != "":
		return "give it the same cluster secret as the other voters"
	}
	return "create a join token with 'holdfast operator join-token', and pass it in HOLDFAST_JOIN_TOKEN; for a directory from holdfast init, use 'holdfast init add --renew'"
}

// notifyChanged wakes syncTLSSetting.
func (c *certificates) notifyChanged() { wake.TrySend(c.changed, struct{}{}) }

// present reports whether the node has a certificate. c may be nil.
func (c *certificates) present() bool { return c != nil && c.keeper.Current() != nil }

// caFingerprints returns the fingerprints of the CAs that are currently trusted.
func (c *certificates) caFingerprints() []string {
	if c == nil {
		return nil
	}
	return c.keeper.State().Authorities
}

// hostNames returns the names and IP addresses by which clients and other nodes know this node.
func hostNames(cfg Config) []string {
	names := append([]string{"localhost", "127.0.0.1", "::1", cfg.Node}, cfg.Access.Clients.Names...)
	if name, err := os.Hostname(); err == nil {
		names = append(names, name)
	}
	for _, address := range []string{cfg.AdvertiseHTTP, cfg.AdvertiseRaft, cfg.HTTPS, cfg.HTTP} {
		if _, rest, ok := strings.Cut(address, "://"); ok {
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

// members returns the members in the node's state, or nil if the state is not open yet.
func (r *nodeRun) members() []command.Member {
	if d := r.info.disk.Load(); d != nil {
		return d.state.Members()
	}
	if replica := r.info.replica.Load(); replica != nil {
		return replica.State().Catalog.Cluster().Members
	}
	return nil
}

// peerNetwork returns the functions with which the node listens for and dials its peers. They
// enforce the allowed address ranges, and add TLS if it is enabled.
func (r *nodeRun) peerNetwork() (func(address string) (net.Listener, error), func(ctx context.Context, address string) (net.Conn, error)) {
	r.ranges = &nodeRanges{allowed: func() []netip.Prefix { return r.access().Nodes }, host: hostAddresses(), log: r.log, loggedAt: map[netip.Addr]time.Time{}}
	dial := r.ranges.dialer(r.host.dial)
	listen := func(address string) (net.Listener, error) {
		l, err := r.listen("--raft", address)
		if err != nil {
			return nil, err
		}
		return &nodeListener{l, r.ranges}, nil
	}
	if c := r.certificates; c != nil {
		secure := tlsnet.New(tlsnet.Config{Keeper: c.keeper, Listener: listen, Dialer: dial, Plain: c.plainAllowed, Admission: c.admission, Log: c.log})
		c.net.Store(secure)
		r.background.Go(func() { retry.Every(r.ctx, tlsnet.RecheckPeriod, secure.Recheck) })
		listen, dial = secure.Listen, secure.Dial
	}
	if r.host.Between != nil {
		listen, dial = r.host.Between(listen, dial)
	}
	return listen, dial
}

// access returns the current access rules.
func (r *nodeRun) access() *Access {
	if r.host.Access != nil {
		return r.host.Access()
	}
	return &r.cfg.Access
}

// mayVote returns the function for node.Config.MayVote, which fails if the node has a learner's
// certificate.
func (c *certificates) mayVote(name string) func() error {
	if c == nil {
		return nil
	}
	return func() error {
		if c.present() && !c.keeper.Current().Name.Credential().Votes {
			return command.ErrLearnersCertificate(name)
		}
		return nil
	}
}

// plainAllowed reports whether peers without TLS are accepted. They are accepted while TLS is
// optional, and while a cluster that started without TLS migrates to it, but never on a guarded port.
func (c *certificates) plainAllowed() bool {
	switch setting, _ := c.info.tlsSetting(); {
	case c.guarded, setting == command.TLSRequired:
		return false
	case acceptsPlainPeers(setting):
		return true
	}
	return !c.joinedWithTLS && !c.required.Load() && c.missing == nil
}

// tlsSetting returns the cluster's TLS setting and its revision. The setting is empty if it is
// unset or unknown.
func (a *nodeInfo) tlsSetting() (setting string, revision uint64) {
	_ = a.read(func(v command.View) error {
		value, at, err := v.Setting(command.SettingTLS)
		if err == nil {
			setting, revision = string(value), at
		}
		return err
	})
	return setting, revision
}

// state returns the status of the certificate, and the peers that were rejected for lacking one.
func (c *certificates) state() command.TLSState {
	s := c.keeper.State()
	if _, err := c.clients.Current(); err != nil && s.Problem == "" {
		s.Problem = "--client-ca: " + err.Error()
	}
	if n := c.net.Load(); n != nil {
		s.Refused = n.Refused()
	}
	return s
}

// explain puts a missing certificate, or its wrong dates, before the reason why the node is degraded,
// because repairing the link would not be enough. c may be nil.
func (c *certificates) explain(degraded string) string {
	switch {
	case degraded == "" || c == nil || c.keeper.Check() == nil:
		return degraded
	case !c.present() && c.plainAllowed():
		return degraded
	case !c.present():
		return "this node has no certificate, so other nodes reject it; " + degraded
	}
	fault := "is not yet valid"
	if c.keeper.Now().After(c.keeper.Current().Expires()) {
		fault = "has expired"
	}
	return "this node's certificate " + fault + ", so other nodes and HTTPS clients reject it; " + degraded
}

// explainStatus applies explain to s.
func (c *certificates) explainStatus(s nodestatus.NodeStatus) nodestatus.NodeStatus {
	explained := c.explain(s.Degraded)
	if s.NotReadyBecause == s.Degraded {
		s.NotReadyBecause = explained
	}
	s.Degraded = explained
	return s
}

// tlsSyncPeriod is how often syncTLSSetting runs.
const tlsSyncPeriod = 2 * time.Second

// syncTLSSetting applies the cluster's TLS setting to this node. It closes connections that are no
// longer acceptable, and records the setting on disk for the next start. On the leader, it also
// updates the setting according to which members have TLS. It returns when the run ends.
func (r *nodeRun) syncTLSSetting() {
	c := r.certificates
	had, authorities := c.present(), c.caFingerprints()
	var edges plainEdgeWait
	var changed <-chan struct{}
	if c != nil {
		changed = c.changed
	}
	if setting, _ := r.info.tlsSetting(); c != nil && c.guarded && setting == "" {
		// The next start must not take this for a cluster that began without TLS.
		if err := c.setRequired(true); err != nil {
			c.log.Warn("cannot record whether TLS between nodes is required", "error", err)
		}
	}

	for retry.SleepOr(r.ctx, tlsSyncPeriod, changed) {
		setting, at := r.info.tlsSetting()
		if c != nil {
			if has := c.present(); !c.plainAllowed() || (has && !had) {
				had = has
				r.transport.Drop(func(end transport.Endpoint) bool { return !end.Encrypted })
			}

			if now := c.caFingerprints(); !slices.Equal(now, authorities) {
				if len(authorities) > 0 && !slices.ContainsFunc(authorities, func(a string) bool { return slices.Contains(now, a) }) {
					r.node.NoteSecretReplaced()
					r.transport.Drop(func(end transport.Endpoint) bool { return end.Encrypted })
				}
				authorities = now
			}

			if required := setting == command.TLSRequired; setting != "" && required != c.required.Load() {
				if err := c.setRequired(required); err != nil {
					c.log.Warn("cannot record whether TLS between nodes is required", "error", err)
					continue
				}
				message := "connections without TLS are now accepted from other nodes"
				if required {
					message = "TLS between nodes is now required, so connections without it are rejected"
				}
				c.log.Info(message, "refused", required)
			}
		}

		if next := r.nextTLSSetting(setting); next == setting || r.node.Status().State != "Leader" {
			edges = plainEdgeWait{}
		} else if next != command.TLSRequired || edges.isOver(r) {
			ctx, cancel := context.WithTimeout(r.ctx, tlsSyncPeriod)
			res, err := r.node.Propose(ctx, &command.SettingPut{Name: command.SettingTLS, Value: []byte(next), CAS: true, Index: at})
			cancel()
			if err == nil && res.OK && setting == command.TLSRequired {
				r.log.Warn("TLS between nodes is no longer required, because the leader runs without it; any host that reaches the peer port can join")
			}
			if err != nil && !errors.Is(err, context.DeadlineExceeded) {
				r.log.Debug("cannot set the TLS requirement between nodes yet", "error", err)
			}
		}
	}
}

// nextTLSSetting returns the value that the cluster's TLS setting should have. TLS becomes required
// once all members have it. If an operator has made it optional, it stays so until the first member
// runs without TLS. From then on, the cluster can migrate to TLS again.
func (r *nodeRun) nextTLSSetting(setting string) string {
	switch setting {
	case "", command.TLSMoving:
		if r.certificates.present() && r.allEncrypted() {
			return command.TLSRequired
		}
	case command.TLSRequired:
		// The setting requires TLS, but this leader and its majority run without TLS. Relax the
		// setting, or the first node to enable TLS again would reject those members.
		if r.certificates == nil {
			return command.TLSMoving
		}
	case command.TLSOptional:
		if !r.certificates.present() || r.anyPeerPlain() {
			return command.TLSMoving
		}
	}
	return setting
}

// anyPeerPlain reports whether any connected peer lacks a certificate.
func (r *nodeRun) anyPeerPlain() bool {
	for _, p := range r.transport.Peers() {
		if p.Connected && !p.Encrypted {
			return true
		}
	}
	return false
}

// HasSecret reports whether the node has the cluster secret.
func (t *TLS) HasSecret() bool { return t.Mode == TLSAuto && (t.Secret != "" || t.SecretFile != "") }

const secretAtEdgeWarning = "this edge has the cluster secret, with which a thief could act as a voter; restart it with a join token instead, and then replace the secret"

func (c *certificates) setRequired(required bool) error {
	defer c.required.Store(required)
	if !required {
		if err := os.Remove(c.marker); !errors.Is(err, os.ErrNotExist) {
			return err
		}
		return nil
	}
	// Do not create the data directory itself. If it is missing, it has been moved away, and its
	// path must stay free for its return.
	if err := os.Mkdir(filepath.Dir(c.marker), 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return nofollow.WriteFile(c.marker, nil, 0o600)
}

// allEncrypted reports whether this node has an encrypted connection to every other member.
func (r *nodeRun) allEncrypted() bool {
	peers := r.transport.Peers()
	return !slices.ContainsFunc(r.state.Members(), func(m command.Member) bool { return m.ID != r.info.self.ID && !peers[m.ID].Encrypted })
}

// clientTLSConfig returns the TLS configuration of the HTTPS port. Handshakes fail until the node
// has a certificate.
func (r *nodeRun) clientTLSConfig() (*tls.Config, error) {
	conf := &tls.Config{
		MinVersion: tls.VersionTLS12,
		Time:       r.now,
		NextProtos: []string{"http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			if c := r.info.certificates.Load(); c != nil && c.keeper.ForClients() != nil {
				return c.keeper.ForClients(), nil
			}
			if last := r.recovery.certificate.Load(); last != nil { // the node is restarting
				return &last.Certificate, nil
			}
			return nil, errors.New("the node has no certificate yet")
		},
	}
	if file := r.cfg.TLS.ClientCAFile; file != "" {
		r.recovery.clientCA.Require(r.ctx, conf, file, r.admitClient, r.log.Named("tls"))
		good := r.lastGoodClientCAs()
		if !r.cfg.Role.MayVote() {
			go retry.Every(r.ctx, tlsnet.RecheckPeriod, func() { r.recovery.clientCA.Save(good) })
		}
	}
	if r.cfg.Role.MayVote() {
		return conf, r.checkClientCAs(false)
	}
	return conf, nil // checkAddresses decides once it is known whether the node has data
}

// checkClientCAs warns of an unusable --client-ca file if the node has data, and otherwise fails.
func (r *nodeRun) checkClientCAs(hasData bool) error {
	if hasData && r.recovery.clientCA.Unusable() != nil {
		r.recovery.clientCA.Restore(r.lastGoodClientCAs(), r.log)
	}
	switch err := r.recovery.clientCA.Unusable(); {
	case err == nil:
	case !hasData:
		return problem.New("check --client-ca", "cannot verify client certificates: %w", err)
	case !r.warnedOfClientCAs:
		r.warnedOfClientCAs = true
		r.log.Warn("cannot load --client-ca; rejecting all HTTPS clients until the file is valid", "error", err)
	}
	return nil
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

// lastGoodClientCAs returns the copy of the --client-ca file.
func (r *nodeRun) lastGoodClientCAs() *pki.LastGood {
	return pki.NewLastGood(filepath.Join(r.certificatesDir(), "last-good-client-ca"), r.cfg.TLS.ClientCAFile)
}

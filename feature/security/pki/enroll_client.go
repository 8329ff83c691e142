package pki

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// enrollProtocol is the ALPN protocol of connections to the node port that request a certificate.
const enrollProtocol = "holdfast-enrol"

const (
	// enrollTimeout bounds one request for a certificate. It takes a round trip each for TCP, TLS
	// and the request itself.
	enrollTimeout  = 2*time.Second + 3*peerproto.MaxRoundTrip
	maxEnrollBytes = 64 << 10
)

// enrollRequest is a request for a certificate. The requester authenticates with a join token, or
// with its current certificate in the TLS handshake.
type enrollRequest struct {
	Request []byte `json:"csr"`
	Token   string `json:"token,omitempty"`
	// OptionalAddresses lets the issuer omit the IP addresses that another site uses, instead of
	// rejecting the request. Edges set it, because the LANs of small sites often have the same addresses.
	OptionalAddresses bool `json:"optional_addresses,omitempty"`
	// HTTPS is set if the requester serves HTTPS.
	HTTPS bool `json:"https,omitempty"`
	// Time asks for the time instead of a certificate.
	Time bool `json:"time,omitempty"`
}

type enrollResponse struct {
	Chain       [][]byte `json:"chain,omitempty"`
	Authorities [][]byte `json:"authorities,omitempty"`
	Refusal     string   `json:"refusal,omitempty"`
	// Elsewhere is set with Refusal if another node may be able to issue the certificate.
	Elsewhere bool `json:"elsewhere,omitempty"`
	// Waiting is set with Refusal if the certificate has expired, and the node is not readmitted yet.
	Waiting bool `json:"waiting,omitempty"`
	// RemovedFrom is set with Refusal if that cluster has removed or locked out the holder of the certificate.
	RemovedFrom command.Cluster `json:"removed_from,omitzero"`
	// Time and Signatures respond to a request for the time; see Keeper.tellTime.
	Time       time.Time `json:"time,omitzero"`
	Signatures [][]byte  `json:"signatures,omitempty"`
}

// errRejected means that no certificate can be obtained, and that retrying will not help.
var errRejected = errors.New("cannot obtain a certificate")

// errNotReadmitted means that an expired certificate can be renewed once an operator allows it.
var errNotReadmitted = errors.New("the node is waiting for an operator to run 'holdfast operator readmit' at the home site")

var errNotSaved = errors.New(command.CertificateNotSaved)

// enrolledSource obtains credentials from a node that has the cluster secret. It authenticates with
// a join token the first time, and with its current certificate after that. It stores the
// credentials on disk.
type enrolledSource struct {
	cfg    *Config
	have   *Credentials
	stored *Credentials // the credentials in the file
	// key is the private key for the next certificate. Retries use the same key, because a
	// single-use join token is valid only for the key with which it was first used.
	key *ecdsa.PrivateKey
	// renewed is set once this source has obtained a certificate. That certificate has all the hosts
	// that the issuer allows.
	renewed bool
	// waiting is set while the cluster lists the node as waiting for a readmission. Only a renewal ends
	// that, even if a corrected clock has made the certificate valid again.
	waiting bool
	// triedEarly is the time of the last attempt at an early renewal, and metVoter is set if a voter has
	// connected since. The link may be up only briefly, so the next attempt does not wait then.
	triedEarly time.Time
	metVoter   atomic.Bool
	// forClients is the certificate from before this start; see Keeper.ForClients.
	forClients atomic.Pointer[tls.Certificate]
}

func (s *enrolledSource) load(ctx context.Context, now time.Time, stale bool) (*Credentials, error) {
	starting := s.have == nil
	if starting {
		if err := s.restore(now); err != nil {
			return nil, err
		}
	}
	// A node with data starts with its certificate whatever the dates are.
	usable := s.have != nil && s.have.Name.Node == s.cfg.ID && (s.cfg.HasData || s.have.valid.contains(now))
	due := !usable || (s.cfg.Token != "" && !allows(s.have.Name.Role, s.cfg.role()))
	// Startup does not wait for a routine renewal, because the site may be cut off.
	if !due && !starting {
		due = stale || s.waiting || !s.have.valid.contains(now) || s.isAging(now)
		due = due || s.lacksHosts() || s.hasNewToken(now)
		// A certificate issued after a change of node ID names the previous ID as its predecessor.
		// Once the new ID is a member, renew the certificate to drop that reference. Otherwise the
		// reference would get the node rejected if autopilot removed the node temporarily.
		due = due || (EnrollmentOf(s.have.Certificate.Leaf).Predecessor != "" && s.cfg.isMember(s.cfg.ID))
	}
	var problem error
	if due {
		var next *Credentials
		if next, problem = s.renew(ctx, now, stale); problem == nil {
			s.install(next)
		} else if !usable {
			return nil, problem
		}
	} else if !starting && s.wantsEarlyRenewal(now) {
		s.renewEarly(ctx, now)
	}
	if s.stored == nil || !s.stored.Certificate.Leaf.Equal(s.have.Certificate.Leaf) {
		if err := writeCredentials(s.cfg.KeptFile, spareOf(s.cfg.KeptFile), s.have, starting); err != nil {
			return s.have, fmt.Errorf("%w: %w", errNotSaved, err)
		}
		s.stored = s.have
		s.writeSpare()
	}
	return s.have, problem
}

// install completes a renewal. If that removes the CA of the join token, the token is never used
// again, because it would make the node trust any host that still has the old secret.
func (s *enrolledSource) install(next *Credentials) {
	if s.have != nil {
		next.outdatedToken = s.have.outdatedToken
		token, _ := ParseToken(s.cfg.Token) // an invalid token has no CA
		if s.have.hasCA(token.Authority) && !next.hasCA(token.Authority) {
			next.outdatedToken = token.ID
		}
	}
	s.have, s.key, s.renewed, s.waiting = next, nil, true, false
}

// hasToken reports whether the node has a join token that is not outdated.
func (s *enrolledSource) hasToken() bool {
	if s.have == nil || s.have.outdatedToken == "" {
		return s.cfg.Token != ""
	}
	token, _ := ParseToken(s.cfg.Token) // the request reports an invalid token
	return s.cfg.Token != "" && token.ID != s.have.outdatedToken
}

// isAging reports whether a routine renewal is due. A node that serves HTTPS does not go by a time that a voter
// merely claims, because a voter whose clock is ahead may run a release that does not backdate certificates.
func (s *enrolledSource) isAging(now time.Time) bool {
	due := s.have.renewAt()
	if s.cfg.ServesHTTPS && s.cfg.Clock != nil && s.cfg.Clock.Trusted().Before(due) {
		return false
	}
	return !now.Before(due)
}

// spareOf returns the path of the second copy of the credentials at path. A node that has lost its
// only copy would need a new join token, and so a visit to its site.
func spareOf(path string) string { return strings.TrimSuffix(path, filepath.Ext(path)) + ".spare" }

// writeSpare stores the second copy of the credentials. If that fails, the next start tries again.
func (s *enrolledSource) writeSpare() {
	if err := writeCredentials(spareOf(s.cfg.KeptFile), s.cfg.KeptFile, s.have, false); err != nil {
		s.cfg.Log.Debug("cannot store a spare copy of the certificate", "error", err)
	}
}

// lacksHosts reports whether the certificate should be renewed to add one of the node's hosts. An edge
// needs its IP addresses only for HTTPS.
func (s *enrolledSource) lacksHosts() bool {
	needed := func(host string) bool { return s.cfg.ServesHTTPS || s.cfg.Role != command.RoleEdge || !isAddress(host) }
	return !s.renewed && slices.ContainsFunc(s.have.missingHosts(s.cfg.Hosts), needed)
}

// hasNewToken reports whether the node was restarted with a join token that is newer than its certificate, in a cluster
// that has had a lockout. That readmits a replacement; see command.Lockout.MayCoverReplacement.
func (s *enrolledSource) hasNewToken(now time.Time) bool {
	token, err := ParseToken(s.cfg.Token)
	e := EnrollmentOf(s.have.Certificate.Leaf)
	newer := err == nil && token.ID != e.Token && token.Issued.After(s.have.valid.from)
	return newer && !s.renewed && !e.Cleared.IsZero() && !s.tokenExpired(now)
}

// tokenExpired reports whether the join token has expired. It often stays in the node's settings.
func (s *enrolledSource) tokenExpired(now time.Time) bool {
	token, err := ParseToken(s.cfg.Token)
	return err == nil && now.After(token.Expires)
}

// tokenAllowsMore reports whether the join token allows a host that the node's certificate lacks.
func (s *enrolledSource) tokenAllowsMore() bool {
	token, _ := ParseToken(s.cfg.Token) // an invalid token allows nothing
	return slices.ContainsFunc(s.have.missingHosts(s.cfg.Hosts), func(host string) bool { return containsHost(token.Hosts, host) })
}

// restore loads the credentials from before this start. It prefers those in Config.Last, which are
// at least as new as the file. Having no credentials is an error only if there is no join token.
func (s *enrolledSource) restore(now time.Time) (err error) {
	s.stored, err = readCredentials(s.cfg.KeptFile, now)
	s.have = s.stored
	spare, spareErr := readCredentials(spareOf(s.cfg.KeptFile), now)
	switch {
	case err != nil && spareErr == nil: // load writes the file again, because s.stored is nil
		s.cfg.Log.Warn("the stored certificate is missing or corrupt; using its spare copy", "error", err)
		s.have, err = spare, nil
	case err == nil && (spareErr != nil || !spare.Certificate.Leaf.Equal(s.stored.Certificate.Leaf)):
		s.writeSpare()
	}
	if last := s.cfg.Last.Load(); last != nil && (err != nil || last.Name.Node == s.cfg.ID) {
		s.have = last
	}
	switch {
	case s.have != nil:
		s.forClients.Store(&s.have.Certificate)
		return nil
	case s.cfg.Token != "":
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: start the node with --join-token, or with --tls-secret-file if this host may hold the cluster secret", errRejected)
	}
	return fmt.Errorf("%w: %w: start the node with a new --join-token", errRejected, err)
}

// renew asks each member in turn for a certificate, and returns the first suitable one. During a CA
// rotation, a member may offer an older set of CAs than this node already has. Such an offer is
// used only if no member has a better one. If stale is true, the cluster may have newer CAs, so an
// offer with the same set of CAs is also used only as a fallback, and the longest lifetime wins.
func (s *enrolledSource) renew(ctx context.Context, now time.Time, stale bool) (*Credentials, error) {
	var best *Credentials
	var rejection error
	last := errors.New("no member address is known: set one with --join")
	ask := func(ctx context.Context, address string) (*Credentials, error) { return s.ask(ctx, address, now) }

	for a := range netdial.AskEach(ctx, s.cfg.Members(), ask) {
		address, next, err := a.Address, a.Result, a.Err
		if err != nil {
			if errors.Is(err, errNotReadmitted) {
				return nil, errNotReadmitted
			}
			if errors.Is(err, command.ErrRemoved) {
				return nil, err
			}
			if errors.Is(err, errRejected) {
				// A member that runs an earlier version rejects every certificate with wrong dates.
				rejection = fmt.Errorf("%w (asked %s)", err, address)
				if s.have == nil || s.have.valid.contains(now) {
					break
				}
				continue
			}
			last = fmt.Errorf("the certificate request to %s failed: %w", address, err)
			if ctx.Err() != nil {
				break
			}
			continue
		}

		switch {
		case s.have != nil && next.caOrder().olderThan(s.have.caOrder()):
			best = cmp.Or(best, next)
		case s.have != nil && stale && slices.Equal(next.caOrder(), s.have.caOrder()):
			if best == nil || !slices.Equal(best.caOrder(), next.caOrder()) || lifetimeOf(next.Certificate.Leaf) >= lifetimeOf(best.Certificate.Leaf) {
				best = next
			}
		default:
			return next, nil
		}
	}

	if best == nil {
		return nil, cmp.Or(rejection, last)
	}
	return best, nil
}

// ask requests a certificate from the node at address. If both a certificate and a join token
// are available, it tries both. Either can fail: the certificate may be from a retired CA or belong
// to a removed member, and the token may have expired.
func (s *enrolledSource) ask(ctx context.Context, address string, now time.Time) (*Credentials, error) {
	before := s.have != nil && (now.Before(s.have.Expires()) || s.have.Name.Role != command.RoleVoter) // a voter cannot be readmitted
	switch {
	case !s.hasToken() && !before:
		return nil, fmt.Errorf("%w: the previous one expired at %s: start the node with a new --join-token", errRejected, s.have.Expires().Format(time.RFC3339))
	case !s.hasToken() || !before || (s.have.Name.Node == s.cfg.ID && s.tokenExpired(now)):
		return s.enroll(ctx, address, now, before)
	}
	own := s.have.Name.Node == s.cfg.ID && !s.tokenAllowsMore()
	next, err := s.enroll(ctx, address, now, own)
	if err == nil || ctx.Err() != nil || netdial.HasLostRace(err) {
		return next, err
	}
	next, other := s.enroll(ctx, address, now, !own)
	if other == nil {
		return next, nil
	}
	if own {
		return nil, fmt.Errorf("%w; with the join token: %w", err, other)
	}
	return nil, fmt.Errorf("with the join token: %w; with the previous certificate: %w", err, other)
}

// enroll sends one certificate request to the node at address. It authenticates with the current
// certificate if byCertificate is true, and otherwise with the join token.
func (s *enrolledSource) enroll(ctx context.Context, address string, now time.Time, byCertificate bool) (*Credentials, error) {
	ctx, cancel := context.WithTimeout(ctx, enrollTimeout)
	defer cancel()

	var token JoinToken
	conf := &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{enrollProtocol}, InsecureSkipVerify: true}
	if byCertificate {
		conf.Certificates = []tls.Certificate{s.have.Certificate}
		conf.VerifyConnection = func(cs tls.ConnectionState) error {
			return s.have.verify(cs.PeerCertificates, now)
		}
	} else {
		var err error
		if token, err = ParseToken(s.cfg.Token); err != nil {
			return nil, err
		}
		conf.VerifyConnection = func(cs tls.ConnectionState) error {
			return verifyByFingerprint(token.Authority, cs.PeerCertificates, now)
		}
	}

	raw, err := netdial.Race(ctx, address, s.cfg.Dial)
	if err != nil {
		return nil, err
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })()
	conn := tls.Client(raw, conf)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, s.explainHandshake(err)
	}
	if issuer, err := NameOf(conn.ConnectionState().PeerCertificates[0]); err != nil || issuer.Role != command.RoleVoter {
		return nil, errors.New("that node is not a voter, so it is not trusted to receive a join token or to provide CA certificates")
	}

	if s.key == nil {
		if s.key, err = newKey(); err != nil {
			return nil, err
		}
	}
	key := s.key
	name := Name{Site: s.cfg.Site, Role: s.cfg.role(), Node: s.cfg.ID}
	request := &x509.CertificateRequest{URIs: []*url.URL{name.URI()}}
	request.DNSNames, request.IPAddresses = splitHosts(s.cfg.Hosts)
	csr, err := x509.CreateCertificateRequest(rand.Reader, request, key)
	if err != nil {
		return nil, err
	}
	ask := enrollRequest{Request: csr, OptionalAddresses: s.cfg.Role == command.RoleEdge, HTTPS: s.cfg.ServesHTTPS}
	if !byCertificate {
		ask.Token = s.cfg.Token
	}

	var response enrollResponse
	if err := exchange(conn, ask, &response); err != nil {
		return nil, err
	}
	if byCertificate && s.have.Name.Node == s.cfg.ID && s.cfg.believesRemoval(response.RemovedFrom, conn.ConnectionState().PeerCertificates[0]) {
		return nil, fmt.Errorf("%w: %w", errRejected, command.ErrRemoved.With("%s", strings.TrimPrefix(response.Refusal, command.ErrRemoved.Message+": ")))
	}
	return s.accept(&response, now)
}

// accept returns the credentials in a response, or the reason why it has none.
func (s *enrolledSource) accept(response *enrollResponse, now time.Time) (*Credentials, error) {
	if response.Waiting {
		s.waiting = true
		return nil, errNotReadmitted
	}
	if response.Elsewhere {
		return nil, errors.New(response.Refusal)
	}
	if response.Refusal != "" {
		return nil, fmt.Errorf("%w: %s", errRejected, strings.TrimPrefix(response.Refusal, command.ErrWrongCertificate.Message+": "))
	}
	authorities, err := parseDER(response.Authorities)
	if err != nil {
		return nil, err
	}
	return newCredentials(response.Chain, s.key, newTrust(authorities), now)
}

// explainHandshake adds the likely cause to the error of a failed TLS handshake. A node that runs
// without TLS closes the connection, which is expected until this node has had a certificate.
func (s *enrolledSource) explainHandshake(err error) error {
	closed := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	if !closed || s.have != nil {
		return err
	}
	return fmt.Errorf("that node closed the connection, probably because no voter runs with --tls auto yet; this node keeps trying (%w)", err)
}

// verifyByFingerprint checks that chain contains the CA with the given fingerprint and is valid
// under that CA.
func verifyByFingerprint(fingerprint string, chain []*x509.Certificate, now time.Time) error {
	for _, a := range chain {
		if Fingerprint(a) == fingerprint {
			return newTrust([]*x509.Certificate{a}).verify(chain, now)
		}
	}
	return errors.New("the node does not use the CA of the join token: either the cluster secret was replaced and a new token is needed, or the token is for another cluster")
}

func exchange(conn net.Conn, ask enrollRequest, response *enrollResponse) error {
	if err := json.NewEncoder(conn).Encode(ask); err != nil {
		return err
	}
	return json.NewDecoder(&limited{conn, maxEnrollBytes}).Decode(response)
}

// limited is a connection whose Read fails after left bytes.
type limited struct {
	net.Conn
	left int
}

func (l *limited) Read(b []byte) (int, error) {
	if l.left <= 0 {
		return 0, errors.New("the enrolment message is too long")
	}
	n, err := l.Conn.Read(b[:min(len(b), l.left)])
	l.left -= n
	return n, err
}

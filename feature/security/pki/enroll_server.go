package pki

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// IsEnrollment reports whether a TLS client is connecting to request a certificate.
func IsEnrollment(hello *tls.ClientHelloInfo) bool {
	return len(hello.SupportedProtos) == 1 && hello.SupportedProtos[0] == enrollProtocol
}

// ForEnrollment returns the server TLS configuration for certificate requests. It does not require a
// client certificate, because a joining node has none yet.
func (k *Keeper) ForEnrollment() *tls.Config {
	c := k.ForPeers()
	c.NextProtos, c.ClientAuth, c.VerifyConnection = []string{enrollProtocol}, tls.RequestClientCert, nil
	// A join token has only the fingerprint of its CA, which may be an older one, so send the
	// certificates of all CAs.
	have := k.Current()
	shown := have.Certificate
	shown.Certificate = slices.Clone(shown.Certificate)
	for _, old := range have.Authorities[1:] {
		shown.Certificate = append(shown.Certificate, old.Raw)
	}
	c.GetCertificate, c.Certificates = nil, []tls.Certificate{shown}
	return c
}

// Enroll handles one certificate request on conn. admission decides whether the requester may have a
// certificate.
func (k *Keeper) Enroll(ctx context.Context, conn *tls.Conn, admission Admission) error {
	ctx, cancel := context.WithTimeout(ctx, enrollTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	var ask enrollRequest
	if err := json.NewDecoder(&limited{conn, maxEnrollBytes}).Decode(&ask); err != nil {
		return err
	}
	if ask.Time {
		response, err := k.tellTime(conn.ConnectionState())
		if err != nil {
			response = &enrollResponse{Refusal: err.Error()}
		}
		return json.NewEncoder(conn).Encode(response)
	}
	name, response, err := k.certify(ctx, conn, ask, admission)
	switch {
	case errors.Is(err, errNotReadmitted): // the leader has logged it, and the node keeps asking
		response, err = &enrollResponse{Refusal: err.Error(), Waiting: true}, nil
	case err != nil:
		response = &enrollResponse{Refusal: err.Error(), Elsewhere: errors.Is(err, errNoSecret) || errors.Is(err, ErrTryElsewhere)}
		response.RemovedFrom = k.cfg.removedFrom(conn.ConnectionState(), err)
		if k.cfg.Rejected != nil && ask.Token != "" && !response.Elsewhere {
			k.cfg.Rejected(command.NameOfID(name.Node), name.Site, err)
		}
	default:
		k.cfg.Log.Info("issued a node certificate", "for", name, "address", conn.RemoteAddr())
	}
	return errors.Join(err, json.NewEncoder(conn).Encode(response))
}

var errNoSecret = errors.New("this node cannot issue certificates, because it does not have the cluster secret")

func (k *Keeper) certify(ctx context.Context, conn *tls.Conn, ask enrollRequest, admission Admission) (name Name, response *enrollResponse, err error) {
	s, ok := k.source.(*secretSource)
	if !ok {
		return name, nil, errNoSecret
	}
	if k.cfg.Clock.Corrects() { // it could take an expired token or certificate for a valid one
		return name, nil, fmt.Errorf("%w: its host's clock is wrong", ErrTryElsewhere)
	}
	authorities := s.authorities.Load().withDates(k.cfg.Lifetime, ask.HTTPS)

	request, err := x509.ParseCertificateRequest(ask.Request)
	if err != nil {
		return name, nil, err
	}
	if err := request.CheckSignature(); err != nil {
		return name, nil, err
	}
	if name, err = NameOf(&x509.Certificate{URIs: request.URIs}); err != nil {
		return name, nil, err
	}

	// The certificate is exempt from lockouts up to the time in Cleared. Read that time before the
	// checks below, so that a lockout that arrives during the checks still applies to the
	// certificate.
	enrollment := command.Enrollment{Automatic: true}
	if enrollment.Cleared, err = admission.LatestLockout(); err != nil {
		return name, nil, err
	}

	now := k.Now()
	var token JoinToken
	var granted []string
	var expired *command.ExpiredNode
	if ask.Token != "" {
		if token, err = authorities.Accept(ask.Token, now); err != nil {
			return name, nil, err
		}
		if token.Site != name.Site || !allows(token.Role, name.Role) {
			return name, nil, fmt.Errorf("the join token is for %s at site %s, but %s is joining as %s at site %s",
				withArticle(token.Role), token.Site, name.Node, withArticle(name.Role), name.Site)
		}
		if err := k.checkVoterSite(name); err != nil {
			return name, nil, err
		}
		enrollment.Token, granted = token.ID, token.Hosts
	} else {
		had, dates, err := k.mayRenew(conn.ConnectionState(), name, admission)
		if err != nil {
			return name, nil, err
		}
		if dates != nil && dates.expired {
			from, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
			expired = &command.ExpiredNode{ID: had.Node, Site: had.Site, Expired: dates.until, Address: from}
		}
		leaf := conn.ConnectionState().PeerCertificates[0]
		previous := EnrollmentOf(leaf)
		enrollment.Predecessor, granted = k.cfg.predecessor(had.Node, previous, name.Node), hostsOf(leaf.DNSNames, leaf.IPAddresses)
		if previous.Cleared.After(enrollment.Cleared) {
			enrollment.Cleared = previous.Cleared
		}

		// Keep the join token's ID in the certificate until the node is a member, so that revoking
		// the token still takes effect. If the local replica lists the member, the replica also has
		// every revocation from before the member joined. In that case repeat CheckNode, because
		// the replica may have caught up only after mayRenew ran.
		if !k.cfg.isMember(had.Node) {
			enrollment.Token = previous.Token
		} else if err := admission.CheckNode(had.Credential(), previous); err != nil {
			return name, nil, err
		}
	}
	if err := admission.CheckNode(name.Credential(), enrollment); err != nil {
		return name, nil, err
	}

	checkHosts := func(hosts ...string) error {
		return cmp.Or(k.checkNames(name, hosts, granted, conn.RemoteAddr()), k.checkReserved(name, hosts, granted, conn.RemoteAddr()))
	}
	hosts := hostsOf(request.DNSNames, request.IPAddresses)
	if ask.OptionalAddresses {
		hosts = slices.DeleteFunc(hosts, func(host string) bool { return isAddress(host) && checkHosts(host) != nil })
	}
	if err := checkHosts(hosts...); err != nil {
		return name, nil, err
	}

	if expired != nil {
		if readmitted, err := k.cfg.Readmissions.Readmitted(ctx, *expired); err != nil || !readmitted {
			return name, nil, cmp.Or(err, errNotReadmitted)
		}
	}
	if ask.Token != "" { // This comes last, so that a rejected request does not use up the token.
		use := token.Record()
		use.UsedBy, use.UsedKey = name.Node, fmt.Sprintf("%x", sha256.Sum256(request.RawSubjectPublicKeyInfo))
		if err := admission.UseToken(ctx, use); err != nil {
			return name, nil, err
		}
	}

	chain, err := authorities.issue(request.PublicKey, name, enrollment, hosts, now)
	if err != nil {
		return name, nil, err
	}
	if expired == nil && k.cfg.Readmissions != nil {
		k.cfg.Readmissions.Renewed(ctx, name.Node)
	}
	if ask.HTTPS && name.Role != command.RoleVoter {
		k.issuedForHTTPS.Store(new(time.Now()))
	}

	response = &enrollResponse{Chain: chain}
	for _, a := range authorities {
		response.Authorities = append(response.Authorities, a.Cert.Raw)
	}
	return name, response, nil
}

// checkVoterSite rejects the use of a join token for a voter's certificate outside the home site. Such a
// node could not join, but its host would keep a certificate that site policies do not confine.
func (k *Keeper) checkVoterSite(name Name) error {
	if name.Role != command.RoleVoter || k.cfg.OwnCluster == nil {
		return nil
	}
	home := k.cfg.OwnCluster().HomeSite
	if home == "" && k.cfg.Role.MayVote() { // the cluster is still forming
		home = k.cfg.Site
	}
	switch home {
	case name.Site:
		return nil
	case k.cfg.Site:
		return fmt.Errorf("voters must be in the home site: %s is at site %s, but the home site is %s; start the node with --role learner and without --home",
			name.Node, name.Site, home)
	}
	// A remote node may have missed a promotion.
	return fmt.Errorf("%w: it does not know %s as the home site, where voters must be", ErrTryElsewhere, name.Site)
}

// checkNames rejects a certificate request whose names would let the requester impersonate a member
// of another site, whether toward other nodes or toward clients. The request's source address is
// always allowed, even if another member shares it, and so are the names in granted; see
// checkReserved.
func (k *Keeper) checkNames(name Name, hosts, granted []string, from net.Addr) error {
	if slices.ContainsFunc(hosts, func(host string) bool { return strings.Contains(host, "*") }) {
		return errors.New("a node certificate cannot contain wildcard host names")
	}
	if k.cfg.Cluster == nil {
		return nil
	}
	own, _, _ := net.SplitHostPort(from.String())
	for _, m := range k.cfg.Cluster() {
		if m.Site == name.Site {
			continue
		}
		if name.Node == m.Name || command.NameOfID(name.Node) == m.Name {
			return command.ErrOfAnotherSite(m)
		}
		host, _, _ := net.SplitHostPort(m.RaftAddr)
		elsewhere := host != own && host != "localhost" && !net.ParseIP(host).IsLoopback()
		if elsewhere && containsHost(hosts, host) && !containsHost(granted, host) {
			return fmt.Errorf("%s is the host of %s at site %s: give the node a host name and addresses of its own, or %s",
				host, m.Name, m.Site, allowHostAdvice(name, host))
		}
	}
	return nil
}

// mayRenew checks that the requester presented a certificate for the same node, and returns the name
// in it. It compares node names instead of IDs, because a node that rejoins keeps its name but gets a
// new ID.
//
// The certificate may have wrong dates, which mayRenew then returns. One that has expired needs a
// readmission, which a voter cannot get. One that is not yet valid was issued while a clock was ahead. It
// needs none, because it would become valid by itself.
func (k *Keeper) mayRenew(cs tls.ConnectionState, name Name, admission Admission) (had Name, dates *datesError, err error) {
	invalid := k.verify(cs)
	if dates, _ = errors.AsType[*datesError](invalid); invalid != nil && dates == nil {
		return had, nil, invalid
	}
	if had, err = NameOf(cs.PeerCertificates[0]); err != nil {
		return had, nil, err
	}
	if dates != nil && dates.expired && (had.Role == command.RoleVoter || k.cfg.Readmissions == nil) {
		return had, nil, invalid
	}
	if had.Site != name.Site || !allows(had.Role, name.Role) || command.NameOfID(had.Node) != command.NameOfID(name.Node) {
		return had, nil, fmt.Errorf("the certificate of %s cannot be used to request a certificate for %s", had, name)
	}
	return had, dates, admission.CheckNode(had.Credential(), EnrollmentOf(cs.PeerCertificates[0]))
}

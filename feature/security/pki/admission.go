package pki

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Admission is the cluster's replicated state about which nodes may connect and obtain certificates.
type Admission interface {
	// CheckNode returns an error if the holder of a certificate was removed or locked out.
	CheckNode(c command.Credential, e command.Enrollment) error
	// LatestLockout returns the time of the latest lockout that this node knows, or the zero time.
	LatestLockout() (time.Time, error)
	// UseToken returns an error if a join token was revoked or used up. Otherwise it records the use of a single-use token.
	UseToken(ctx context.Context, t command.JoinTokenRecord) error
}

// Readmissions is the cluster's record of which nodes may return with an expired certificate or a replaced CA.
type Readmissions interface {
	// Readmitted reports whether an operator has readmitted a node. If not, it records that the node is waiting.
	Readmitted(ctx context.Context, n command.ExpiredNode) (bool, error)
	// Renewed records that the node with the given ID is no longer waiting, if it was.
	Renewed(ctx context.Context, id string)
	// Lockouts returns the lockouts that this node knows, whose exposed CAs must not return.
	Lockouts() ([]command.Lockout, error)
}

// ErrTryElsewhere marks a temporary Admission error. Another node, or this node at a later time,
// may still issue the certificate.
var ErrTryElsewhere = errors.New("this node cannot issue the certificate now")

// enrollmentScheme is the scheme of the URI that holds a certificate's command.Enrollment. Earlier versions ignore it.
const enrollmentScheme = "holdfast-enrollment"

// enrollmentURI encodes e, and the real start of a backdated certificate unless that is zero.
func enrollmentURI(e command.Enrollment, start time.Time) *url.URL {
	values := url.Values{"cleared": {e.Cleared.UTC().Format(time.RFC3339Nano)}}
	if e.Predecessor != "" {
		values.Set("predecessor", e.Predecessor)
	}
	if e.Token != "" {
		values.Set("token", e.Token)
	}
	if !start.IsZero() {
		values.Set("start", start.UTC().Format(time.RFC3339))
	}
	return &url.URL{Scheme: enrollmentScheme, Opaque: values.Encode()}
}

// EnrollmentOf returns the origin of a verified certificate.
func EnrollmentOf(cert *x509.Certificate) command.Enrollment {
	e := command.Enrollment{Automatic: cert.Issuer.CommonName == caName}
	if !e.Automatic {
		e.Cleared = cert.NotBefore
		return e
	}
	// An invalid value leaves the time zero, so that all lockouts apply to the certificate.
	values := enrollmentValues(cert)
	e.Cleared, _ = time.Parse(time.RFC3339Nano, values.Get("cleared"))
	e.Predecessor, e.Token = values.Get("predecessor"), values.Get("token")
	return e
}

// enrollmentValues decodes a certificate's enrollmentURI, without any invalid values.
func enrollmentValues(cert *x509.Certificate) (values url.Values) {
	for _, u := range cert.URIs {
		if u.Scheme == enrollmentScheme {
			values, _ = url.ParseQuery(u.Opaque)
		}
	}
	return values
}

// isMember reports whether this node knows a member or a registered edge with the given ID.
func (c *Config) isMember(id string) bool {
	if c.IsEdge != nil && c.IsEdge(id) {
		return true
	}
	return c.Cluster != nil && slices.ContainsFunc(c.Cluster(), func(m command.Member) bool { return m.ID == id })
}

// predecessor returns the Enrollment.Predecessor field for a renewed certificate, which links the
// certificate to the ID that the node had before. The parameters had and e are the node ID and the
// enrollment in the old certificate, and next is the node ID in the new one. However often a node
// renews under new IDs, the result still refers to the original member, so removing that member
// invalidates all of the certificates.
func (c *Config) predecessor(had string, e command.Enrollment, next string) string {
	switch {
	case e.Predecessor != "" && !c.isMember(had):
		return e.Predecessor
	case had == next:
		return ""
	}
	return had
}

// hostsOf returns the DNS names and IP addresses of a certificate or a certificate request.
func hostsOf(names []string, addresses []net.IP) []string {
	hosts := slices.Clone(names)
	for _, ip := range addresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}

// splitHosts separates hosts into DNS names and IP addresses, and drops empty strings.
func splitHosts(hosts []string) (names []string, addresses []net.IP) {
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			addresses = append(addresses, ip)
		} else if host != "" {
			names = append(names, host)
		}
	}
	return names, addresses
}

func isAddress(host string) bool { return net.ParseIP(host) != nil }

func containsHost(hosts []string, host string) bool {
	return slices.ContainsFunc(hosts, func(h string) bool { return canonicalHost(h) == canonicalHost(host) })
}

func canonicalHost(host string) string {
	if ip := net.ParseIP(host); ip != nil {
		return ip.String()
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// reserveHosts remembers the host names in a verified voter's certificate.
func (k *Keeper) reserveHosts(owner Name, cert *x509.Certificate) {
	if owner.Role != command.RoleVoter {
		return
	}
	for _, host := range hostsOf(cert.DNSNames, cert.IPAddresses) {
		k.reserved.Store(reservation{canonicalHost(host), owner.Site}, true)
	}
}

// reservation is a host name under which a voter at the given site serves clients.
type reservation struct{ host, site string }

// checkReserved rejects a certificate request for a host name under which clients reach another
// site, such as the name of that site's load balancer. The names in the granted slice are exempt:
// they are allowed by the join token, or were in the node's previous certificate.
func (k *Keeper) checkReserved(name Name, hosts, granted []string, from net.Addr) error {
	owners := map[string]string{}
	k.reserved.Range(func(key, _ any) bool {
		if r := key.(reservation); r.site != name.Site {
			owners[r.host] = r.site
		}
		return true
	})
	if k.cfg.Cluster != nil {
		for _, m := range k.cfg.Cluster() {
			if host, _, err := net.SplitHostPort(m.HTTPAddr); err == nil && m.Site != name.Site {
				owners[canonicalHost(host)] = m.Site
			}
		}
	}
	source, _, _ := net.SplitHostPort(from.String())
	shared := append([]string{"localhost", source}, granted...)
	// Allow this machine's host name where the requester may legitimately have it too. Nodes on the
	// same machine share the name, and machines made from one image often share an unqualified
	// name.
	if machine, err := os.Hostname(); err == nil && (!strings.Contains(machine, ".") || net.ParseIP(source).IsLoopback()) {
		shared = append(shared, machine)
	}
	for _, host := range shared {
		delete(owners, canonicalHost(host))
	}
	for _, host := range hosts {
		if site, taken := owners[canonicalHost(host)]; taken && !net.ParseIP(host).IsLoopback() {
			return fmt.Errorf("clients reach site %s at %s: remove the name from this node, or %s", site, host, allowHostAdvice(name, host))
		}
	}
	return nil
}

// allowHostAdvice says how a node gets a certificate with hosts that another site uses.
func allowHostAdvice(node Name, hosts string) string {
	const format = "restart it with a token from 'holdfast operator join-token --site %s --role %s --single-use --allow-host %s'"
	return fmt.Sprintf(format, node.Site, node.Role, hosts)
}

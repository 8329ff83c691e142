// Package pki issues, renews and verifies the certificates with which nodes authenticate each
// other.
//
// A node's Keeper gets its certificate from one of three sources. A node that has the cluster
// secret derives the cluster's CA (Authority) from it and signs its own certificate. A node without
// the secret enrolls with a node that has it, using a JoinToken the first time. Alternatively, the
// certificate comes from files that an external PKI manages.
package pki

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// scheme is the scheme of the URI that identifies a node in its certificate:
// holdfast://SITE/ROLE/NODE.
const scheme = "holdfast"

// Name is the identity of a node as stated in its certificate.
type Name struct {
	Site string
	// Role is RoleVoter if the node may vote and lead, RoleLearner if it may only be a member without
	// a vote, and RoleEdge if it may not be a member.
	Role command.Role
	// Node is the node's ID. Externally issued certificates may have the node's name instead.
	Node string
}

// URI returns the name in the form of a subject alternative name.
func (n Name) URI() *url.URL {
	u := &url.URL{Scheme: scheme, Host: n.Site, Path: "/" + string(n.Role) + "/" + n.Node}
	if slices.Contains(strings.Split(n.Site, "."), "") { // X.509 allows no empty labels in the host of a URI
		u.Host, u.RawQuery = "", url.Values{"site": {n.Site}}.Encode()
	}
	return u
}

// String implements fmt.Stringer.
func (n Name) String() string { return n.URI().String() }

// Credential returns the identity that a certificate with this name proves.
func (n Name) Credential() command.Credential {
	return command.Credential{Site: n.Site, Node: n.Node, Votes: n.Role == command.RoleVoter, Edge: n.Role == command.RoleEdge}
}

// roles lists the roles of certificates and join tokens. Each one allows all that those before it do.
var roles = []command.Role{command.RoleEdge, command.RoleLearner, command.RoleVoter}

// allows reports whether a certificate or a join token for one role is also good for another.
func allows(held, wanted command.Role) bool {
	return slices.Contains(roles[:slices.Index(roles, held)+1], wanted)
}

// withArticle returns "a voter", "a learner" or "an edge".
func withArticle(role command.Role) string {
	if role == command.RoleEdge {
		return "an edge"
	}
	return "a " + string(role)
}

// errNameless is the error for a certificate that has no holdfast URI.
var errNameless = errors.New("the certificate does not identify a node: its subject alternative names must include a URI of the form holdfast://SITE/ROLE/NODE, where ROLE is voter, learner or edge")

// NameOf returns the node identity in a certificate.
func NameOf(cert *x509.Certificate) (Name, error) {
	for _, u := range cert.URIs {
		if u.Scheme == scheme {
			return parseName(u)
		}
	}
	return Name{}, errNameless
}

func parseName(u *url.URL) (Name, error) {
	role, node, ok := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	n := Name{Site: cmp.Or(u.Host, u.Query().Get("site")), Role: command.Role(role), Node: node}
	namesNode := ok && n.Node != "" && !strings.Contains(node, "/")
	if !namesNode || n.Site == "" || !slices.Contains(roles, n.Role) {
		return Name{}, fmt.Errorf("the certificate's name %s is not of the form holdfast://SITE/ROLE/NODE, where ROLE is voter, learner or edge", u)
	}
	return n, nil
}

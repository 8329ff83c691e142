// Package pki makes and keeps the certificates with which nodes know each other: by an authority
// of the cluster's own, which follows from one secret, or from files of somebody else's.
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

// scheme is that of the URI by which a certificate names a node: holdfast://SITE/ROLE/NODE.
const scheme = "holdfast"

// Name is what a certificate says of a node.
type Name struct {
	Site string
	// Role is RoleVoter for who may vote and lead, and RoleLearner for who may not.
	Role command.Role
	// Node is the node's id, or its name in certificates that others make.
	Node string
}

// URI is the name as a certificate has it.
func (n Name) URI() *url.URL {
	u := &url.URL{Scheme: scheme, Host: n.Site, Path: "/" + string(n.Role) + "/" + n.Node}
	if slices.Contains(strings.Split(n.Site, "."), "") { // X.509 allows no empty labels in the host of a URI
		u.Host, u.RawQuery = "", url.Values{"site": {n.Site}}.Encode()
	}
	return u
}

// String implements fmt.Stringer.
func (n Name) String() string { return n.URI().String() }

// Credential is what the name proves of a node.
func (n Name) Credential() command.Credential {
	return command.Credential{Site: n.Site, Node: n.Node, Votes: n.Role == command.RoleVoter}
}

// errNameless says what a certificate lacks.
var errNameless = errors.New("the certificate names no node: it needs a URI like holdfast://SITE/ROLE/NODE among its subject alternative names, ROLE being voter or learner")

// NameOf is the node that a certificate names.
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
	if !ok || n.Site == "" || n.Node == "" || strings.Contains(node, "/") || n.Role != command.RoleVoter && n.Role != command.RoleLearner {
		return Name{}, fmt.Errorf("the certificate's name %s is not of the form holdfast://SITE/ROLE/NODE, ROLE being voter or learner", u)
	}
	return n, nil
}

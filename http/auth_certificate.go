package http

import (
	"context"
	"crypto/tls"
	"net"
	nethttp "net/http"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/internal/security/acl"
)

// secured is what a connection with TLS knows of its client, once it has read something.
type secured interface{ ConnectionState() tls.ConnectionState }

// securedKey is the key under which the context of a request has its connection, if that is secured.
type securedKey struct{}

// withConn has the requests of a connection know of its TLS.
func withConn(ctx context.Context, c net.Conn) context.Context {
	for {
		if s, ok := c.(secured); ok {
			return context.WithValue(ctx, securedKey{}, s)
		}
		outer, ok := c.(interface{ NetConn() net.Conn })
		if !ok {
			return ctx
		}
		c = outer.NetConn()
	}
}

// certifiedNames are the names in the client's certificate, if an authority that this node trusts has signed it: that of
// its subject, and those of hosts, people and URIs.
func certifiedNames(ctx context.Context) []string {
	s, ok := ctx.Value(securedKey{}).(secured)
	if !ok {
		return nil
	}
	state := s.ConnectionState()
	if len(state.VerifiedChains) == 0 {
		return nil
	}
	leaf := state.PeerCertificates[0]
	var names []string
	if leaf.Subject.CommonName != "" {
		names = append(names, leaf.Subject.CommonName)
	}
	names = append(append(names, leaf.DNSNames...), leaf.EmailAddresses...)
	for _, u := range leaf.URIs {
		names = append(names, u.String())
	}
	return names
}

// seekPatience is how long a request waits to hear from the leader whether its certificate has a token. At a
// remote site it waits two round trips more.
const seekPatience = 2 * time.Second

// seekCertificate asks the leader about a certificate that has no token here, before anything is refused or hidden from
// its client. Without an answer the client stays anonymous.
func (g *guard) seekCertificate(rt *route) error {
	if g.who().Accessor != acl.Anonymous || g.x.secret() != "" {
		return nil
	}
	names := certifiedNames(g.x.r.Context())
	if len(names) == 0 || g.surelyAllowed(rt) {
		return nil
	}
	ctx, cancel := context.WithTimeout(g.x.r.Context(), seekPatience+2*g.x.s.status.Status().RoundTrip)
	defer cancel()
	if g.x.s.tokens.SeekCertificate(ctx, names) {
		g.admitted.Store(nil)
	}
	return g.identify()
}

// surelyAllowed reports whether the token may do all that the request can ask for, whatever its body says.
func (g *guard) surelyAllowed(rt *route) bool {
	x, who, access := g.x, g.who(), acl.Write
	if rt.method == nethttp.MethodGet {
		access = acl.Read
	}
	switch x.base {
	case "/v1/kv", "/v1/history":
		if !x.q.has(paramRecurse) && !x.q.has(paramKeys) && !x.q.has(paramCount) {
			return who.May(access, acl.Key, x.named())
		}
		fallthrough
	case "/v1/bulk", "/v1/changes":
		return who.DecideTree(access, acl.Key, x.named()).Allowed
	case "/v1/txn":
		return who.DecideTree(access, acl.Key, "").Allowed
	}
	if strings.HasPrefix(x.base, "/v1/session/") {
		return who.DecideTree(access, acl.Session, "").Allowed
	}
	return rt.rule != ruleData && g.satisfies(rt.rule) == nil
}

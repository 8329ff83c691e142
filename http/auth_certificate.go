package http

import (
	"context"
	"crypto/tls"
	"net"
	nethttp "net/http"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/internal/acl"
)

// tlsConn is a connection that uses TLS. Its state is complete after the first read.
type tlsConn interface{ ConnectionState() tls.ConnectionState }

// tlsConnKey is the context key for the tlsConn of a request.
type tlsConnKey struct{}

// withConn adds the counted connection and the TLS connection that c wraps, if it does, to ctx.
func withConn(ctx context.Context, c net.Conn) context.Context {
	for {
		if counted, ok := c.(*countedConn); ok {
			ctx = context.WithValue(ctx, connectionKey{}, counted)
		}
		if s, ok := c.(tlsConn); ok {
			return context.WithValue(ctx, tlsConnKey{}, s)
		}
		outer, ok := c.(interface{ NetConn() net.Conn })
		if !ok {
			return ctx
		}
		c = outer.NetConn()
	}
}

// IsEncrypted reports whether the request has arrived over TLS.
func (x *Exchange) IsEncrypted() bool { return x.Context().Value(tlsConnKey{}) != nil }

// certifiedNames returns the common name, DNS names, email addresses and URIs in the client's
// certificate. It returns nil unless the certificate was signed by a CA that this node trusts.
func certifiedNames(ctx context.Context) []string {
	s, ok := ctx.Value(tlsConnKey{}).(tlsConn)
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

// certLookupTimeout is how long a request waits for the leader to say whether a client certificate
// is mapped to a token. Two round trips to the leader are added to it.
const certLookupTimeout = 2 * time.Second

// lookUpCertificate asks the leader about a client certificate that the local state does not map to
// a token, because the mapping may be new. It runs before the request is denied or its results are
// filtered. If the leader does not respond, the client remains anonymous.
func (tok *requestToken) lookUpCertificate(rt *route) error {
	if tok.guard.Identity().Accessor != acl.Anonymous || tok.x.Secret() != "" {
		return nil
	}
	names := certifiedNames(tok.x.Context())
	if len(names) == 0 || tok.surelyAllowed(rt) {
		return nil
	}
	ctx, cancel := context.WithTimeout(tok.x.Context(), certLookupTimeout+2*tok.x.s.status.Status().RoundTrip)
	defer cancel()
	if tok.x.s.tokens.SeekCertificate(ctx, names) {
		tok.admitted.Store(nil)
	}
	return tok.Identify()
}

// surelyAllowed reports whether the token allows the request regardless of the contents of its
// body.
func (tok *requestToken) surelyAllowed(rt *route) bool {
	x, who, access := tok.x, tok.guard.Identity(), acl.Write
	if rt.method == nethttp.MethodGet {
		access = acl.Read
	}
	switch x.base {
	case "/v1/kv", "/v1/history":
		if !x.Query.Has(ParamRecurse) && !x.Query.Has(ParamKeys) && !x.Query.Has(ParamCount) {
			return who.May(access, acl.Key, x.PathArg())
		}
		fallthrough
	case "/v1/bulk", "/v1/changes", "/v1/deploy":
		return who.DecideTree(access, acl.Key, x.PathArg()).Allowed
	case "/v1/txn":
		return who.DecideTree(access, acl.Key, "").Allowed
	}
	if strings.HasPrefix(x.base, "/v1/session/") {
		return who.DecideTree(access, acl.Session, "").Allowed
	}
	return rt.rule != RuleData && tok.satisfies(rt.rule) == nil
}

package http

import (
	"cmp"

	"github.com/holdfast-db/holdfast/internal/provenance"
)

// LoginSite applies the rules of checkTokenSite to a login. It works in two steps, because only the leader
// knows whether the token is bound to this site, or has a root prefix with {site}.
type LoginSite struct {
	x *Exchange
	// named is the site after the auth method, and expected the value of headerRootSite.
	named, expected string
	// rootErr rejects a token with {site} in its root prefix, and scopeErr also one that is bound to this site.
	rootErr, scopeErr error
}

// CheckLoginSite rejects a login that names another site. Otherwise it notes in l which tokens the client must not get.
func (x *Exchange) CheckLoginSite(named string, l *provenance.Login) (*LoginSite, error) {
	if err := x.checkNamedSite(named); err != nil {
		return nil, err
	}
	s := &LoginSite{x: x, named: named, expected: headerValue(x.Request.Header, headerRootSite)}
	if named == "" {
		s.rootErr = x.requireRootSite("name of the auth method")
		if s.expected == unknownRootSite {
			s.scopeErr = refusedHere("", "the auth method binds tokens to the site of the login, and the client's first address, which decides its site, "+
				"did not serve the login; to use another node of the same site, name the site with --root-site (RootSite in the Go client)")
		}
	}
	s.scopeErr = cmp.Or(s.scopeErr, x.checkExpectedSite())
	l.RefusesSiteRoot, l.RefusesSiteScope = cmp.Or(s.rootErr, s.scopeErr) != nil, s.scopeErr != nil
	return s, nil
}

// Confirm names this site in the response, or rejects the login. Call it if the token is bound to this site,
// or has a root prefix with {site}, which perSite indicates.
func (s *LoginSite) Confirm(perSite bool) (err error) {
	if s.named == "" && (s.expected == unknownRootSite || s.expected == firstRootSite) {
		s.x.describeSite()
	}
	if perSite {
		err = s.rootErr
	}
	if err = cmp.Or(err, s.scopeErr); err == nil {
		s.x.SetHeader(headerRootSite, s.x.s.status.Status().Site)
	}
	return err
}

// IsTracked reports whether the client keeps track of its site.
func (s *LoginSite) IsTracked() bool { return s.expected != "" }

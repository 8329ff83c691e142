package http

import (
	"fmt"
	nethttp "net/http"
	"strings"
)

// A token with {site} in its root prefix has other keys under the same names at each site. So that
// failing over cannot give a client another site's keys, each request must say which site it means:
// in headerRootSite, or after an @ in its secret or in the auth method of its login.
//
// If only a token's policies have {site}, it has another site's rights elsewhere, and a listing returns that
// site's keys. The same rules apply, except to a direct request without headerRootSite. Its client has chosen
// this node, and refusing it would let one edit of a policy lock out all of Consul's clients.

// headerRootSite names the site that {site} stands for in the root prefix of a request's token. A
// client returns it with its later requests.
const headerRootSite = "X-Holdfast-Root-Site"

// The values of headerRootSite from a client that has not yet learned its site.
const (
	// firstRootSite means that this node is the client's first address, and so decides its site.
	firstRootSite = "*"
	// unknownRootSite means that the client has failed over.
	unknownRootSite = "?"
)

// cutSite splits SECRET@SITE. Any other text is returned whole, because a mirror may forward it to
// a cluster whose secrets are not UUIDs.
func cutSite(presented string) (secret, site string) {
	if secret, site, found := strings.Cut(presented, "@"); found && uuidForm.MatchString(secret) {
		return secret, site
	}
	return presented, ""
}

// checkTokenSite rejects the request if its token may be meant for another site.
func (x *exchange) checkTokenSite() error {
	_, named := cutSite(x.presentedSecret())
	if err := x.checkNamedSite(named); err != nil {
		return err
	}
	who := x.identity()
	if !who.DependsOnSite() || !who.PerSite && headerValue(x.r.Header, headerRootSite) == "" && !proxied(x.r.Header) {
		return nil
	}
	if named == "" && !who.IsForOneSite() {
		if err := x.requireRootSite("token's secret"); err != nil {
			return err
		}
	}
	return x.checkRootSite()
}

// checkNamedSite rejects the request if the client has named a site, and this node is at another.
func (x *exchange) checkNamedSite(named string) error {
	if named == "" {
		return nil
	}
	if site := x.s.status.Status().Site; named != site {
		return refusedHere("send the request to a node at the client's own site", "the client uses the keys of site %.80q, and this node is at site %s", named, site)
	}
	return nil
}

// requireRootSite rejects the request unless its header says which site the client means. credential
// says to what the client can append its site instead.
func (x *exchange) requireRootSite(credential string) error {
	const hint = "the CLI also takes the site from --root-site, and the Go client from RootSite"
	// The texts have a remedy too, because Consul's clients get no hint.
	switch expected := headerValue(x.r.Header, headerRootSite); {
	case expected == unknownRootSite:
		return refusedHere(hint, "the token has other keys at each site, and the client's first address, which decides its site, "+
			"did not respond; append @ and the name of the client's own site to the %s", credential)
	case expected == "", expected == firstRootSite && proxied(x.r.Header): // a proxy may lead to another site each time
		return refusedHere(hint, "the token has other keys at each site, and the request names no site; "+
			"if the client belongs to this one, append @%s to the %s", x.s.status.Status().Site, credential)
	}
	return nil
}

// checkRootSite sets headerRootSite, or rejects the request if its header names another site. It must
// only be called for a token that uses {site}.
func (x *exchange) checkRootSite() error {
	if err := x.checkExpectedSite(); err != nil {
		return err
	}
	x.setHeader(headerRootSite, x.s.status.Status().Site)
	return nil
}

// checkExpectedSite rejects the request if headerRootSite names another site.
func (x *exchange) checkExpectedSite() error {
	if expected := headerValue(x.r.Header, headerRootSite); expected != firstRootSite && expected != unknownRootSite {
		return x.checkNamedSite(expected)
	}
	return nil
}

// refusedHere returns a denial after which a client can try its next address.
func refusedHere(hint, format string, args ...any) error {
	return &problem{status: nethttp.StatusForbidden, code: codeForbidden, local: true, text: "Permission denied: " + fmt.Sprintf(format, args...), hint: hint}
}

package http

import (
	nethttp "net/http"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
)

// A token with {site} in its root prefix has other keys under the same names at each site. So that
// failing over cannot give a client another site's keys, each request must say which site it means:
// in headerRootSite, or after an @ in its secret or in the auth method of its login.
//
// If only a token's policies have {site}, it has another site's rights elsewhere, and a listing returns that
// site's keys. Only such listings must name a site, except in a direct request without headerRootSite. Its client
// has chosen this node, and refusing it would let one edit of a policy lock out all of Consul's clients.
// A client that has named another site in headerRootSite is served if both sites would give it the same result.

// headerRootSite names the site that {site} stands for in the root prefix of a request's token. A
// client returns it with its later requests.
const headerRootSite = "X-Holdfast-Root-Site"

// headerSiteNodes holds this node's site, its advertised address, and those of the site's other nodes.
// It lets a client find the site of a first address that is down.
const headerSiteNodes = "X-Holdfast-Site-Nodes"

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
func (x *Exchange) checkTokenSite(rt *route) error {
	_, named := cutSite(x.presentedSecret())
	if err := x.checkNamedSite(named); err != nil {
		return err
	}
	who := x.Identity()
	if !who.DependsOnSite() || (!who.PerSite && headerValue(x.Request.Header, headerRootSite) == "" && !proxied(x.Request.Header)) {
		return nil
	}
	if named == "" && !who.IsForOneSite() {
		return x.checkUnnamedSite(rt)
	}
	return x.checkRootSite()
}

// checkUnnamedSite is checkTokenSite for a token that is valid at several sites, and whose secret names none.
func (x *Exchange) checkUnnamedSite(rt *route) error {
	expected, hasRoot := headerValue(x.Request.Header, headerRootSite), x.Identity().PerSite
	if here := x.s.status.Status().Site; !hasRoot && expected != here && siterules.NamePattern.MatchString(expected) {
		x.guard.Visit, x.guard.WrongSite = x.Identity().VisitFrom(expected, here), x.checkExpectedSite()
		if x.listsOtherwise(rt, x.guard.Visit) {
			return x.guard.WrongSite
		}
		return nil // The guard compares the permissions for each key and session that the request names.
	}
	lists := !hasRoot && x.listsBySite(rt)
	if expected == unknownRootSite || (expected == firstRootSite && hasRoot) || lists {
		x.describeSite()
	}
	switch err := x.requireRootSite("token's secret"); {
	case err == nil:
		return x.checkRootSite()
	case hasRoot || lists:
		return err
	}
	return nil // The response names no site, because the client may belong to another.
}

// listsBySite reports whether {site} in the token's policies can select what the request returns.
// Any other request names its keys, so a site either denies it or gives it the same meaning.
func (x *Exchange) listsBySite(rt *route) bool {
	switch {
	case rt.path == "/v1/session/list", rt.path == quotasPath, rt.path == SchemasPath:
		return true
	case !x.listsKeys(rt):
		return false
	}
	who := x.Identity()
	prefix := who.Root + x.PathArg()
	if x.listsAll(who.Authorizer, prefix) {
		return false
	}
	return who.ListsBySite(prefix, x.s.status.Status().Site)
}

// listsOtherwise is listsBySite for a client that is known to belong to another site.
func (x *Exchange) listsOtherwise(rt *route, v *acl.Visit) bool {
	switch {
	case rt.path == "/v1/session/list", rt.path == quotasPath, rt.path == SchemasPath, rt.path == "/v1/internal/acl/authorize":
		return true
	case rt.method == nethttp.MethodGet && strings.HasPrefix(rt.path, "/v1/session/"):
		return v.Differs(acl.Session, "") // A hidden session would seem to have expired.
	case !x.listsKeys(rt):
		return false
	}
	who := x.Identity()
	prefix := who.Root + x.PathArg()
	return v.Differs(acl.Key, prefix) && (!x.listsAll(who.Authorizer, prefix) || !x.listsAll(v.Authorizer, prefix))
}

// listsKeys reports whether the request selects its keys by a prefix.
func (x *Exchange) listsKeys(rt *route) bool {
	if rt.method == nethttp.MethodPut && rt.path == "/v1/bulk/*prefix" {
		return false
	}
	return strings.HasSuffix(rt.path, "*prefix") || x.Query.Has(ParamRecurse) || x.Query.Has(ParamKeys) || x.Query.Has(ParamCount)
}

// listsAll reports whether the request leaves out no key under prefix, given these permissions.
func (x *Exchange) listsAll(a *acl.Authorizer, prefix string) bool {
	allowed, uniform := a.Uniform(acl.Read, acl.Key, prefix)
	return allowed && uniform && !x.Query.Has(ParamHeld)
}

// describeSite sets headerSiteNodes. It reads the local replica, so it works at a site that is cut off.
func (x *Exchange) describeSite() {
	self := x.s.status.Status()
	if self.HTTPAddr == "" || proxied(x.Request.Header) {
		return
	}
	fields := []string{self.Site, self.HTTPAddr}
	add := func(site, address string) {
		if site == self.Site && address != self.HTTPAddr {
			fields = append(fields, address)
		}
	}
	// An incomplete list only keeps the client from learning its site.
	_ = x.s.ReadTokens(x.Context(), false, func(v command.View) error {
		if !x.s.IsEdge() { // A member would have to decode the edges of all sites.
			members, err := v.Members()
			for _, m := range members {
				add(m.Site, m.HTTPAddr)
			}
			return err
		}
		edges, err := edgeinfo.ReadEdges(v)
		for _, e := range edges {
			add(e.Site, e.HTTP)
		}
		return err
	})
	x.SetHeader(headerSiteNodes, strings.Join(fields, " "))
}

// checkNamedSite rejects the request if the client has named a site, and this node is at another.
func (x *Exchange) checkNamedSite(named string) error {
	if named == "" {
		return nil
	}
	if site := x.s.status.Status().Site; named != site {
		return refusedHere("send the request to a node at the client's own site",
			"the client uses the keys of site %.80q, and this node is at site %s", named, site).
			Because(command.ReasonOtherSite)
	}
	return nil
}

// requireRootSite rejects the request unless its header says which site the client means. credential
// says to what the client can append its site instead.
func (x *Exchange) requireRootSite(credential string) error {
	const hint = "the CLI also takes the site from --root-site, and the Go client from RootSite"
	// The texts have a remedy too, because Consul's clients get no hint.
	switch expected := headerValue(x.Request.Header, headerRootSite); {
	case expected == unknownRootSite:
		return refusedHere(hint, "the token has other keys at each site, and the client's first address, which decides its site, "+
			"did not respond; append @ and the name of the client's own site to the %s", credential)
	case expected == "", expected == firstRootSite && proxied(x.Request.Header): // a proxy may lead to another site each time
		return refusedHere(hint, "the token has other keys at each site, and the request names no site; "+
			"if the client belongs to this one, append @%s to the %s", x.s.status.Status().Site, credential)
	}
	return nil
}

// checkRootSite sets headerRootSite, or rejects the request if its header names another site. It must
// only be called for a token that uses {site}.
func (x *Exchange) checkRootSite() error {
	if err := x.checkExpectedSite(); err != nil {
		return err
	}
	x.SetHeader(headerRootSite, x.s.status.Status().Site)
	return nil
}

// checkExpectedSite rejects the request if headerRootSite names another site.
func (x *Exchange) checkExpectedSite() error {
	if expected := headerValue(x.Request.Header, headerRootSite); expected != firstRootSite && expected != unknownRootSite {
		return x.checkNamedSite(expected)
	}
	return nil
}

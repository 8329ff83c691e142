package http

import (
	"fmt"
	nethttp "net/http"

	"github.com/holdfast-db/holdfast/internal/security/acl"
)

// headerRootSite names the site that {site} stands for in the root prefix of a request's token. A
// client returns it with its later requests, so that failing over cannot give it another site's keys.
const headerRootSite = "X-Holdfast-Root-Site"

// unknownRootSite is the value of headerRootSite from a client that has failed over before it has
// learned its site.
const unknownRootSite = "?"

// checkRootSite sets headerRootSite, or rejects the request if the client may expect another site. It
// must only be called for a token whose root prefix has {site}.
func (x *exchange) checkRootSite(t *acl.Token) error {
	site := x.s.status.Status().Site
	switch expected := headerValue(x.r.Header, headerRootSite); {
	case expected == "", expected == site, expected == unknownRootSite && t.IsForOneSite():
	case expected == unknownRootSite:
		return &problem{
			status: nethttp.StatusForbidden, code: codeForbidden, local: true,
			text: fmt.Sprintf("Permission denied: the client's first address has not served it, and this node at site %s may have other keys under the token's root prefix", site),
			hint: "to let the client fail over within its site, name that site with --root-site (RootSite in the Go client)",
		}
	default:
		return &problem{
			status: nethttp.StatusForbidden, code: codeForbidden, local: true,
			text: fmt.Sprintf("Permission denied: the client uses the keys of site %.80q, and at site %s its token's root prefix has other keys", expected, site),
			hint: "send the request to a node at the client's own site",
		}
	}
	x.setHeader(headerRootSite, site)
	return nil
}

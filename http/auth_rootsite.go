package http

import (
	"fmt"
	nethttp "net/http"
)

// headerRootSite names the site that {site} stands for in the root prefix of a request's token. A
// client returns it with its later requests, so that failing over cannot give it another site's keys.
const headerRootSite = "X-Holdfast-Root-Site"

// checkRootSite sets headerRootSite, or rejects the request if the client expects another site. It
// must only be called for a token whose root prefix has {site}.
func (x *exchange) checkRootSite() error {
	site := x.s.status.Status().Site
	if expected := headerValue(x.r.Header, headerRootSite); expected != "" && expected != site {
		return &problem{
			status: nethttp.StatusForbidden, code: codeForbidden, local: true,
			text: fmt.Sprintf("Permission denied: the client uses the keys of site %.80q, and at site %s its token's root prefix has other keys", expected, site),
			hint: "send the request to a node at the client's own site",
		}
	}
	x.setHeader(headerRootSite, site)
	return nil
}

package provenance

import (
	"context"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// EdgeOrigin names the edge that received a request from a client. The member that serves the edge
// has verified the site, and passes the origin to the leader, which authorizes the request for
// that site.
type EdgeOrigin struct{ Node, Site string }

// WithEdge returns a context whose requests to the leader are made on behalf of an edge.
func WithEdge(ctx context.Context, o EdgeOrigin) context.Context {
	return &valueContext[EdgeOrigin]{ctx, o}
}

// EdgeIn returns the edge on whose behalf ctx makes requests, or nil.
func EdgeIn(ctx context.Context) *EdgeOrigin { return valueIn[EdgeOrigin](ctx) }

// CheckFeeder returns command.ErrForbidden if a member may not feed the edges of a site. A member that feeds
// an edge acts for that site, so it must not gain rights by doing so. A voter has all rights anyway.
// policy is the one that applies to the member's own site, or nil.
func CheckFeeder(feeder command.Member, voter bool, policy *command.SitePolicy, site string, members []command.Member) error {
	switch {
	case voter:
	case policy.RestrictsMembers():
		return command.ErrForbidden.With("%s may not feed edges, because the site policy %q restricts its site %s; connect the edge to a node at another site",
			feeder.Name, policy.Site, feeder.Site)
	case site != feeder.Site && slices.ContainsFunc(members, func(m command.Member) bool { return m.Site == site }):
		return command.ErrForbidden.With("%s may not feed the edges of site %s, which has members of its own; connect the edge to one of those, or to a voter",
			feeder.Name, site)
	}
	return nil
}

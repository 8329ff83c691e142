package health

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// edgeConditions returns the conditions of the edges and their sites.
func edgeConditions(all command.Edges) (list []command.Condition) {
	bySite, doubt := map[string][]command.Edge{}, ""
	for _, e := range all.Edges {
		bySite[e.Site] = append(bySite[e.Site], e)
	}
	if len(all.Silent) > 0 {
		doubt = "; " + strings.Join(all.Silent, " and ") + " could not be asked"
	}
	for site, edges := range bySite {
		list = append(list, ofEdgeSite(site, edges, doubt)...)
	}
	return list
}

// ofEdgeSite returns the conditions of one site's edges. doubt ends the cause of each lost contact.
func ofEdgeSite(site string, edges []command.Edge, doubt string) (list []command.Condition) {
	var direct []string
	silence := -1.0
	for _, e := range edges {
		if e.LastContact >= 0 && (silence < 0 || e.LastContact < silence) {
			silence = e.LastContact
		}
		switch at := condition.Node(e.Name, site); {
		case e.Cloned:
			list = append(list, condition.EdgeCloned.At(at, "%s", e.Problem))
		case !e.Connected():
			list = append(list, lasting(condition.EdgeUnreachable.At(at, "%s has lost its connection to %s%s",
				e.Name, cmp.Or(e.Upstream, "the cluster"), doubt), e.LastContact))
		default:
			list = append(list, OfNode(at, command.ReplicaStatus{Mode: string(command.RoleEdge), Status: e.State, Problem: e.Problem, Health: e.Health})...)
			if e.Staleness < 0 || e.Staleness > maxReplicaAge.Seconds() {
				list = append(list, condition.ReplicaStale.At(at, "it may be more than %v behind the leader", maxReplicaAge))
			}
			if e.State != command.EdgePaused && e.Upstream != "" && !slices.ContainsFunc(edges, func(o command.Edge) bool { return o.Name == e.Upstream }) {
				direct = append(direct, e.Name)
			}
		}
	}
	if len(direct) > 1 {
		list = append(list, condition.SiteSplit.At(condition.Site(site), "%s each have a link to a member", strings.Join(direct, ", ")))
	}
	if !slices.ContainsFunc(edges, command.Edge.Connected) {
		if silence < 0 {
			doubt += "; no running member has heard from the site"
		}
		c := condition.SiteUnreachable.At(condition.Site(site), "no member has a connection from its %s%s", units.Plural(len(edges), "edge"), doubt)
		list = append(list, lasting(c, silence))
	}
	return list
}

package sitescmd

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
)

// stateCloned is shown in place of the state of a cloned edge, which describes only one of its hosts.
const stateCloned = "cloned"

// stateStale is shown for an edge that has caught up with its upstream, but is not known to be current,
// as when that upstream is cut off from the leader.
const stateStale = "stale"

func stateOf(e command.Edge) string {
	if e.Cloned {
		return stateCloned
	}
	if e.State == command.EdgeLevel && display.IsStale(e.Staleness) {
		return stateStale
	}
	return e.State
}

// edgeSite holds the edges of one site. It is never empty.
type edgeSite []command.Edge

// edgeSitesOf groups edges that are ordered by site.
func edgeSitesOf(edges []command.Edge) (sites []edgeSite) {
	for i, e := range edges {
		if i == 0 || e.Site != edges[i-1].Site {
			sites = append(sites, nil)
		}
		sites[len(sites)-1] = append(sites[len(sites)-1], e)
	}
	return sites
}

func (s edgeSite) name() string { return s[0].Site }

// relayOf returns the edge of the site that feeds e, or nil if there is none.
func (s edgeSite) relayOf(e *command.Edge) *command.Edge {
	if i := slices.IndexFunc(s, func(relay command.Edge) bool { return relay.Name == e.Upstream }); i >= 0 {
		return &s[i]
	}
	return nil
}

// walk calls fn for each edge, directly followed by the edges that it feeds.
func (s edgeSite) walk(fn func(command.Edge)) {
	seen := map[string]bool{}
	var visit func(e command.Edge)
	visit = func(e command.Edge) {
		if seen[e.Name] {
			return
		}
		seen[e.Name] = true
		fn(e)
		for _, fed := range s {
			if fed.Upstream == e.Name {
				visit(fed)
			}
		}
	}
	for _, e := range s {
		if s.relayOf(&e) == nil {
			visit(e)
		}
	}
	for _, e := range s { // the edges in a cycle
		visit(e)
	}
}

// edgeStatusRows returns the table rows that only the status of an edge has.
func edgeStatusRows(e *command.EdgeState) [][]string {
	if e == nil {
		return nil
	}
	rows := [][]string{{"Subset", e.Subset.String()}}
	if len(e.Fetching) > 0 {
		rows = append(rows, []string{"Fetching", command.Subset(e.Fetching).String()})
	}
	verified := "not since the edge started"
	if !e.Verified.IsZero() {
		verified = display.Time(e.Verified)
	}
	return append(rows,
		[]string{"Path", cmp.Or(strings.Join(e.Path, " -> "), "no connection to a member")},
		[]string{"Feeds", cmp.Or(strings.Join(e.Feeds, ", "), "no other edges")},
		[]string{"Last verified", verified})
}

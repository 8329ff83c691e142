package sitescmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// stateCloned is shown in place of the state of a cloned edge, which describes only one of its hosts.
const stateCloned = "cloned"

// stateStale is shown for an edge that has caught up with its upstream, but is not known to be current,
// as when that upstream is cut off from the leader.
const stateStale = "stale"

var edgeStates = []string{command.EdgeLevel, stateStale, command.EdgeCatchingUp, command.EdgePaused, stateCloned, command.EdgeUnreachable}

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

// memberOf returns the member at the end of e's path, or "" if it is unknown. The last known
// upstreams of unreachable edges may form a cycle.
func (s edgeSite) memberOf(e *command.Edge) string {
	for range s {
		relay := s.relayOf(e)
		if relay == nil {
			return e.Upstream
		}
		e = relay
	}
	return ""
}

// walk calls fn for each edge, directly followed by the edges that it feeds.
func (s edgeSite) walk(fn func(e command.Edge, depth int)) {
	seen := map[string]bool{}
	var visit func(e command.Edge, depth int)
	visit = func(e command.Edge, depth int) {
		if seen[e.Name] {
			return
		}
		seen[e.Name] = true
		fn(e, depth)
		for _, fed := range s {
			if fed.Upstream == e.Name {
				visit(fed, depth+1)
			}
		}
	}
	for _, e := range s {
		if s.relayOf(&e) == nil {
			visit(e, 0)
		}
	}
	for _, e := range s { // the edges in a cycle
		visit(e, 0)
	}
}

func isHealthyEdge(e command.Edge) bool {
	return stateOf(e) == command.EdgeLevel && e.Problem == ""
}

var edgeHeadings = []string{"SITE", "EDGE", "UPSTREAM", "STATE", "REVISION", "STALENESS", "LAST CONTACT", "VERSION", "LABELS", "PROBLEM"}

func edgeRow(e command.Edge, indent string) []string {
	return []string{
		e.Site, indent + e.Name, e.Upstream, display.State(stateOf(e)), describeRevision(e.Applied, e),
		secondsOrUnknown(e.Staleness), secondsOrUnknown(e.LastContact), e.Version, e.Labels.String(), e.Problem,
	}
}

// describeRevision formats the revision that all of the edges have. An edge that lacks a prefix has none.
func describeRevision(revision uint64, edges ...command.Edge) string {
	switch {
	case revision > 0:
		return fmt.Sprint(revision)
	case slices.ContainsFunc(edges, command.Edge.LacksRoomForPrefixes):
		return "prefix does not fit"
	}
	return "unknown"
}

func flatEdgeRows(edges []command.Edge) [][]string {
	rows := [][]string{edgeHeadings}
	for _, e := range edges {
		rows = append(rows, edgeRow(e, ""))
	}
	return withoutEmptyColumn(rows, "LABELS")
}

func edgeTreeRows(sites []edgeSite) [][]string {
	rows := [][]string{edgeHeadings}
	for _, site := range sites {
		site.walk(func(e command.Edge, depth int) {
			indent := ""
			if depth > 0 {
				indent = strings.Repeat("  ", depth-1) + "└ "
			}
			rows = append(rows, edgeRow(e, indent))
		})
	}
	return withoutEmptyColumn(rows, "LABELS")
}

// upstreamRows counts the sites and edges that each member feeds, directly or through relays.
func upstreamRows(sites []edgeSite) [][]string {
	fed := map[string][]command.Edge{}
	for _, site := range sites {
		for _, e := range site {
			member := cmp.Or(site.memberOf(&e), "unknown")
			fed[member] = append(fed[member], e)
		}
	}
	rows := [][]string{{"UPSTREAM", "SITES", "EDGES", "STATE"}}
	for _, member := range slices.Sorted(maps.Keys(fed)) {
		edges := fed[member]
		rows = append(rows, []string{member, fmt.Sprint(len(edgeSitesOf(edges))), fmt.Sprint(len(edges)), describeStates(edges)})
	}
	return rows
}

var edgeSiteHeadings = []string{"EDGE SITE", "EDGES", "UPSTREAM", "REVISION", "STALENESS"}

func edgeSiteRows(sites []edgeSite) [][]string {
	rows := [][]string{edgeSiteHeadings}
	for _, site := range sites {
		rows = append(rows, site.row())
	}
	return rows
}

// row describes the site by its edge that is furthest behind.
func (s edgeSite) row() []string {
	var members []string
	applied, staleness := s[0].Applied, 0.0
	for _, e := range s {
		if member := s.memberOf(&e); member != "" && !slices.Contains(members, member) {
			members = append(members, member)
		}
		applied = min(applied, e.Applied)
		if staleness >= 0 && (e.Staleness < 0 || e.Staleness > staleness) {
			staleness = e.Staleness
		}
	}
	return []string{s.name(), describeStates(s), strings.Join(members, ", "), describeRevision(applied, s...), secondsOrUnknown(staleness)}
}

// describeStates counts edges by their state, as in "2 in sync, 1 unreachable".
func describeStates(edges []command.Edge) string {
	counts := map[string]uint64{}
	for _, e := range edges {
		counts[stateOf(e)]++
	}
	var parts []string
	for _, state := range edgeStates {
		if counts[state] > 0 {
			parts = append(parts, units.Count(counts[state])+" "+display.State(state))
		}
	}
	return strings.Join(parts, ", ")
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

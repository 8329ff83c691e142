package sitescmd

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// print prints the table of nodes. In a large fleet, it only counts the healthy edges and the sites
// without nodes, unless all is set.
func (l *nodeList) print(w io.Writer, all, wide bool) error {
	nodes, summary := slices.Clone(l.Nodes), ""
	edges, edgeSites := 0, map[string]bool{}
	for _, n := range nodes {
		if n.Role == command.RoleEdge {
			edges++
			edgeSites[n.Site] = true
		}
	}
	if !all && len(edgeSites) > cliutil.SitesShown {
		nodes = slices.DeleteFunc(nodes, func(n listedNode) bool { return n.Role == command.RoleEdge && n.State == display.InSync })
		summary = fmt.Sprintf("\n%s at %s: %s in sync, which only --all lists\n",
			units.Plural(edges, "edge"), units.Plural(len(edgeSites), "site"), units.Count(uint64(len(l.Nodes)-len(nodes))))
	}
	if !all && len(l.EmptySites) > cliutil.SitesShown {
		summary += fmt.Sprintf("\n%s have labels but no nodes yet; --all lists them\n", units.Plural(len(l.EmptySites), "site"))
	} else {
		for _, site := range slices.Sorted(maps.Keys(l.EmptySites)) {
			nodes = append(nodes, listedNode{Site: site, State: "no nodes yet", Staleness: -1, Labels: l.EmptySites[site]})
		}
	}
	if len(nodes) > 0 {
		if err := display.FitTable(w, nodeRows(nodes, wide), 1, display.TerminalWidth(w)); err != nil {
			return err
		}
	}
	_, err := io.WriteString(w, summary)
	return err
}

var (
	nodeHeadings = []string{"SITE", "NODE", "ROLE", "STATE", "REVISION", "STALENESS", "UPSTREAM", "VERSION"}
	wideHeadings = []string{
		"LAST CONTACT", "CLIENT ADDRESS", "PEER ADDRESS", "LAG", "DISK", "LINEAGE", "PROTOCOL",
		"LAST REQUEST", "CONNECTS FROM", "ENTRIES", "SENT", "FULL", "DELTAS", "LOG USED", "HISTORY",
	}
)

// nodeRows returns the table of nodes. The columns after nodeHeadings appear only if they have a value.
func nodeRows(nodes []listedNode, wide bool) [][]string {
	optional := []string{"LABELS", "PROBLEM"}
	if wide {
		optional = slices.Concat(wideHeadings, optional)
	}
	rows := [][]string{slices.Concat(nodeHeadings, optional)}
	for _, n := range nodes {
		row := []string{
			n.Site, n.Name, display.Role(n.Role, n.Voter, n.Leader), n.State, describeRevision(n.Revision), secondsOrUnknown(n.Staleness), n.Upstream,
			describeVersion(n.Version, n.Level, n.Outdated),
		}
		if wide {
			row = append(row, n.wideCells()...)
		}
		rows = append(rows, append(row, n.Labels.String(), n.Problem))
	}
	for _, heading := range optional {
		rows = withoutEmptyColumn(rows, heading)
	}
	return rows
}

// describeRevision formats a node's revision, which is 0 if it is unknown.
func describeRevision(revision uint64) string {
	if revision == 0 {
		return "unknown"
	}
	return fmt.Sprint(revision)
}

// describeVersion marks the version of a node that needs an upgrade, because the number alone may not show that.
func describeVersion(version string, protocol uint32, outdated bool) string {
	if !outdated {
		return version
	}
	return fmt.Sprintf("%s (outdated, protocol %s)", version, protocolVersion(protocol))
}

// wideCells returns a cell for each of wideHeadings.
func (n listedNode) wideCells() []string {
	cells := []string{n.lastContact, n.HTTP, n.Address}
	if s := n.Member; s != nil {
		cells = append(cells, serverLag(*s), string(s.Disk), shortLineage(s.Lineage), protocolVersion(s.Level))
		if r := n.Replication; r != nil {
			cells = append(cells, transferCells(*r)...)
			if r.HistoryFrom > 0 {
				cells = append(cells, "fetching")
			}
		}
	} else if n.Role == command.RoleEdge {
		cells = append(cells, "", "", "", protocolVersion(n.Level))
	}
	return append(cells, make([]string, len(wideHeadings)-len(cells))...)
}

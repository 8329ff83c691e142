package doctor

import (
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// diagnoseForeignNodes reports the nodes of other clusters that the members reject. It drops them from
// c.Edges, so that their links are not blamed.
func (c *Cluster) diagnoseForeignNodes(r reporter) {
	foreign := map[string]bool{}
	for _, n := range c.Nodes {
		for _, f := range n.Replica.ForeignNodes {
			foreign[cliutil.Printable(f.String())] = true
		}
	}
	if len(foreign) == 0 {
		return
	}
	r.at(cliutil.Some(slices.Sorted(maps.Keys(foreign)), maxNamed)).add(Critical, "members", command.ForeignNodeRemedy,
		"%s recently %s", units.Plural(len(foreign), "node"), command.ForeignNodeProblem)
	c.Edges.All = slices.DeleteFunc(slices.Clone(c.Edges.All), func(e command.Edge) bool {
		return !e.Connected() && foreign[command.ForeignNode{Site: e.Site, Name: e.Name}.String()]
	})
}

// diagnoseDroppedNodes reports the nodes that keep running although they are no longer members.
func (c *Cluster) diagnoseDroppedNodes(r reporter) {
	dropped := map[string]bool{}
	for _, n := range c.Nodes {
		if fenced := n.Replica.FencedNodes; len(fenced) > 0 {
			r.at(cliutil.Some(fenced, maxNamed)).add(Warning, "members", "run holdfast rejoin on each, which sets those writes aside, and start it again",
				"%s from before the promotion may have the only copy of acknowledged writes", units.Plural(len(fenced), "node"))
		}
		for _, name := range n.Replica.DroppedNodes {
			dropped[cliutil.Printable(name)] = true
		}
	}
	if len(dropped) > 0 {
		r.at(cliutil.Some(slices.Sorted(maps.Keys(dropped)), maxNamed)).add(Critical, "members", command.DroppedNodeRemedy,
			"%s %s", units.Plural(len(dropped), "node"), command.DroppedNodeProblem)
	}
}

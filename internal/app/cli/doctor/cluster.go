package doctor

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/app/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// bestInformed returns the index of the node that has the leader's view, or -1.
func (c Cluster) bestInformed() int {
	for _, informed := range []func(Node) bool{
		func(n Node) bool { return n.Replica.Mode == "leader" },
		Node.hasFullList,
		func(n Node) bool { return hasLeader(n.sites) && n.Replica.Status == "level" },
	} {
		if i := slices.IndexFunc(c.Nodes, func(n Node) bool { return n.Unexamined == "" && informed(n) }); i >= 0 {
			return i
		}
	}
	return -1
}

func (n Node) hasFullList() bool { return n.Unexamined == "" && !n.older && !n.list.Partial }

// conditions returns the leader's list, and the problems that other nodes have not been able to report to the
// leader. Without a leader, it merges the lists of all nodes. For an older node, it applies the servers' rules itself.
func (c Cluster) conditions() []command.Condition {
	all := slices.Clone(c.ofFeatures)
	best := c.bestInformed()
	for i, n := range c.Nodes {
		list := n.list.Conditions
		if n.older {
			facts := health.Facts{Sites: n.sites, Edges: command.Edges{Edges: c.Edges.All, Silent: c.Edges.Silent}}
			list = health.OfCluster(facts, condition.Node(n.Name, n.site), n.Replica)
		}
		if i == best {
			all = slices.Concat(list, all) // its causes take precedence
			continue
		}
		for _, found := range list {
			if best < 0 || n.hasFullList() || found.Node == n.Name {
				all = append(all, found)
			}
		}
	}
	return condition.Leading(all)
}

// addNotes says which checks were skipped, and adds the hints about the setup.
func (c Cluster) addNotes(r *report) {
	cluster, best := condition.Cluster.Name, c.bestInformed()
	if best < 0 {
		return // the missing leader is a finding already
	}
	if !c.Nodes[best].hasFullList() {
		r.add(partlyChecked, cluster, "the leader has not provided its list, so rollouts, shared resources, tokens and the trust between nodes were not checked")
	}
	var older []string
	for _, n := range c.Nodes {
		if n.older {
			older = append(older, n.Name)
		}
	}
	if older != nil {
		r.add(partlyChecked, cliutil.Some(older, cliutil.NodesShown), "the free space and the limits of nodes with an older release were not checked")
	}
	if c.Edges.Unexamined != "" {
		r.add(partlyChecked, cluster, "cannot list the edges: %s", c.Edges.Unexamined)
	}
	if voters := len(c.voters()); voters > 0 && voters < 3 {
		r.add(fewVoters, cluster, "it has %s", units.Plural(voters, "voter"))
	}
	if !slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Replica.TLS != nil }) {
		r.add(noTLS, cluster, "")
	}
	if c.noBackup {
		r.add(noBackup, cluster, "")
	}
}

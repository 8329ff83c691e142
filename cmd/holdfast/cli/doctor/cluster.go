package doctor

import (
	"cmp"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// bestInformed returns the index of the node that has the leader's view, or -1.
func (c Cluster) bestInformed() int {
	for _, informed := range []func(Node) bool{
		func(n Node) bool { return n.Replica.Mode == "leader" },
		Node.hasFullList,
		func(n Node) bool { return hasLeader(n.sites) && n.Replica.Status == command.ReplicaCaughtUp },
	} {
		if i := slices.IndexFunc(c.Nodes, func(n Node) bool { return n.Unexamined == "" && informed(n) }); i >= 0 {
			return i
		}
	}
	return -1
}

func (n Node) hasFullList() bool { return n.Unexamined == "" && !n.list.Partial }

// conditions returns the leader's list, and the problems that other nodes have not been able to report to the
// leader. Without a leader, it merges the lists of all nodes.
func (c Cluster) conditions() []command.Condition {
	all := slices.Clone(c.ofFeatures)
	best := c.bestInformed()
	for i, n := range c.Nodes {
		list := n.list.Conditions
		if n.degraded != "" {
			list = append(list, condition.Degraded.At(condition.Node(n.Name, ""), "%s", n.degraded))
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
	for _, n := range c.Nodes {
		for i, found := range all {
			if n.degraded != "" && found.Node == n.Name && condition.IsUnreachable(found) {
				all[i].Cause += "; " + n.Name + " itself reports: " + n.degraded
			}
		}
	}
	return condition.Leading(all)
}

// diagnoseHomes adds one finding if two nodes of the cluster commit writes through different sets of voters. It returns
// listed without the symptoms of that: each home misses the other's nodes.
func (c Cluster) diagnoseHomes(r *report, listed []command.Condition) []command.Condition {
	var ours, theirs Node
	for _, n := range slices.Backward(c.Nodes) {
		switch {
		case n.leader == "":
		case slices.ContainsFunc(c.servers(), func(s command.Server) bool { return s.Voter && s.Address == n.leader }):
			ours = n
		default:
			theirs = n
		}
	}
	if ours.leader == "" || theirs.leader == "" || (theirs.ClusterID != "" && theirs.ClusterID != cmp.Or(ours.ClusterID, theirs.ClusterID)) {
		return listed
	}
	r.add(twoHomes, condition.Cluster.Name, "%s writes through the leader at %s, and %s through the one at %s",
		ours.Name, ours.leader, cmp.Or(theirs.Name, theirs.Address), theirs.leader)
	return slices.DeleteFunc(slices.Clone(listed), func(l command.Condition) bool {
		return condition.IsUnreachable(l) || condition.SiteUnreachable.Is(l) || condition.CompetingHome.Is(l) || condition.FencedNode.Is(l)
	})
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

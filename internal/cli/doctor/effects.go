package doctor

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// isAt reports whether n is the member s. A node that did not respond may be known only by its
// address.
func (n Node) isAt(s command.Server) bool {
	return n.Name == s.Name || n.Name == "" && n.Address == s.HTTP
}

// isJoining reports whether n is running and waits to form or join a cluster.
func (c Cluster) isJoining(n Node) bool {
	return len(c.Sites) == 0 && !n.isEdge() && n.NotReady != "" && n.Unexamined == "" && n.Replica.Running && n.Replica.AppliedIndex == 0
}

// lostQuorum returns the names of the voters that do not respond. lost is true if there is no
// leader and the other voters are too few to elect one.
func (c Cluster) lostQuorum() (down []string, lost bool) {
	voters := 0
	for _, s := range c.servers() {
		if !s.Voter {
			continue
		}
		voters++
		if slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.isAt(s) && n.silent }) {
			down = append(down, s.Name)
		}
	}
	return down, len(down) > 0 && voters-len(down) <= voters/2 && !hasLeader(c.Sites)
}

// toleranceWarning returns a clause to append to a finding if the voters that the leader reaches
// are a bare majority.
func (c Cluster) toleranceWarning() string {
	voters, reachable := 0, 0
	for _, s := range c.servers() {
		if s.Voter {
			voters++
			if s.State != "unreachable" {
				reachable++
			}
		}
	}
	if reachable == voters/2+1 {
		return ", so one more failure stops writes"
	}
	return ""
}

// withoutEffects returns the nodes without the symptoms whose cause Cluster.diagnose reports: a
// member that is down, unreachable or cut off, a lost quorum, or a cluster that has not formed.
func (c Cluster) withoutEffects() (nodes []Node) {
	down, lost := c.lostQuorum()
	if !lost {
		down = nil
	}
	servers := c.servers()
	for _, s := range servers {
		if s.State == "unreachable" || c.isCutOff(s.Name) {
			down = append(down, s.Name)
		}
	}
	for _, n := range c.Nodes {
		if n.silent && slices.ContainsFunc(servers, func(s command.Server) bool { return n.isAt(s) && slices.Contains(down, s.Name) }) {
			continue
		}
		isolated := slices.Contains(down, n.Name) && (c.isCutOff(n.Name) || slices.ContainsFunc(n.Replica.FaultyLinks, n.blames))
		n.Replica.FaultyLinks = slices.DeleteFunc(slices.Clone(n.Replica.FaultyLinks), func(l command.FaultyLink) bool {
			return slices.Contains(down, l.From) || slices.Contains(down, l.To)
		})
		// A node that has stopped for a reason of its own gives that reason in NotReady.
		if (lost && n.Replica.Running) || c.isJoining(n) || isolated {
			n.NotReady, n.Replica.Degraded, n.Replica.Staleness = "", "", 0
			if n.Replica.Status == "cut-off" {
				n.Replica.Status = ""
			}
		}
		nodes = append(nodes, n)
	}
	dropRepeatedLinks(nodes)
	return nodes
}

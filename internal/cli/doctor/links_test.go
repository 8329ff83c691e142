package doctor

import (
	"fmt"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestDiagnose_ReportsAFaultyLinkOnce(t *testing.T) {
	cut := func(from *Node, to string) string {
		l := command.FaultyLink{From: from.Name, To: to, Problem: from.Name + " cannot connect to " + to}
		from.Replica.FaultyLinks = append(from.Replica.FaultyLinks, l)
		return l.Problem
	}
	cutOffEast := func(c *Cluster, names ...string) {
		east := command.Site{Name: "east"}
		for _, name := range names {
			east.Servers = append(east.Servers, command.Server{Name: name, State: "unreachable", Version: "1"})
			n := Node{Name: name, Replica: command.ReplicaStatus{Running: true, Status: "cut-off", Staleness: 60_000, Degraded: "cut off"}}
			for i := range 3 {
				cut(&c.Nodes[i], name)
				cut(&n, c.Nodes[i].Name)
			}
			c.Nodes = append(c.Nodes, n)
		}
		c.Sites = append(c.Sites, east)
	}
	for want, harm := range map[string]func(*Cluster){
		"warning e1: the node is cut off from the leader: n1 cannot connect to e1":                 func(c *Cluster) { cutOffEast(c, "e1") },
		"warning e1, e2: these nodes at east are cut off from the leader: n1 cannot connect to e1": func(c *Cluster) { cutOffEast(c, "e1", "e2") },
		"warning n2: n2 cannot connect to n3": func(c *Cluster) {
			cut(&c.Nodes[1], "n3")
			cut(&c.Nodes[2], "n2")
		},
		"warning n2: the node is degraded: requests fail: n2 cannot connect to n1": func(c *Cluster) {
			cut(&c.Nodes[0], "n2")
			c.Nodes[1].Replica.Degraded = "requests fail: " + cut(&c.Nodes[1], "n1")
		},
		"critical n2: the leader cannot reach this voter, so one more failure stops writes: n1 cannot connect to n2": func(c *Cluster) {
			c.Sites[0].Servers[1].State, c.Sites[0].Servers[1].Role = "unreachable", command.RoleVoter
			cut(&c.Nodes[0], "n2")
			c.Nodes[1].NotReady = "requests fail: " + cut(&c.Nodes[1], "n1")
		},
	} {
		c := healthy()
		harm(&c)
		if got := Diagnose(Host{}, c); len(got) != 1 || fmt.Sprintf("%s %s: %s", got[0].Severity, got[0].Where, got[0].Problem) != want {
			t.Errorf("got %+v, want only %q", got, want)
		}
	}
}

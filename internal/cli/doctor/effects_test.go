package doctor

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestDiagnose_ReportsCauseWithoutEffects(t *testing.T) {
	stop := func(c *Cluster, i int) {
		name := c.Nodes[i].Name
		c.Nodes[i] = Node{Name: name, Unexamined: "connection refused", silent: true}
		c.Nodes[0].Replica.FaultyLinks = append(c.Nodes[0].Replica.FaultyLinks, command.FaultyLink{From: "n1", To: name})
	}
	for want, harm := range map[string]func(*Cluster){
		"2 of 3 voters cannot be reached (n2, n3)": func(c *Cluster) {
			stop(c, 1)
			stop(c, 2)
			n1 := &c.Nodes[0]
			c.Sites[0].Leader, n1.NotReady, n1.Replica.Status, n1.Replica.Running = false, "no leader", "cut-off", true
		},
		"the leader cannot reach this voter, so one more failure stops writes": func(c *Cluster) {
			stop(c, 1)
			s := &c.Sites[0].Servers[1]
			s.State, s.Role = "unreachable", command.RoleVoter
		},
		"not a member of a cluster yet: the cluster has not formed yet": func(c *Cluster) {
			*c = Cluster{Nodes: []Node{{Name: "n1", NotReady: "the cluster has not formed yet", Replica: command.ReplicaStatus{Running: true, Status: "cut-off"}}}}
		},
	} {
		c := healthy()
		harm(&c)
		if got := Diagnose(Host{}, c); len(got) != 1 || got[0].Severity != Critical || !strings.Contains(got[0].Problem, want) {
			t.Errorf("got %+v, want only %q", got, want)
		}
	}
}

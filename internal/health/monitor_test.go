package health

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// observedNode is a node of a cluster with the voters n1 (the leader), n2 and n3, the learner far, and one shop.
type observedNode struct {
	name     string
	own      command.ReplicaStatus
	servers  []command.Server
	edges    []command.Edge
	checkErr error
	askErr   error
	calls    int // to other nodes
}

func observe(name string) (*observedNode, *Monitor) {
	n := &observedNode{name: name, askErr: command.ErrNoLeader, own: command.ReplicaStatus{Running: true, Mode: "learner"}}
	for i, name := range []string{"n1", "n2", "n3", "far"} {
		n.servers = append(n.servers, command.Server{Name: name, Leader: i == 0, Voter: i < 3, Level: command.Protocol})
	}
	n.edges = []command.Edge{{Name: "e1", Site: "shop"}, {Name: "e2", Site: "shop"}}
	return n, &Monitor{
		Node: n,
		Ask: func(context.Context, bool) (command.Conditions, error) {
			n.calls++
			return command.Conditions{}, n.askErr
		},
		Checks: []Check{{"jobs", func(context.Context, Facts) ([]command.Condition, error) { return nil, n.checkErr }}},
	}
}

func (n *observedNode) Self() command.Member                 { return command.Member{Name: n.name, Site: "home"} }
func (n *observedNode) ReplicaStatus() command.ReplicaStatus { return n.own }

func (n *observedNode) LocalSites() ([]command.Site, uint64, error) {
	return []command.Site{{Name: "home", Servers: n.servers}}, 0, nil
}

func (n *observedNode) Sites(context.Context) ([]command.Site, uint64, error) {
	n.calls++
	return n.LocalSites()
}

func (n *observedNode) Edges(context.Context, string) (command.Edges, error) {
	n.calls++
	return command.Edges{Edges: n.edges}, nil
}

func (n *observedNode) loseLinks(to ...string) {
	for _, name := range to {
		n.own.FaultyLinks = append(n.own.FaultyLinks, command.FaultyLink{From: n.name, To: name})
		n.servers[0].Leader = n.servers[0].Leader && name != "n1"
	}
}

func (n *observedNode) reject(name string) {
	var r Rejections
	r.Note(name, "west", command.ErrTLSRequired)
	n.servers[1].Health = &command.NodeHealth{Conditions: r.Conditions()}
}

func TestMonitor_ListsOneConditionForEachProblem(t *testing.T) {
	const down = "unreachable"
	for _, c := range []struct {
		at, want string
		cause    func(*observedNode)
	}{
		{"n1", "", func(*observedNode) {}},
		{"n1", "voter_unreachable n3", func(n *observedNode) { n.servers[2].State = down; n.loseLinks("n3") }},
		{"n1", "link_faulty n3", func(n *observedNode) { n.loseLinks("n3") }},
		{"n2", "no_quorum cluster", func(n *observedNode) { n.loseLinks("n1", "n3") }},
		{"far", "no_quorum cluster", func(n *observedNode) { n.loseLinks("n1", "n3") }},
		{"far", "learner_unreachable far", func(n *observedNode) { n.loseLinks("n1", "n2", "n3") }},
		{"n1", "learner_unreachable far", func(n *observedNode) { n.servers[3].State = down }},
		{"n1", "edge_unreachable e1", func(n *observedNode) { n.edges[0].State = down }},
		{"n1", "site_unreachable shop", func(n *observedNode) { n.edges[0].State, n.edges[1].State = down, down }},
		{"n1", "foreign_node e1", func(n *observedNode) {
			n.edges[0].State, n.edges[1].State, n.own.ForeignNodes = down, down, []command.ForeignNode{{Name: "e1", Site: "shop"}}
		}},
		{"n2", "fenced_node n2", func(n *observedNode) { n.own = command.ReplicaStatus{Status: "fenced", Refused: "older epoch"} }},
		{"n1", "versions_differ cluster", func(n *observedNode) { n.servers[1].Version = "2" }},
		{"n1", "replication_stalled n2", func(n *observedNode) { n.servers[1].Lag.Stalled = 9 }},
		{"n1", "join_rejected new", func(n *observedNode) { n.reject("new") }},
		{"n1", "", func(n *observedNode) { n.reject("far") }},
		{"n1", "check_failed jobs", func(n *observedNode) { n.checkErr = command.ErrCorrupt }},
		{"n2", "check_failed n2", func(*observedNode) {}},
		{"n1", "node_refused far", func(n *observedNode) { n.servers[3].Level, n.servers[3].State = 9, down }},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, m := observe(c.at)
			c.cause(n)
			m.Conditions(t.Context())
			time.Sleep(linkGrace)
			list := m.Conditions(t.Context())
			var got []string
			for _, found := range list.Conditions {
				got = append(got, found.Code, found.Subject)
			}
			if strings.Join(got, " ") != c.want || list.Partial != (c.at != "n1") {
				t.Errorf("at %s: got %v (partial: %v), want %q", c.at, got, list.Partial, c.want)
			}
		})
	}
}

func TestMonitor_NotesTheStartWithoutContactingOtherSites(t *testing.T) {
	for _, name := range []string{"n1", "far"} {
		synctest.Test(t, func(t *testing.T) {
			n, m := observe(name)
			n.own.Disk = command.DiskFull
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			m.Run(ctx)
			if list := m.PassiveConditions(t.Context()); n.calls > 0 || len(list) != 1 || time.Since(list[0].Since) < time.Minute-watchPeriod {
				t.Errorf("%s: %d calls, and %+v", name, n.calls, list)
			}
		})
	}
}

func TestMonitor_SaysFirstThatWritesFail(t *testing.T) {
	faults := map[string]func(*command.Server){
		"none":    func(*command.Server) {},
		"dead":    func(s *command.Server) { s.State = command.ReplicaUnreachable },
		"full":    func(s *command.Server) { s.Disk = command.DiskFull },
		"failed":  func(s *command.Server) { s.Disk = command.DiskFailed },
		"stalled": func(s *command.Server) { s.Disk = command.DiskStalled },
	}
	for a, first := range faults {
		for b, second := range faults {
			n, m := observe("n1")
			first(&n.servers[1])
			second(&n.servers[2])
			faults["full"](&n.servers[3]) // a learner does not count
			list, fail := m.Conditions(t.Context()).Conditions, a != "none" && b != "none"
			if condition.StopsWrites(list[0]) != fail || (fail && strings.Contains(condition.Sentence(list), "one more failure")) {
				t.Errorf("%s and %s: %+v", a, b, list)
			}
		}
	}
}

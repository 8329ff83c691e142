package jepsen

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
)

// kiosk is the site of edges that some rounds of TestJepsen have.
var kiosk = []harness.Spec{
	{Name: "k1", Site: workload.LimitedSite, Home: false, Role: command.RoleEdge},
	{Name: "k2", Site: workload.LimitedSite, Home: false, Role: command.RoleEdge},
	{Name: "k3", Site: workload.LimitedSite, Home: false, Role: command.RoleEdge},
}

// edgeTestbed is a testbed that can have edges.
type edgeTestbed interface {
	fault.Edges
	dataDirOf(name string) string
}

var _ edgeTestbed = (*processTarget)(nil)

func (s setup) hasEdges() bool { return slices.ContainsFunc(s.nodes, harness.Spec.IsEdge) }

// startWithEdges is like StartCluster, for a cluster with the site kiosk. The edges do not get the
// extra flags of the options, most of which apply only to members.
func startWithEdges(t testing.TB, specs []harness.Spec, opts ...harness.Option) *harness.Cluster {
	t.Helper()
	c := harness.NewCluster(t, specs, opts...)
	forMembers := c.Extra
	c.Extra = harness.ShortSessions
	for _, n := range c.Nodes {
		if n.IsEdge() {
			n.Args = c.AgentArgs(n)
			for _, o := range c.Learners() {
				if o != n {
					n.Args = append(n.Args, "--join", o.Raft)
				}
			}
		}
	}
	c.Extra = forMembers
	target := &processTarget{Cluster: c}
	c.Must(target.startNew(t.Context()))
	target.recover(time.Minute)
	return c
}

// startNew starts all nodes of a new cluster. The edges start only once their subset is set.
func (c *processTarget) startNew(ctx context.Context) (err error) {
	var members, edges []string
	for _, n := range c.Nodes {
		if n.IsEdge() {
			edges = append(edges, n.Name)
		} else {
			members = append(members, n.Name)
		}
	}
	if err := c.Start(ctx, members...); err != nil || len(edges) == 0 {
		return err
	}
	if !harness.Eventually(30*time.Second, func() bool { err = c.SetSubset(ctx, 1); return err == nil }) {
		return err
	}
	return c.Start(ctx, edges...)
}

// EdgeStatus implements fault.Edges.
func (c *processTarget) EdgeStatus(ctx context.Context, name string) (fault.EdgeStatus, bool) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s, ok := c.Named(name)[0].StatusIn(ctx)
	if !ok || s.Edge == nil {
		return fault.EdgeStatus{}, false
	}
	return fault.EdgeStatus{Path: s.Edge.Path, Staleness: time.Duration(s.Staleness) * time.Millisecond}, true
}

// SetSubset implements fault.Edges.
func (c *processTarget) SetSubset(ctx context.Context, breadth int) error {
	n, err := c.anyNode(ctx)
	if err != nil {
		return err
	}
	return workload.SetSubset(ctx, n.API(), breadth)
}

func (c *processTarget) dataDirOf(name string) string { return c.Named(name)[0].Data }

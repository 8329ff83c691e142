package clustertests

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
)

// kiosk is the site of edges that some rounds of TestJepsen have.
var kiosk = []spec{
	{"k1", workload.LimitedSite, false, command.RoleEdge},
	{"k2", workload.LimitedSite, false, command.RoleEdge},
	{"k3", workload.LimitedSite, false, command.RoleEdge},
}

// edgeTestbed is a testbed that can have edges.
type edgeTestbed interface {
	fault.Edges
	dataDirOf(name string) string
}

var _ edgeTestbed = (*cluster)(nil)

func (s spec) isEdge() bool { return s.role == command.RoleEdge }

func (s setup) hasEdges() bool { return slices.ContainsFunc(s.nodes, spec.isEdge) }

// startWithEdges is like startCluster, for a cluster with the site kiosk. The edges do not get the
// extra flags of the options, most of which apply only to members.
func startWithEdges(t testing.TB, specs []spec, opts ...option) *cluster {
	t.Helper()
	c := newCluster(t, specs, opts...)
	forMembers := c.extra
	c.extra = shortSessions
	for _, n := range c.nodes {
		if n.isEdge() {
			n.args = c.agentArgs(n)
			for _, o := range c.learners() {
				if o != n {
					n.args = append(n.args, "--join", o.raft)
				}
			}
		}
	}
	c.extra = forMembers
	c.must(c.startNew(t.Context()))
	c.recover(time.Minute)
	return c
}

// startNew starts all nodes of a new cluster. The edges start only once their subset is set.
func (c *cluster) startNew(ctx context.Context) (err error) {
	var members, edges []string
	for _, n := range c.nodes {
		if n.isEdge() {
			edges = append(edges, n.name)
		} else {
			members = append(members, n.name)
		}
	}
	if err := c.Start(ctx, members...); err != nil || len(edges) == 0 {
		return err
	}
	if !eventually(30*time.Second, func() bool { err = c.SetSubset(ctx, 1); return err == nil }) {
		return err
	}
	return c.Start(ctx, edges...)
}

// EdgeStatus implements fault.Edges.
func (c *cluster) EdgeStatus(ctx context.Context, name string) (fault.EdgeStatus, bool) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s, ok := c.named(name)[0].statusIn(ctx)
	if !ok || s.Edge == nil {
		return fault.EdgeStatus{}, false
	}
	return fault.EdgeStatus{Path: s.Edge.Path, Staleness: time.Duration(s.Staleness) * time.Millisecond}, true
}

// SetSubset implements fault.Edges.
func (c *cluster) SetSubset(ctx context.Context, breadth int) error {
	n, err := c.anyNode(ctx)
	if err != nil {
		return err
	}
	return workload.SetSubset(ctx, n.api(), breadth)
}

func (c *cluster) dataDirOf(name string) string { return c.named(name)[0].data }

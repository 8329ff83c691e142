//go:build linux

package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

var _ fault.Edges = (*Cluster)(nil)

// openSite is a site of edges that has no policy, so its edges hold all keys.
const openSite = "yard"

// edgePlan is the configuration of a simulated cluster's edges. The zero value has none.
type edgePlan struct {
	// limited and open are the numbers of edges at workload.LimitedSite and at openSite.
	limited, open int
	// shops is the number of sites named shop-1, shop-2 and so on, which have one edge each.
	shops int
	// joinLearners and joinSiblings add those nodes to the voters in each edge's join list.
	joinLearners, joinSiblings bool
	// verifyPeriod is how often an edge compares its data with its upstream's, or 0 for never.
	verifyPeriod time.Duration
}

func drawEdges(r *rand.Rand) edgePlan {
	p := edgePlan{limited: 3, open: max(r.IntN(6)-3, 0), joinLearners: r.IntN(2) == 0, joinSiblings: r.IntN(2) == 0}
	if r.IntN(2) == 0 {
		p.verifyPeriod = between(r, 2*time.Second, 10*time.Second)
	}
	return p
}

func (p edgePlan) members() (edges []*member) {
	for i := range p.limited {
		edges = append(edges, &member{Name: fmt.Sprint("k", i+1), Site: workload.LimitedSite, Edge: true})
	}
	for i := range p.shops {
		edges = append(edges, &member{Name: fmt.Sprint("till", i+1), Site: fmt.Sprint("shop-", i+1), Edge: true})
	}
	for i := range p.open {
		edges = append(edges, &member{Name: fmt.Sprint("y", i+1), Site: openSite, Edge: true})
	}
	return edges
}

// configure turns a learner's configuration into that of an edge. all holds all nodes of the cluster.
func (p edgePlan) configure(edge *member, all []*member) {
	cfg := &edge.cfg
	cfg.Role, cfg.ScrubPeriod, cfg.Join = command.RoleEdge, p.verifyPeriod, slices.Clone(cfg.Join)
	for _, m := range all {
		if (p.joinLearners && !m.Edge && m.Site != home) || (p.joinSiblings && m.Site == edge.Site && m != edge) {
			cfg.Join = append(cfg.Join, at(m.Name, nodePort))
		}
	}
}

// favorEdgeFaults removes most other faults for two seeds in three, so that they do not crowd out
// the faults of edges.
func favorEdgeFaults(faults []fault.Fault, r *rand.Rand) []fault.Fault {
	const few = 24
	if r.IntN(3) == 0 || len(faults) <= few {
		return faults
	}
	return slices.DeleteFunc(slices.Clone(faults), func(f fault.Fault) bool {
		return !fault.NeedsEdges(f) && !f.Rewinds && r.IntN(8) > 0
	})
}

func (c *Cluster) edges() []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return !m.Edge })
}

// startNew starts all nodes of a new cluster. The edges start only once their subset is set.
func (c *Cluster) startNew(ctx context.Context) error {
	for _, m := range c.members {
		if !m.Edge {
			c.start(m)
		}
	}
	for until := time.Now().Add(formTime); len(c.edges()) > 0; retry.Sleep(ctx, fastPoll) {
		if err := errors.Join(c.SetSubset(ctx, 1), c.admitOpenSite(ctx)); err == nil {
			break
		} else if time.Now().After(until) {
			return err
		}
	}
	for _, m := range c.edges() {
		c.start(m)
	}
	return nil
}

// admitOpenSite lets the edges of openSite hold all keys. Without a policy, the cluster would take their site for a mistake.
func (c *Cluster) admitOpenSite(ctx context.Context) error {
	if !slices.ContainsFunc(c.edges(), func(m *member) bool { return m.Site == openSite }) {
		return nil
	}
	return c.withLeader(ctx, func(ctx context.Context, m *member) error {
		a, err := c.client(m).Do(ctx, http.MethodPut, "/v1/site-policies/"+openSite+"?allow=expose", []byte(`{"Unrestricted":true}`))
		if err == nil && a.Status != http.StatusOK {
			err = fmt.Errorf("admit the site %s: %s", openSite, a.Body)
		}
		return err
	})
}

// EdgeStatus implements fault.Edges.
func (c *Cluster) EdgeStatus(ctx context.Context, name string) (fault.EdgeStatus, bool) {
	s, err := c.status(ctx, c.member(name))
	if err != nil || s.Edge == nil {
		return fault.EdgeStatus{}, false
	}
	return fault.EdgeStatus{Path: s.Edge.Path, Staleness: time.Duration(s.Staleness) * time.Millisecond}, true
}

// SetSubset implements fault.Edges.
func (c *Cluster) SetSubset(ctx context.Context, breadth int) error {
	return c.withLeader(ctx, func(ctx context.Context, m *member) error { return workload.SetSubset(ctx, c.client(m), breadth) })
}

// checkEdges compares the edges with the first of the nodes; see workload.CheckEdges. No fault
// corrupts an edge's files, so it also fails if an edge has had to repair its data.
func (c *Cluster) checkEdges(nodes []*workload.Node, rewound bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), recoverTime)
	defer cancel()
	for _, m := range c.edges() {
		if log, err := os.ReadFile(m.log.Name()); err != nil {
			return err
		} else if strings.Contains(string(log), "data differs from its upstream's") {
			return &workload.Divergence{What: m.Name + " has found that its data differs from its upstream's"}
		}
	}
	return workload.CheckEdges(ctx, nodes, rewound, c.DataDir)
}

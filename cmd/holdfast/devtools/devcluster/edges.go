package devcluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// MaxEdges is the maximum of Config.Edges. It keeps the HTTP ports below the HTTPS ports.
const MaxEdges = 50

// FirewalledSite is the site whose peer ports admit no connection from another site.
const FirewalledSite = "shop-1"

// EdgePolicy returns the site policy that a cluster with edges starts with.
func EdgePolicy() command.SitePolicy {
	return command.SitePolicy{Site: "shop-*", Prefixes: []string{"config/", "shops/{site}/"}}
}

// edges lists the edges without their addresses. The first site has two, so that one relays for the
// other, and every further site has one.
func (c Config) edges() (edges []Node) {
	for i := range c.Edges {
		site, letter := max(i, 1), 'a'
		if i == 1 {
			letter = 'b'
		}
		edges = append(edges, Node{Name: fmt.Sprintf("s%d%c", site, letter), Site: fmt.Sprint("shop-", site), Role: command.RoleEdge})
	}
	return edges
}

// startEdges starts the edges once their policy exists, so that they never hold other keys. It
// retries until there is a leader or the cluster is closed.
func (c *Cluster) startEdges() {
	for c.ensureEdgePolicy() != nil {
		if !retry.Sleep(c.ctx, bootstrapPause) {
			return
		}
	}
	if c.beginAction() != nil {
		return
	}
	defer c.actions.Unlock()
	for _, n := range c.nodes {
		if _, p, _ := c.find(n.Name); p != nil {
			continue
		}
		if err := c.start(n); err != nil {
			wake.TrySend(c.failed, fmt.Sprintf("%s did not start: %v", n.Name, err))
		}
	}
}

// ensureEdgePolicy creates the policy of the edges. It keeps one that exists from an earlier run,
// because the user may have changed it.
func (c *Cluster) ensureEdgePolicy() error {
	ctx, cancel := context.WithTimeout(c.ctx, upWait)
	defer cancel()
	voter, policy := c.clients[c.nodes[0].Name], EdgePolicy()
	existing, _, err := voter.SitePolicies(ctx)
	if err == nil && !slices.ContainsFunc(existing, func(p command.SitePolicy) bool { return p.Site == policy.Site }) {
		_, err = voter.SetSitePolicy(ctx, policy)
	}
	return err
}

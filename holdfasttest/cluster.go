package holdfasttest

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

const (
	// awaitLimit is far more than any change takes, because test machines are often overloaded.
	awaitLimit = 2 * time.Minute
	pollPeriod = 10 * time.Millisecond
)

// placement describes a node that is not a voter.
type placement struct {
	site string
	role command.Role
}

// form starts the voters, sets the cluster up, and then starts the other nodes.
func (c *Cluster) form() {
	c.t.Helper()
	c.must(c.checkOptions())
	policies, err := c.sitePolicies()
	c.must(err)
	dir := c.t.TempDir()
	c.t.Cleanup(c.close) // this runs before dir is removed
	for range c.voters {
		c.add(dir, placement{Home, command.RoleVoter})
	}
	for _, p := range c.remote {
		c.add(dir, p)
	}
	voters := c.nodes[:c.voters]
	for _, n := range c.nodes {
		n.join(voters)
		if site := n.config.Site; c.clients[site] == nil {
			c.clients[site] = c.newClient(c.Addresses(site)...)
		}
	}

	for _, n := range voters {
		n.start()
	}
	if c.token != "" {
		c.await("the management token", c.bootstrapACLs)
	}
	c.settle()
	for _, policy := range policies {
		_, err := c.Client(Home).SetSitePolicy(context.Background(), policy)
		c.must(err)
	}

	for _, n := range c.nodes[c.voters:] {
		n.start()
	}
	c.settle()
}

func (c *Cluster) checkOptions() error {
	if !slices.Contains([]int{1, 3, 5}, c.voters) {
		return fmt.Errorf("a new cluster has 1, 3 or 5 voters, not %d", c.voters)
	}
	for _, p := range c.remote {
		switch {
		case !siterules.NamePattern.MatchString(p.site):
			return fmt.Errorf("%q is not a valid site name", p.site)
		case p.site == Home && p.role == command.RoleEdge:
			return errors.New("the home site cannot have an edge; choose another site, or use Learner")
		case p.role == command.RoleLearner && len(c.prefixes[p.site]) > 0:
			return fmt.Errorf("site %s has a learner, so its edges cannot be limited to prefixes", p.site)
		}
	}
	return nil
}

// sitePolicies returns the policies that holdfast init add would create for the sites with prefixes.
func (c *Cluster) sitePolicies() (policies []command.SitePolicy, err error) {
	for site, prefixes := range c.prefixes {
		if len(prefixes) == 0 {
			continue
		}
		policy, err := siterules.NewEdgePolicy(site, prefixes, nil)
		if err != nil {
			return nil, err
		}
		policies = append(policies, *policy)
	}
	return policies, nil
}

func (c *Cluster) add(dir string, p placement) {
	c.t.Helper()
	number := 1
	for _, n := range c.nodes {
		if n.config.Site == p.site {
			number++
		}
	}
	n, err := newNode(filepath.Join(dir, fmt.Sprint(len(c.nodes))), fmt.Sprintf("%s-%d", p.site, number), p)
	c.must(err)
	c.nodes = append(c.nodes, n)
	n.config.ACL.Enabled = c.token != ""
	n.client = c.newClient(n.config.HTTP)
}

func (c *Cluster) bootstrapACLs() error {
	voter := c.nodes[0].client
	_, _, err := voter.BootstrapACL(context.Background(), c.token)
	if errors.Is(err, client.ErrForbidden) {
		return nil // an earlier attempt has succeeded without a response
	}
	return err
}

func (c *Cluster) newClient(addresses ...string) *client.Client {
	c.t.Helper()
	made, err := client.New(client.Config{Addresses: addresses, Token: c.token})
	c.must(err)
	return made
}

// close stops the voters last, so that no other node waits for them.
func (c *Cluster) close() {
	for _, made := range c.clients {
		made.Close()
	}
	for _, n := range slices.Backward(c.nodes) {
		if err := n.close(); err != nil {
			c.t.Errorf("holdfasttest: %v", err)
		}
	}
	if c.t.Failed() {
		for _, n := range c.nodes {
			c.t.Logf("the log of %s:\n%s", n.config.Node, n.readLog())
		}
	}
}

func (c *Cluster) at(site string) []*node {
	c.t.Helper()
	nodes := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n.config.Site != site })
	if len(nodes) == 0 {
		c.t.Fatalf("holdfasttest: there is no site %q; the nodes are %v", site, c.nodes)
	}
	return nodes
}

func (c *Cluster) named(name string) *node {
	c.t.Helper()
	i := slices.IndexFunc(c.nodes, func(n *node) bool { return n.config.Node == name })
	if i < 0 {
		c.t.Fatalf("holdfasttest: there is no node %q; the nodes are %v", name, c.nodes)
	}
	return c.nodes[i]
}

func (c *Cluster) setCut(sites []string) {
	c.t.Helper()
	c.cut = sites
	for _, n := range c.nodes {
		n.links.Cut(sites)
	}
	c.settle()
}

func (c *Cluster) hasQuorum() bool {
	running := slices.DeleteFunc(slices.Clone(c.nodes[:c.voters]), (*node).isStopped)
	return len(running) > c.voters/2
}

func (c *Cluster) findLeader() (string, error) {
	for _, n := range c.nodes[:c.voters] {
		if status, _ := n.status(); status.Mode == "leader" {
			return n.config.Node, nil
		}
	}
	return "", client.ErrNoLeader
}

// settle waits until each running node has caught up, or else knows that it cannot.
func (c *Cluster) settle() {
	c.t.Helper()
	for _, n := range c.nodes {
		site := n.config.Site
		isApart := site != Home && (slices.Contains(c.cut, site) || slices.Contains(c.cut, Home))
		switch {
		case n.isStopped():
		case isApart || !c.hasQuorum():
			c.await(n.config.Node+" to notice that it is cut off", n.checkCutOff)
		default:
			c.await(n.config.Node+" to catch up", n.checkCaughtUp)
		}
	}
}

// await calls check until it succeeds. It fails the test at once if a node has exited by itself.
func (c *Cluster) await(what string, check func() error) {
	c.t.Helper()
	for began := time.Now(); ; time.Sleep(pollPeriod) {
		err := check()
		if err == nil {
			return
		}
		for _, n := range c.nodes {
			if n.hasFailed() {
				c.t.Fatalf("holdfasttest: %v", n.stop())
			}
		}
		if time.Since(began) > awaitLimit {
			c.t.Fatalf("holdfasttest: waited %v for %s: %v", awaitLimit, what, err)
		}
	}
}

func (c *Cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("holdfasttest: %v", err)
	}
}

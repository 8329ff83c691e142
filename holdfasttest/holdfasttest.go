// Package holdfasttest runs real Holdfast nodes inside a Go test. It needs no installed binary, no
// root and no fixed port, so tests can run in parallel.
//
//	cluster := holdfasttest.Start(t, holdfasttest.Edge("shop", "config/"))
//	shop := cluster.Client("shop")
//	cluster.Cut("shop")  // reads go on and get older, and writes fail
//	cluster.Heal("shop") // the shop has caught up
//
// Each call returns when its effect holds, or fails the test. Only the test that has called Start may change the cluster.
// A fuzz test starts one cluster with its [testing.F], and can call all methods in its target.
// The nodes of a site are named SITE-1, SITE-2 and so on. They stop when the test ends, and a failed test prints their logs.
package holdfasttest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
)

// Home is the site of the voters.
const Home = "home"

// An Option adds something to the cluster of [Start]. The zero value adds nothing.
type Option struct{ apply func(*Cluster) }

// Voters sets the number of voters to 1, 3 or 5. Three survive the loss of one.
func Voters(n int) Option { return Option{func(c *Cluster) { c.voters = n }} }

// Learner adds a learner at a site. It holds all keys.
func Learner(site string) Option {
	return Option{func(c *Cluster) { c.remote = append(c.remote, placement{site, command.RoleLearner}) }}
}

// Edge adds an edge at a site other than [Home]. The site holds the keys under the prefixes of all its edges, and may only read
// them, as with holdfast init add --prefix. To let it write, give it the policy that it has in production, with
// [client.Client.SetSitePolicy] and then [Cluster.WaitCaughtUp]. A site without prefixes holds and may write
// all keys, as after holdfast sites set --unrestricted.
func Edge(site string, prefixes ...string) Option {
	return Option{func(c *Cluster) {
		c.remote = append(c.remote, placement{site, command.RoleEdge})
		c.prefixes[site] = append(c.prefixes[site], prefixes...)
	}}
}

// ACLs makes the cluster reject requests without a token. See [Cluster.Token].
func ACLs() Option { return Option{func(c *Cluster) { c.token = http.NewUUID() }} }

// A Cluster is a set of running nodes.
type Cluster struct {
	t        testing.TB
	voters   int
	remote   []placement
	prefixes map[string][]string // by site
	token    string

	nodes   []*node
	cut     []string                  // the sites that are cut off
	clients map[string]*client.Client // by site
}

// Start starts a cluster, which has one voter unless the options say otherwise. It returns when all nodes are ready.
func Start(t testing.TB, options ...Option) *Cluster {
	t.Helper()
	c := &Cluster{t: t, voters: 1, prefixes: map[string][]string{}, clients: map[string]*client.Client{}}
	for _, o := range options {
		if o.apply != nil {
			o.apply(c)
		}
	}
	c.form()
	if f, ok := t.(*testing.F); ok {
		c.t = fuzzTest{f}
	}
	return c
}

// fuzzTest replaces the methods of a testing.F that its target must not call. The target's testing.T is not known here.
type fuzzTest struct{ testing.TB }

func (fuzzTest) Helper()                           {}
func (fuzzTest) Logf(format string, args ...any)   { fmt.Printf(format+"\n", args...) }
func (fuzzTest) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// Client returns the client of a site's nodes. It has the management token, and is closed when the test ends.
func (c *Cluster) Client(site string) *client.Client {
	c.t.Helper()
	c.at(site)
	return c.clients[site]
}

// Addresses returns the HTTP addresses of a site's nodes, as host:port. They never change.
func (c *Cluster) Addresses(site string) (addresses []string) {
	c.t.Helper()
	for _, n := range c.at(site) {
		addresses = append(addresses, n.config.HTTP)
	}
	return addresses
}

// Token returns the management token, or "" without [ACLs]. Create your program's token with [client.Client.PutToken].
func (c *Cluster) Token() string { return c.token }

// WaitCaughtUp returns when each running node that can reach a leader has all writes that were acknowledged before the call.
func (c *Cluster) WaitCaughtUp() {
	c.t.Helper()
	c.settle()
}

// Cut lets a site catch up, and then silently drops all traffic between its nodes and those of other sites. Clients
// still reach all nodes. It returns when the nodes that have lost the leader have noticed, which takes a few seconds.
func (c *Cluster) Cut(site string) {
	c.t.Helper()
	c.at(site)
	c.settle()
	c.setCut(append(c.cut, site))
}

// Heal undoes any Cut of a site, and returns when all nodes that can reach a leader have caught up.
func (c *Cluster) Heal(site string) {
	c.t.Helper()
	c.at(site)
	c.setCut(slices.DeleteFunc(c.cut, func(cut string) bool { return cut == site }))
}

// Leader returns the name of the leader, or "" if no majority of the voters is running.
func (c *Cluster) Leader() string {
	c.t.Helper()
	var leader string
	c.await("a leader", func() (err error) {
		if c.hasQuorum() {
			leader, err = c.findLeader()
		}
		return err
	})
	return leader
}

// StopNode lets the nodes catch up, and shuts one down. A leader transfers its leadership first.
// It returns when the others have a leader again, or have noticed that they cannot have one.
func (c *Cluster) StopNode(name string) {
	c.t.Helper()
	c.settle()
	c.must(c.named(name).stop())
	c.settle()
}

// KillNode is like StopNode, but to clients and other nodes it looks like a crash: all connections of the node end at
// once, its requests get no response, and a leader is replaced only by an election.
func (c *Cluster) KillNode(name string) {
	c.t.Helper()
	c.settle()
	c.named(name).kill()
	c.settle()
}

// StartNode starts a stopped node with its data. It returns when the nodes that can reach a leader have caught up.
func (c *Cluster) StartNode(name string) {
	c.t.Helper()
	c.named(name).start()
	c.settle()
}

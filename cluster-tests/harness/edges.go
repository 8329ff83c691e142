package harness

import (
	"crypto/rand"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// RandomValue returns a value of 256 bytes that does not compress.
func RandomValue() []byte {
	value := make([]byte, 256)
	rand.Read(value)
	return value
}

// NewClusterWithEdges returns a cluster with TLS whose members have the secret, and whose edges have join
// tokens. It starts no node.
func NewClusterWithEdges(t *testing.T, specs []Spec, opts ...Option) *Cluster {
	c := NewCluster(t, specs, opts...)
	c.SkipFinalCheck = true // an idle edge does not follow the revisions that do not concern it at once
	secret := c.NewSecret()
	for _, n := range c.Nodes {
		if n.IsEdge() {
			n.Args = append(n.Args, JoinWith(c.Operator("join-token", "--role", "edge", "--site", n.Site, "--tls-secret-file", secret))...)
		} else {
			n.Args = append(n.Args, "--tls", "auto", "--tls-secret-file", secret)
		}
	}
	return c
}

// StartShops starts a cluster in which the sites shop-* hold a subset, and returns it with a client
// of the home site.
func StartShops(t *testing.T, specs []Spec, opts ...Option) (*Cluster, *client.Client) {
	c := NewClusterWithEdges(t, specs, opts...)
	for _, n := range c.Nodes {
		c.Start(n)
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	home, err := client.New(client.Config{Addresses: []string{c.WaitLeader(c.Voters()...).HTTP}})
	c.Must(err)
	t.Cleanup(func() { home.Close() })
	_, err = home.SetSitePolicy(t.Context(), command.SitePolicy{Site: "shop-*", Prefixes: []string{"config/", "shops/{site}/"}})
	c.Must(err)
	return c, home
}

package security

import (
	"encoding/json"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

func TestACLMode_NamesUnreachableNodes(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, append(twoShops[:2:2], harness.ThreeSites[3]), harness.WithFlags("--acl"))
	c.SkipFinalCheck = true // it has no token
	home, shop, east := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	c.Start(home)
	c.WaitReady(home)
	var token struct{ SecretID string }
	c.Must(json.Unmarshal([]byte(c.ExpectStatus(0, "acl bootstrap --json")), &token))
	c.Env = append(c.Env, "HOLDFAST_TOKEN="+token.SecretID)
	for _, n := range []*harness.Node{east, shop} {
		c.Start(n)
		c.WaitReady(n)
		c.Kill(n)
		c.ExpectSoon(home, true, `"State": "unreachable"`, "nodes", "--site", n.Site, "--json")
	}
	c.ExpectStatus(0, "acl mode deny --yes", "2 unreachable nodes may still", "shop-1/"+shop.Name, "east/"+east.Name)
}

func TestACLBootstrap_NamesUnreachableNodes(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, twoShops[:2], harness.WithFlags("--acl", "--acl-default", "allow"))
	home, shop := c.Nodes[0], c.Nodes[1]
	c.SkipFinalCheck = true // the edge stays down
	c.Kill(shop)
	c.ExpectSoon(home, true, `"State": "unreachable"`, "nodes", "--role", "edge", "--json")
	c.ExpectStatus(0, "acl bootstrap", "1 unreachable node may still", "shop-1/"+shop.Name)
}

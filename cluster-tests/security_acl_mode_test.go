package clustertests

import (
	"encoding/json"
	"testing"
)

func TestACLMode_NamesUnreachableNodes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, append(twoShops[:2:2], threeSites[3]), withFlags("--acl"))
	c.skipFinalCheck = true // it has no token
	home, shop, east := c.nodes[0], c.nodes[1], c.nodes[2]
	c.start(home)
	c.waitReady(home)
	var token struct{ SecretID string }
	c.must(json.Unmarshal([]byte(c.expectStatus(0, "acl bootstrap --json")), &token))
	c.env = append(c.env, "HOLDFAST_TOKEN="+token.SecretID)
	for _, n := range []*node{east, shop} {
		c.start(n)
		c.waitReady(n)
		c.kill(n)
		c.expectSoon(home, true, "unreachable", map[*node]string{east: "sites", shop: "edges"}[n])
	}
	c.expectStatus(0, "acl mode deny --yes", "2 unreachable nodes may still", "shop-1/"+shop.name, "east/"+east.name)
}

func TestACLBootstrap_NamesUnreachableNodes(t *testing.T) {
	t.Parallel()
	c := startCluster(t, twoShops[:2], withFlags("--acl", "--acl-default", "allow"))
	home, shop := c.nodes[0], c.nodes[1]
	c.skipFinalCheck = true // the edge stays down
	c.kill(shop)
	c.expectSoon(home, true, "unreachable", "edges")
	c.expectStatus(0, "acl bootstrap", "1 unreachable node may still", "shop-1/"+shop.name)
}

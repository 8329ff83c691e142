package clustertests

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

var twoShops = []spec{voters[0], {"a", "shop-1", false, command.RoleEdge}, {"b", "shop-2", false, command.RoleEdge}}

func TestSiteLabels_SelectSitesWhereverAPatternDoes(t *testing.T) {
	t.Parallel()
	c, _ := startShops(t, append(twoShops[:3:3], threeSites[3]))
	home, shop, east, run := c.nodes[0], c.nodes[1], c.nodes[3], c.expectStatus
	run(0, "sites set region=north --prefix config/ --prefix north/")
	run(1, "sites label shop-1 region=north", "would hold more keys", "--allow-wider")
	run(0, "sites label shop-1 region=north --allow-wider", "holds only config/, north/")
	run(1, "sites label east region=north", "whose member e1 holds all keys")
	run(0, "sites label shop-*,east ring=canary", "shop-2")
	run(1, "sites set ring=canary --prefix config/", "whose member e1 holds all keys")
	run(0, "sites label shop-3 ring=stable", "no site is named shop-3")
	run(1, "sites label depot-* ring=stable", "no site matches")
	c.expect(east, false, "only at the home site", "sites", "label", "east", "ring=stable")
	c.expect(shop, false, "edge", "sites", "label", "shop-1", "ring=stable")

	run(0, "kv put north/a 1 --await site:region=north+ring=canary --wait 30s")
	run(1, "kv put north/a 2 --await site:region=south", "No such site")
	c.expect(shop, true, "1", "kv", "get", "north/a")
	c.expect(shop, true, "", "kv", "put", "north/b", "1", "--await", "site:ring=canary", "--wait", "30s")
	c.expect(c.nodes[2], false, "shop-*", "kv", "put", "north/b", "2")
	for _, n := range []*node{home, shop} {
		var edges command.Edges
		_, body := c.statusOf(n, http.MethodGet, "/v1/edges?site=ring=canary+region=north", "")
		if err := json.Unmarshal([]byte(body), &edges); err != nil || len(edges.Edges) != 1 || edges.Edges[0].Labels["region"] != "north" {
			t.Errorf("the edges at %s: %s", n, body)
		}
	}
	run(0, "edges --site region=north,shop-2", "region=north,ring=canary", "shop-2")
	run(0, "sites", "shop-2", "region=north,ring=canary", "no nodes yet")

	var sites []command.Site
	c.must(json.Unmarshal([]byte(run(0, "sites --json")), &sites))
	var listed []string
	for _, site := range sites[1:] {
		if listed = append(listed, site.Name, site.Labels.String()); site.Policy != nil {
			listed = append(listed, site.Policy.Site)
		}
	}
	if got := strings.Join(listed, " "); got != "east ring=canary shop-1 region=north,ring=canary region=north shop-2 ring=canary shop-* shop-3 ring=stable shop-*" {
		t.Errorf("sites --json lists %s", got)
	}
}

func TestSitePlaceholder_OneTokenAndOneQuotaServeAllShops(t *testing.T) {
	t.Parallel()
	c := newCluster(t, twoShops, withFlags("--acl"))
	c.skipFinalCheck = true // it has no token
	home, one, two, run := c.nodes[0], c.nodes[1], c.nodes[2], c.expectStatus
	c.start(home)
	c.waitReady(home)
	secretOf := func(line string) string {
		var token struct{ SecretID string }
		c.must(json.Unmarshal([]byte(run(0, line+" --json")), &token))
		return "HOLDFAST_TOKEN=" + token.SecretID
	}
	admin := secretOf("acl bootstrap")
	c.env = append(c.env, admin)
	run(0, "quota set shops/{site}/ --keys 1", "1 per site")
	run(1, "quota set shops/{Site}/ --keys 1", "is not a placeholder")
	till := secretOf("acl token create --site shop-* --write-prefix shops/{site}/")
	rooted := secretOf("acl token create --site shop-* --root shops/{site}/ --write-prefix shops/{site}/")
	c.start(one)
	c.start(two)
	c.waitReady(one)
	c.waitReady(two)

	c.env = append(c.env, till)
	c.expect(one, true, "", "kv", "put", "shops/shop-1/open", "one")
	c.expect(one, false, `"shops/shop-1/" is limited to 1 keys`, "kv", "put", "shops/shop-1/more", "one")
	c.expect(two, false, "Permission denied", "kv", "put", "shops/shop-1/open", "two")
	c.expect(two, false, "Permission denied", "kv", "get", "shops/shop-1/open")
	c.env = append(c.env, rooted)
	c.expect(two, true, "", "kv", "put", "open", "two")
	c.expect(one, true, "one", "kv", "get", "open")
	c.env = append(c.env, admin)
	run(0, "kv get shops/shop-2/open", "two")
	run(0, "quota list", "shops/shop-1/", "shops/shop-2/", "1 of 1")
}

func TestSitePolicy_CanGiveNoKeysToEdgesWithoutAPolicy(t *testing.T) {
	t.Parallel()
	c, _ := startShops(t, append(twoShops[:2:2], threeSites[3]))
	shop, east, run := c.nodes[1], c.nodes[2], c.expectStatus
	run(0, "kv put config/secret 1 --await site:shop-1 --wait 30s")
	run(1, "sites unset shop-*", "site shop-1 would hold more keys", "--allow-wider")
	run(0, "sites set * --no-keys")
	run(0, "sites set state=closed --no-keys")
	for _, args := range []string{"unset shop-*", "set shop-* --no-keys --allow-wider", "label shop-1 state=closed --allow-wider"} {
		run(1, "sites "+args, "site shop-1 would stop serving", "--allow-empty")
	}
	run(0, "sites set state=moved --prefix other/ --allow-wider")
	run(1, "sites label shop-1 state=moved --allow-wider", "would stop serving 1 key", "--allow-narrower")
	run(0, "sites label shop-1 state=moved --allow-wider --allow-narrower", "warning: site shop-1 stops serving 1 key")
	run(0, "sites label shop-1 --remove state --allow-wider")
	run(0, "sites set shop-* --prefix other/ --allow-wider", "warning: site shop-1 would stop serving 1 key")
	run(0, "sites unset shop-* --allow-empty")
	run(1, "doctor", "the edges of 1 site hold no keys")
	c.expectSoon(shop, false, "no keys", "kv", "get", "config/secret")
	c.expect(shop, false, "", "kv", "put", "config/secret", "2")
	c.expect(east, true, "", "kv", "put", "config/secret", "3") // members are not affected
	run(0, "sites set shop-* --prefix config/ --allow-wider")
	c.expectSoon(shop, true, "3", "kv", "get", "config/secret")
}

func TestEdge_BecomesReadyAtSiteWithoutKeys(t *testing.T) {
	t.Parallel()
	c := newClusterWithEdges(t, twoShops[:2])
	home, shop := c.nodes[0], c.nodes[1]
	c.start(home)
	c.waitReady(home)
	c.expectStatus(0, "sites set * --no-keys")
	c.start(shop)
	c.waitReady(shop)
	c.expectStatus(0, "kv put config/a 17 --await site:shop-1 --wait 30s")
	c.expect(shop, false, "no keys", "kv", "get", "config/a")
	c.expectStatus(0, "sites set shop-1 --prefix config/ --allow-wider")
	c.expectSoon(shop, true, "17", "kv", "get", "config/a")
}

func TestPromotion_NamesTheEdgesThatGetAllKeys(t *testing.T) {
	t.Parallel()
	c := startCluster(t, voters[:1])
	learner := c.startRemote("e1", nil)
	c.expectAdmitted(learner)
	c.expectSoon(c.startRemote("till", nil, "--role", "edge").node, true, "", "status", "--ready")
	c.expectStatus(0, "sites set * --no-keys --allow-empty")
	c.expect(learner.node, true, "", "kv", "put", "k", "v")
	c.expect(learner.node, true, "v", "kv", "get", "k", "--consistent")
	c.kill(c.nodes[0])
	c.skipFinalCheck = true
	c.wait(time.Minute, "the plan names the edge", func() bool {
		out, _, _ := c.run(time.Minute, learner.node, "operator", "promote-site", "east")
		return strings.Contains(out, "get all keys") && strings.Contains(out, "till")
	})
}

package security

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

var twoShops = []harness.Spec{harness.Voters[0], {Name: "a", Site: "shop-1", Home: false, Role: command.RoleEdge}, {Name: "b", Site: "shop-2", Home: false, Role: command.RoleEdge}}

func TestSiteLabels_SelectSitesWhereverAPatternDoes(t *testing.T) {
	t.Parallel()
	c, _ := harness.StartShops(t, append(twoShops[:3:3], harness.ThreeSites[3]))
	home, shop, east, run := c.Nodes[0], c.Nodes[1], c.Nodes[3], c.ExpectStatus
	run(0, "sites set region=north --prefix config/ --prefix north/")
	run(0, "sites label shop-1 region=north", "holds only config/, north/")
	run(1, "sites label east region=north", "whose member e1 holds all keys")
	run(0, "sites label shop-*,east ring=canary", "shop-2")
	run(1, "sites set ring=canary --prefix config/", "whose member e1 holds all keys")
	run(0, "sites label shop-3 ring=stable", "no site is named shop-3")
	run(1, "sites label depot-* ring=stable", "no site matches")
	c.Expect(east, false, "only at the home site", "sites", "label", "east", "ring=stable")
	c.Expect(shop, false, "edge", "sites", "label", "shop-1", "ring=stable")

	run(0, "kv put north/a 1 --await site:region=north+ring=canary --wait 30s")
	run(1, "kv put north/a 2 --await site:region=south", "No such site")
	c.Expect(shop, true, "1", "kv", "get", "north/a")
	c.Expect(shop, true, "", "kv", "put", "north/b", "1", "--await", "site:ring=canary", "--wait", "30s")
	c.Expect(c.Nodes[2], false, "shop-*", "kv", "put", "north/b", "2")
	for _, n := range []*harness.Node{home, shop} {
		var edges command.Edges
		_, body := c.StatusOf(n, http.MethodGet, "/v1/edges?site=ring=canary+region=north", "")
		if err := json.Unmarshal([]byte(body), &edges); err != nil || len(edges.Edges) != 1 || edges.Edges[0].Labels["region"] != "north" {
			t.Errorf("the edges at %s: %s", n, body)
		}
	}
	run(0, "nodes --site region=north,shop-2", "region=north,ring=canary", "shop-2")
	run(0, "nodes", "shop-2", "region=north,ring=canary", "no nodes yet")
	run(0, "sites policies", "shop-2, shop-3")
}

func TestSitePlaceholder_OneTokenAndOneQuotaServeAllShops(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, twoShops, harness.WithFlags("--acl"))
	c.SkipFinalCheck = true // it has no token
	home, one, two, run := c.Nodes[0], c.Nodes[1], c.Nodes[2], c.ExpectStatus
	c.Start(home)
	c.WaitReady(home)
	secretOf := func(line string) string {
		var token struct{ SecretID string }
		c.Must(json.Unmarshal([]byte(run(0, line+" --json")), &token))
		return "HOLDFAST_TOKEN=" + token.SecretID
	}
	admin := secretOf("acl bootstrap")
	c.Env = append(c.Env, admin)
	run(0, "quota set shops/{site}/ --keys 1", "1 per site")
	run(1, "quota set shops/{Site}/ --keys 1", "is not a placeholder")
	till := secretOf("acl token create --site shop-* --write-prefix shops/{site}/")
	rooted := secretOf("acl token create --site shop-* --root shops/{site}/ --write-prefix shops/{site}/")
	c.Start(one)
	c.Start(two)
	c.WaitReady(one)
	c.WaitReady(two)

	c.Env = append(c.Env, till)
	c.Expect(one, true, "", "kv", "put", "shops/shop-1/open", "one")
	c.Expect(one, false, `"shops/shop-1/" is limited to 1 keys`, "kv", "put", "shops/shop-1/more", "one")
	c.Expect(two, false, "Permission denied", "kv", "put", "shops/shop-1/open", "two")
	c.Expect(two, false, "Permission denied", "kv", "get", "shops/shop-1/open")
	c.Env = append(c.Env, rooted)
	c.Expect(two, true, "", "kv", "put", "open", "two")
	c.Expect(one, true, "one", "kv", "get", "open")
	c.Env = append(c.Env, admin)
	run(0, "kv get shops/shop-2/open", "two")
	run(0, "quota list", "shops/shop-1/", "shops/shop-2/", "1 of 1")
}

func TestSitePolicy_CanGiveNoKeysToEdgesWithoutAPolicy(t *testing.T) {
	t.Parallel()
	c, _ := harness.StartShops(t, append(twoShops[:2:2], harness.ThreeSites[3]))
	shop, east, run := c.Nodes[1], c.Nodes[2], c.ExpectStatus
	run(0, "kv put config/secret 1 --await site:shop-1 --wait 30s")
	run(1, "sites unset shop-*", "shop-1", "--allow expose")
	run(0, "sites set * --no-keys")
	run(0, "sites set state=closed --no-keys")
	for _, args := range []string{"unset shop-*", "label shop-1 state=closed --allow expose"} {
		run(1, "sites "+args, "shop-1", "withdraw:")
	}
	run(0, "sites set state=moved --prefix other/ --allow expose")
	run(1, "sites label shop-1 state=moved --allow expose", "shop-1", "withdraw:")
	run(0, "sites label shop-1 state=moved --allow expose,withdraw")
	run(0, "sites label shop-1 --remove state --allow expose")
	run(1, "sites set shop-* --prefix other/ --allow expose", "withdraw:", "shop-1")
	run(0, "sites unset shop-* --allow withdraw")
	run(1, "doctor", "site_without_keys")
	c.ExpectSoon(shop, false, "no keys", "kv", "get", "config/secret")
	c.Expect(shop, false, "", "kv", "put", "config/secret", "2")
	c.Expect(east, true, "", "kv", "put", "config/secret", "3") // members are not affected
	run(0, "sites set shop-* --prefix config/ --allow expose")
	c.ExpectSoon(shop, true, "3", "kv", "get", "config/secret")
}

func TestEdge_BecomesReadyAtSiteWithoutKeys(t *testing.T) {
	t.Parallel()
	c := harness.NewClusterWithEdges(t, twoShops[:2])
	home, shop := c.Nodes[0], c.Nodes[1]
	c.Start(home)
	c.WaitReady(home)
	c.ExpectStatus(0, "sites set * --no-keys")
	c.Start(shop)
	c.WaitReady(shop)
	c.ExpectStatus(0, "kv put config/a 17 --await all --wait 30s")
	c.Expect(shop, false, "no keys", "kv", "get", "config/a")
	c.ExpectStatus(0, "sites set shop-1 --prefix config/ --allow expose")
	c.ExpectSoon(shop, true, "17", "kv", "get", "config/a")
}

func TestPromotion_NamesTheEdgesThatGetAllKeys(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters[:1])
	learner := c.StartRemote("e1", nil)
	c.ExpectAdmitted(learner)
	c.ExpectSoon(c.StartRemote("till", nil, "--role", "edge").Node, true, "", "status", "--ready")
	c.ExpectStatus(0, "sites set * --no-keys --allow withdraw")
	c.Expect(learner.Node, true, "", "kv", "put", "k", "v")
	c.Expect(learner.Node, true, "v", "kv", "get", "k", "--consistent")
	c.Kill(c.Nodes[0])
	c.SkipFinalCheck = true
	c.Wait(time.Minute, "the plan names the edge", func() bool {
		out, _, _ := c.Run(time.Minute, learner.Node, "operator", "promote-site", "east")
		return strings.Contains(out, "get all keys") && strings.Contains(out, "till")
	})
}

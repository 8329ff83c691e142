package page

import (
	"fmt"
	"strings"
	"testing"
)

func TestRolloutsView(t *testing.T) {
	c := startCluster(t, "--acl")
	t.Run("controls a rollout", func(t *testing.T) { controlRollout(c.in(t)) })
	t.Run("shows a thousand sites", func(t *testing.T) { largeRollout(c.in(t)) })
	t.Run("shows a token its own rollouts", func(t *testing.T) { ownRollout(c.in(t)) })
	c.as("reader", `key_prefix "" { policy = "read" }`).reader().opens("rollouts/").sees("no permission to view rollouts")
}

func ownRollout(c cluster) {
	c.put("ci/release/k", "new")
	ci := c.as("ci", `key_prefix "ci/" { policy = "write" }`)
	ci.ask("POST", "rollouts", `{"ID":"own","From":"ci/release/","To":"ci/at/{site}/","Sites":["east"],"Waves":["100%"],"Bake":"1h"}`)
	ci.reader().clicks("Rollouts", "own").sees("running").misses("Pause…").edits().clicks("Pause own").saves("Pause").sees("paused")
}

func controlRollout(c cluster) {
	p := c.reader().clicks("Rollouts").sees("No rollouts")
	c.put("release/k", "new", "at/east/k", "old", "at/west/k", "old")
	c.run(strings.Fields("rollout start --id r1 --from release --to at/{site} --sites east,west --waves east --bake 1s --manual --force --detach")...)
	p.clicks("r1").sees("east 1 silent", "west 2 pending").misses("Pause…").edits()
	p.clicks("Pause r1").saves("Pause").sees("paused").clicks("Resume r1").saves("Resume").sees("running")

	c.at("e1").has("at/east/k", "new")
	c.at("e1").ask("PUT", "report/at/east/", fmt.Sprintf(`{"Index":%d,"State":"applied"}`, c.revision("at/east/k")))
	p.sees("awaiting approval", "east 1 applied").inspectsAll("rollout").clicks("Approve r1").saves("Approve")
	c.has("at/west/k", "new")

	c.put("at/west/k", "edited")
	p.clicks("Roll back r1").saves("Roll back").sees("west 2 rolled back kept the keys")
	if c.command("rollout", "rollback", "r1").Run() == nil {
		c.t.Error("the CLI reports success for a rollback that has left a key")
	}
	p.clicks("Roll back r1").until(`document.querySelector("dialog [name=force]").click()`).saves("Roll back").misses("kept the keys")
	c.has("at/east/k", "old", "at/west/k", "old")
	p.opens("rollouts/").sees("r1 rolled back").inspectsAll("rollouts")
	p.clicks("r1", "Delete r1").saves("Delete").sees("No rollouts").opens("rollouts/r1").sees("Unavailable")
}

func largeRollout(c cluster) {
	var status strings.Builder
	status.WriteString(`{"ID":"big","From":"<img>/","To":"shops/{site}/","Sites":["shop-*"],"Bake":"10m","State":"rolled-back","Halted":true,
		"Reason":"shop-999 failed: <img>","Index":7,"Keys":100,"Bytes":9000,"Wave":1,"Targets":[`)
	for i := range 999 {
		fmt.Fprintf(&status, `{"Site":"shop-%d","Wave":2,"State":"pending"},`, i)
	}
	status.WriteString(`{"Site":"shop-999","Wave":1,"State":"failed","Reason":"<img>` + strings.Repeat("x", 300) + `"}]}`)
	p := c.readerWith("/v1/rollouts/big", status.String()).opens("rollouts/big")
	p.sees("Halted in wave 1: shop-999 failed: <img>", "shop-999 1 failed <img>", "999 pending", "50 of 1,000 sites").finds(noMarkup).inspectsAll("rollout-halted")
	p.clicks("Show more").sees("100 of 1,000 sites").misses("shop-777").types("Filter sites", "p-777").sees("shop-777 2 pending").misses("Show more")
}

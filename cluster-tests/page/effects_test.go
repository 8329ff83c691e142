package page

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"
)

// seesEffect waits until a dialog lists an effect of the given kind.
func (p person) seesEffect(kind string) person {
	p.t.Helper()
	return p.until(fmt.Sprintf(`!document.querySelector('dialog [data-effect=%q]')?.checkVisibility() && "no effect %[1]s in: " + document.body.innerText`, kind))
}

// The edges of shop-1 hold config/.
func TestEffects_ChangeNothingUntilAccepted(t *testing.T) {
	c := startCluster(t, "--acl", "--edges", "2")
	t.Run("move", func(t *testing.T) { moveToShops(c.in(t)) })
	t.Run("job", func(t *testing.T) { sendToPublic(c.in(t)) })
	t.Run("import", func(t *testing.T) { importFromAnotherCluster(c.in(t)) })
}

func moveToShops(c cluster) {
	const name = "New name (full path)"
	c.fill("hq/pay/%d", 5)
	p := c.editor().opens("keys/hq/").clicks("Select hq/pay/", "Move or rename…").types(name, "config/other/").clicks("Move").seesEffect("expose")
	p.types(name, "config/pay/").misses("expose:").clicks("Move").seesEffect("expose").inspectsAll("effects")
	p.step("focuses", name).presses(kb.Enter).sees("To continue, choose Move.")

	_, refusal := c.try("PUT", "move?allow=none", `{"From":"hq/pay/","To":"config/pay/","Recurse":true}`, "")
	p.finds(fmt.Sprintf(`%q.includes(document.querySelector("[data-effect]").textContent)`, fmt.Sprint(refusal)))
	c.has("hq/pay/0", "ok", "config/pay/0", missing, "config/other/0", missing)
	p.saves("Move")
	c.has("hq/pay/0", missing, "config/pay/0", "ok")
	p.opens("keys/config/pay/").clicks("Delete…").sees("the edges of shop-1").saves("Delete 5 keys")
}

func sendToPublic(c cluster) {
	c.put("secret/k", "v")
	c.as("everyone", `key_prefix "" { policy = "read" } key_prefix "secret/" { policy = "deny" }`)
	p := c.editor().opens("jobs/").clicks("Start a job…").types("Source prefix", "secret/").types("Target prefix", "public/")
	p.clicks("Start").seesEffect("expose")
	if jobs := c.ask("GET", "jobs?consistent", ""); strings.Contains(jobs, "secret/") {
		c.t.Errorf("a job exists before its effects were accepted: %s", jobs)
	}
	c.has("public/k", missing)
	p.saves("Start")
	c.has("public/k", "v")
}

func importFromAnotherCluster(c cluster) {
	c.put("app/k", "old")
	p := c.editor().opens("keys/app/").clicks("Import…")
	p.uploads("staging.json", `[{"key":"app/k","value":"bmV3","origin":{"cluster":"0123456789abcdef","prefix":"app/"}}]`)
	p.sees("The first key becomes app/k").clicks("Import").seesEffect("mismatch")
	c.has("app/k", "old")
	p.saves("Import")
	c.has("app/k", "new")
}

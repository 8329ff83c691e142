package page

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

const config = `# The checkout service, in production
replicas: 6
image: "registry.example/checkout:4.12.0"
database:
  host: db-primary.internal
  pool: 40
  timeout: 2.5 # seconds
payments:
  providers: ["card", "invoice"]
  retry: true
`

// addSampleData fills a cluster with the data of a small online shop, and returns handles for two
// of its users.
func addSampleData(c cluster) (onCall, releaser cluster) {
	onCall = c.as("on-call", writeAll+` operator = "write" agent_prefix "" { policy = "write" }`)
	releaser = c.as("release team", writeAll)
	robot := c.as("deploy pipeline", writeAll).because("release 4.12")
	robot.fill("shop/checkout/tenants/t%04d", 1240)
	robot.put("dns/ttl", "300", "terraform/network", `{"version": 4}`, "shop/catalog/replicas", "3", "shop/search/replicas", "2",
		"shop/checkout/config.yaml", strings.NewReplacer("pool: 40", "pool: 20", "replicas: 6", "replicas: 4").Replace(config),
		"shop/checkout/limits.json", `{"perMinute": 600, "burst": 50}`, "shop/checkout/version", "4.12.0",
		"shop/catalog/database", "postgres://db-primary.internal/catalog", "dns/db-primary", "10.0.4.17")
	releaser.because("winter sale").put("shop/checkout/flags/one-click", "true", "shop/checkout/banner%20text", "Free delivery until Sunday",
		"shop/checkout/config.yaml", strings.Replace(config, "pool: 40", "pool: 20", 1))
	onCall.because("OPS-412: the pool ran dry").put("shop/checkout/config.yaml", config)
	onCall.because("no longer used").ask("DELETE", "kv/shop/search/replicas", "")
	robot.put("locks/deploy?acquire="+c.session("deploy 4.12"), "", "shop/checkout/leader?acquire="+c.session("checkout-7f9c"), "checkout-7f9c")
	return onCall, releaser
}

// Each view must have enough contrast and accessible names in both themes, and must fit on a phone.
// With -pictures, the test also takes the screenshots for the manual.
func TestEveryView(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t, "--acl", "--edges", "2")
	onCall, releaser := addSampleData(c)
	const key = "shop/checkout/config.yaml"
	p := onCall.editor()
	p.opens("keys/shop/checkout/").sees("1,240 keys").inspects("folder")
	p.opens("key/" + key).sees("OPS-412").inspects("key")
	p.opens("history/" + key).sees("From revision").inspects("history")
	p.opens("search/?q=db-primary").sees("3 matches").inspects("search")
	p.opens("changes/").sees("locks/deploy").inspects("changes")
	c.at("w1").put("locks/deploy?acquire="+c.session("deploy 4.13"), "")
	p.opens("locks/").sees("at w1").inspects("locks")

	p.opens("edit/"+key).types("Value", strings.Replace(config, "2.5", "4", 1)).inspects("editor")
	releaser.because("more for the weekend").put(key, strings.Replace(config, "replicas: 6", "replicas: 9", 1))
	p.clicks("Review and save", "Save").sees("Your change was not saved").inspects("conflict").clicks("Keep theirs").sees("Edit value")

	var versions []struct{ Index uint64 }
	c.decode(&versions, "GET", "history/shop/catalog/database", "")
	p.opens(fmt.Sprint("keys/shop/?rev=", versions[0].Index)).clicks("Restore this revision…").sees("shop/search/replicas restore").inspects("back").clicks("Cancel")

	p.opens("jobs/").sees("No backup is configured", "No journals", "No jobs")
	c.run("backup", "set", "--to", filepath.Join(c.dir, "backup"))
	c.background("backup", "journal", "--name", "vault", "--to", filepath.Join(c.dir, "journal"))
	c.ask("POST", "jobs", fmt.Sprintf(`{"ID": "to-staging", "Kind": "send", "From": {"Prefix": "shop/"},
		"To": [{"Addresses": [%q], "Prefix": "staging/", "Credentials": {"Token": %q}}]}`, address("n2"), c.token))
	p.sees("backup in sync", "vault in sync", "to-staging send done").inspects("jobs")

	p.opens("sites/").sees("The cluster is healthy", "shop-1 in sync").finds(`document.querySelector(".chart path").getAttribute("d").split("L").length > 4`)
	p.sees("Served by n1").until(`void document.querySelector(".plots").scrollIntoView()`).inspects("charts")
	p.until(`void document.querySelector("main").scrollTo(0, 0)`)
	c.dev("cut", "west")
	p.seesCondition("learner_unreachable", "w1").finds(`document.querySelector(".chart.warn")`).inspects("cluster")
	onCall.at("w1").reader().opensAtOnce("sites/").seesCondition("learner_unreachable", "w1").sees("its data is up to").clicks("Switch theme").inspects("cut-off")
}

// inspects checks the view in both themes and on a phone. It takes a picture unless view is empty.
func (p person) inspects(view string) person {
	p.t.Helper()
	const otherTheme = `document.querySelector("#theme").click()`
	p.step("inspects").picture(view)
	p.until(otherTheme).step("inspects").variant(view, "wide-other")
	p.do(chromedp.EmulateViewport(375, 740)).step("inspects").variant(view, "phone-other")
	if view == "folder" {
		p.picture("phone")
	}
	p.until(otherTheme).variant(view, "phone")
	return p.do(chromedp.EmulateViewport(1280, 800))
}

// variant takes a picture that is not part of the manual, if -variants is set.
func (p person) variant(view, name string) {
	if *variants && view != "" {
		p.picture(view + "-" + name)
	}
}

func (p person) picture(name string) {
	if *pictures == "" || name == "" {
		return
	}
	png, err := chromedp.Run(p.tab, chromedp.CaptureScreenshot())
	check(p.t, err)
	check(p.t, os.MkdirAll(*pictures, 0o755))
	check(p.t, os.WriteFile(filepath.Join(*pictures, name+".png"), png, 0o644))
}

// The test logs the time from the start of the navigation until the first rows are shown.
func TestFolderView_LoadTime(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t)
	c.fill("k%03d", 100)
	shownAfter := func(p person) float64 {
		ms, err := chromedp.Run(p.sees("k099 ok").tab, chromedp.Evaluate[float64](`performance.getEntriesByName("folder shown")[0].startTime`))
		check(p.t, err)
		return ms
	}
	var first, again []float64
	for i := range 7 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			p := c.in(t).reader()
			first = append(first, shownAfter(p))
			again = append(again, shownAfter(p.do(chromedp.Reload())))
		})
	}
	slices.Sort(first)
	slices.Sort(again)
	t.Logf("in a new profile %.0f ms, reloaded %.0f ms", first, again)
}

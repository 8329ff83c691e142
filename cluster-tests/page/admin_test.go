package page

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

var everyPicture = flag.Bool("every-picture", false, "with -pictures, take every administration view in both themes, wide and on a phone")

// manualPictures lists the pictures that the manual shows.
var manualPictures = []string{"tokens", "access", "quotas", "backup", "job"}

// noChanges holds if the view has no button that begins a change.
const noChanges = `![...document.querySelectorAll("main button")].some((b) => b.textContent.endsWith("…"))`

const (
	hostileName = `<img src=x>"&`
	noMarkup    = `!document.querySelector("main img, dialog img")`
	overtaken   = "Someone else changed this"
)

// The tasks share one cluster, and use the web UI of a learner.
func TestAdmin_EverydayTasks(t *testing.T) {
	c := startCluster(t, "--acl").at("e1")
	t.Run("onboard a team", func(t *testing.T) { onboardTeam(c.in(t)) })
	t.Run("edit a token", func(t *testing.T) { editToken(c.in(t)) })
	t.Run("effects", func(t *testing.T) { acceptEffects(c.in(t)) })
	t.Run("site policies", func(t *testing.T) { editSitePolicies(c.in(t)) })
	t.Run("quotas", func(t *testing.T) { editQuotas(c.in(t)) })
	t.Run("rare states", func(t *testing.T) { rareStates(c.in(t)) })
	t.Run("permissions", func(t *testing.T) { adminPermissions(c.in(t)) })
}

// saves submits the open dialog with the named button, and waits until the dialog has closed.
func (p person) saves(button string) person {
	p.t.Helper()
	return p.clicks(button).until(`document.querySelector("dialog")?.innerText`)
}

func onboardTeam(c cluster) {
	p := c.editor().opens("admin/policies").clicks("New policy…").types("Name", "team-a").types("Rules", `key_prefix "team-a/" {`)
	p.clicks("Create").sees("Invalid Policy", "Nothing was written")
	p.types("Rules", `key_prefix "team-a/" { policy = "write" } key "team-a/root" { policy = "deny" }`).saves("Create")
	p.clicks("Rules of team-a").sees(`key "team-a/root"`).saves("Close")
	p.opens("admin/roles").clicks("New role…").types("Name", "developers").types("Description", hostileName).clicks("team-a").saves("Create")
	p.sees("developers " + hostileName + " team-a").finds(noMarkup)

	p.opens("admin/tokens").clicks("New token…").types("Description", hostileName).clicks("developers").chooses("Expires", "24h")
	p.types("Root prefix", "team-a/").types("Sites", "east, west").types("Requests per second", "500").clicks("Create").sees("Copy the secret now")
	secret, err := chromedp.Run(p.tab, chromedp.Evaluate[string](`document.querySelector(".secret").value`))
	check(c.t, err)
	p.isAt("Copy the secret").presses("\r").sees("Copied")
	p.saves("Done").sees("role: developers root team-a/ sites east, west rate 500/s", "in 24 h").finds(noMarkup)
	p.finds(fmt.Sprintf(`!document.documentElement.outerHTML.includes(%q)`, secret))
	team := c
	team.token = secret
	team.put("config", "1")
	c.has("team-a/config", "1")

	p.clicks(hostileName).types("Key or prefix", "team-a/config").clicks("Check").sees(`Change, lock or delete this key allowed key_prefix "team-a/"`)
	p.types("Key or prefix", "team-a/root").clicks("Check").sees(`Read this key denied key "team-a/root"`).finds(noMarkup)

	p.opens("admin/policies").clicks("Delete team-a").sees("0 tokens and 1 role").saves("Delete").misses("team-a")
	p.opens("admin/roles").clicks("Delete developers").sees("used by 1 token").saves("Delete").sees("No roles")
	p.opens("admin/tokens").clicks("Delete " + hostileName).saves("Delete").misses(hostileName)
	if _, err := team.try("GET", "acl/token/self", "", ""); err == nil {
		c.t.Error("the deleted token still works")
	}
}

// An edit keeps what the form does not show, and what another administrator has changed.
func editToken(c cluster) {
	const hidden = `"Local":true,"ServiceIdentities":[{"ServiceName":"web"}],"ExpirationTime":"2099-01-01T00:00:00.5Z"`
	var token struct{ AccessorID string }
	c.decode(&token, "PUT", "acl/token", `{"Description":"two\nlines",`+hidden+`}`)
	path := "acl/token/" + token.AccessorID
	p := c.editor().opens("admin/tokens").clicks("Edit two\nlines").types("Sites", "west")
	c.ask("PUT", path, `{"Description":"two\nlines","Addresses":["10.0.0.0/8"],`+hidden+`}`)
	p.clicks("Save").sees(overtaken, "Addresses 10.0.0.0/8 it is kept")
	if got := c.ask("GET", path, ""); strings.Contains(got, "west") {
		c.t.Errorf("the token was saved despite the conflict: %s", got)
	}
	p.saves("Save")
	for _, want := range append(strings.Split(hidden, ","), `"two\nlines"`, `"10.0.0.0/8"`, `"Sites":["west"]`) {
		c.answers(path+"?", want)
	}
	p.sees("sites west").clicks("Edit two\nlines").chooses("Expires", "never").types("Sites", " ").saves("Save").misses("2099").misses("sites west")

	p.clicks("Delete two\nlines").sees("Delete this token?")
	c.ask("PUT", path, `{"Description":"still needed"}`)
	p.clicks("Delete").sees("Someone else has just changed this token").saves("Cancel").clicks("Edit still needed").sees("Edit the token")
	c.ask("DELETE", path, "")
	p.clicks("Save").sees("This token no longer exists")
}

// overtakenBy makes another administrator's request arrive just before the web UI's next write.
func (p person) overtakenBy(method, path, body string) person {
	p.t.Helper()
	return p.until(fmt.Sprintf(`((send) => {
		window.fetch = async (url, options) => {
			if (options.method && !url.includes("/plan/")) {
				window.fetch = send;
				await send("/v1/" + %q, { method: %q, body: %q, headers: options.headers });
			}
			return send(url, options);
		};
	})(fetch)`, path, method, body))
}

func TestAdmin_FormsKeepConcurrentChanges(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t).at("e1")
	const rejected = "Nothing was written"
	t.Run("quota", func(t *testing.T) {
		p := c.in(t).editor().opens("admin/quotas").clicks("New quota…").types("Prefix", "a/").types("Maximum number of keys", "9")
		p.overtakenBy("PUT", "quotas/a/", `{"MaxKeys":5}`).clicks("Create").sees(rejected).saves("Cancel")
		p.clicks("Edit a/").types("Maximum number of keys", "9").overtakenBy("PUT", "quotas/a/", `{"MaxKeys":5,"MaxBytes":4096}`)
		p.clicks("Save").sees(overtaken).saves("Save").sees("0 of 9", "of 4.0 KiB")
		p.clicks("Delete a/").overtakenBy("PUT", "quotas/a/", `{"MaxKeys":1}`).clicks("Delete").sees(rejected)
	})
	t.Run("same field", func(t *testing.T) {
		c := c.in(t)
		c.ask("PUT", "quotas/b/", `{"MaxKeys":5}`)
		p := c.editor().opens("admin/quotas").clicks("Edit b/").types("Maximum size", "1 MiB")
		c.ask("PUT", "quotas/b/", `{"MaxKeys":1}`)
		p.clicks("Save").sees(overtaken).types("Maximum number of keys", "6").clicks("Save").sees("would undo")
	})
	t.Run("site policy", func(t *testing.T) {
		c := c.in(t)
		c.ask("PUT", "site-policies/shop-*", `{"ReadOnly":true,"HistoryAge":"1h"}`)
		p := c.editor().opens("admin/site-policies").clicks("Edit shop-*").types("Prefixes that its edges hold", "config/")
		p.overtakenBy("PUT", "site-policies/shop-*", `{"HistoryAge":"2h"}`).clicks("Save").sees(overtaken).saves("Save")
		c.answers("site-policies?", `"HistoryAge":"2h`)
	})
	t.Run("backup", func(t *testing.T) {
		to := filepath.Join(c.dir, "backup")
		keep := func(days int) string { return fmt.Sprintf(`{"To":%q,"Keep":"%dd","BaseEvery":"12h"}`, to, days) }
		p := c.in(t).editor().opens("admin/backup").clicks("Set up the backup…").types("Location", to).saves("Create")
		p.clicks("Edit the backup…").types("Retention", "40d").overtakenBy("PUT", "backup", keep(30)).clicks("Save").sees(overtaken)
		p.saves("Save").sees("Retention 40d", "12h")
		p.clicks("Stop…").types("To confirm, type stop", "stop").overtakenBy("PUT", "backup", keep(50)).clicks("Stop the backup").sees(rejected).saves("Cancel")
		p.sees("Retention 50d").clicks("Stop…").types("To confirm, type stop", "stop").saves("Stop the backup")
		p.clicks("Set up the backup…").types("Location", to).types("Retention", "50d").saves("Create")
	})
}

func acceptEffects(c cluster) {
	p := c.editor().opens("admin/policies").clicks("New policy…").types("Name", "limit").types("Rules", `key "a/" { policy = "deny" }`)
	p.clicks("Create").seesEffect("expose").saves("Create")
	c.ask("PUT", "acl/token", `{"Policies":[{"Name":"limit"},{"Name":"global-management"}]}`)
	p.clicks("Delete limit").seesEffect("expose").saves("Delete")
	c.put("private/a", "1")
	p.opens("keys/private/").clicks("Copy…").sees("ACL rules and site policies").saves("Cancel")
}

func editSitePolicies(c cluster) {
	skipUnlessAll(c.t)
	p := c.editor().opens("admin/site-policies").sees("No site is restricted").clicks("New site policy…").types("Site or pattern", "shop-*")
	p.chooses("The site may change", "prefixes").types("Prefixes that it may change", "shops/{site}/\n"+hostileName)
	p.saves("Create")
	p.sees("shop-* all shops/{site}/").finds(noMarkup)
	p.clicks("New site policy…").types("Site or pattern", "shop-*").clicks("Create").sees("already exists").saves("Cancel")
	p.clicks("Edit shop-*").types("Prefixes that its edges hold", "config/")
	c.ask("PUT", "site-policies/shop-*", `{"ReadOnly":true}`)
	p.clicks("Save").sees(overtaken).saves("Save").sees("shop-* config/ none")
	c.at("n1").ask("PUT", "site-labels/shop-1", `{"Set":{"ring":"canary"}}`)
	p.clicks("New site policy…").types("Site or pattern", "shop-2").saves("Create").sees("shop-2 config/ none")
	p.clicks("Delete shop-2").saves("Delete")
	p.clicks("Delete shop-*").seesEffect("expose").saves("Delete").sees("No site is restricted")
}

func editQuotas(c cluster) {
	skipUnlessAll(c.t)
	const prefix = "<img>?#%/"
	c.fill(strings.ReplaceAll(prefix, "%", "%%")+"%d", 9)
	p := c.editor().opens("admin/quotas").clicks("New quota…").types("Prefix", prefix).types("Maximum number of keys", "10")
	p.types("Maximum size", "1 MB").clicks("Create").sees("enter a number with one of the units")
	p.types("Maximum size", "1.5 MiB").saves("Create").sees("9 of 10 90 %", "of 1.5 MiB").finds(noMarkup)
	p.clicks("Edit "+prefix).types("Maximum number of keys", "9")
	c.ask("PUT", "quotas/%3Cimg%3E%3F%23%25/", `{"MaxKeys":10,"MaxBytes":4096}`)
	p.clicks("Save").sees(overtaken, "MaxBytes 4096").saves("Save").sees("9 of 9 100 %", "of 4.0 KiB")
	p.clicks("Delete " + prefix).saves("Delete").sees("No quotas")
}

// rareStates uses a proxy to add what a real cluster takes minutes or weeks to report.
func rareStates(c cluster) {
	skipUnlessAll(c.t)
	day := func(ago int) string { return time.Now().AddDate(0, 0, -ago).Format(time.RFC3339) }
	interval := func(timeline, from, to int) string {
		return fmt.Sprintf(`{"Source":"backup","Timeline":%d,"First":{"Revision":%d,"Time":%q},"Last":{"Revision":%d},"Until":%q}`, timeline, 100-from, day(from), 100-to, day(to))
	}
	proxy := c.behindProxy(nil, func(r *http.Response) error {
		if path := r.Request.URL.Path; path == "/v1/acl/tokens" || path == "/v1/backup" {
			body := `[{"AccessorID":"a","Description":"ci","AuthMethod":"kubernetes","LastUsed":"2026-03-01T10:00:00Z","LastAddress":"10.0.0.7"}]`
			if path == "/v1/backup" {
				body = fmt.Sprintf(`{"Coverage":[%s,%s],"Losses":[%s]}`, interval(1, 30, 20), interval(2, 5, 0), interval(1, 20, 15))
			}
			r.Body.Close()
			r.Body, r.Header = io.NopCloser(strings.NewReader(body)), http.Header{}
		}
		return nil
	})
	p := c.readerAt(proxy.url).edits().opens("admin/tokens").sees("login: kubernetes", "2026-03-01 15:30:00 10.0.0.7")
	p.opens("admin/backup")
	p.finds(`[...document.querySelectorAll(".lane rect")].map((r) => [r.classList, ...["x", "width"].map((a) => Math.round(parseFloat(r.getAttribute(a))))]).join(" ") === "good,0,33 good,83,17 bad,33,17"`)
	p.inspectsAll("losses").clicks("Week").finds(`document.querySelectorAll(".lane rect").length === 1`)
	p.clicks("Acknowledge losses…").saves("Acknowledge")
}

func adminPermissions(c cluster) {
	skipUnlessAll(c.t)
	readable := map[string]string{
		"admin/tokens": "Anonymous", "admin/policies": "global-management", "admin/roles": "No roles", "admin/quotas": "No quotas",
		"admin/site-policies": "No site policies", "admin/backup": "No backup is configured", "admin/snapshots": "Download a snapshot", "jobs/": "No jobs",
	}
	for _, p := range []person{c.reader(), c.as("auditor", `acl = "read" operator = "read"`).editor()} {
		for link, text := range readable {
			p.opens(link).sees(text).finds(noChanges)
		}
	}
	p := c.visitor(address(c.node)).edits()
	for tab, text := range map[string]string{"tokens": "Log in to view tokens", "site-policies": "Log in to view", "backup": "Log in to view", "access": "Read all keys denied"} {
		p.opens("admin/" + tab).sees(text).finds(noChanges)
	}
	p = c.as("developer", writeAll).editor().opens("admin/roles").sees(`It needs acl = "read"`)
	p.opens("admin/access?key=a").sees("only your own access", "Read this key allowed", "Manage tokens, snapshots and the backup denied")
}

func TestAdmin_BackupSnapshotsAndJobsWithoutACLs(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t)
	c.put("app/a", "1", "app/b", "2", "copy/extra", "3")
	p := c.editor()
	for _, tab := range []string{"tokens", "policies", "roles", "access"} {
		p.opens("admin/" + tab).sees("This node does not use ACLs")
	}

	p.opens("admin/backup").clicks("Set up the backup…").types("Location", filepath.Join(c.dir, "backup")).saves("Create")
	p.sees("backup in sync").finds(`document.querySelectorAll(".lane:has(rect)").length === 2`)
	p.clicks("Edit the backup…").types("Retention", "7d").clicks("Save").seesEffect("weaken-backup")
	p.saves("Save").sees("Retention 7d")
	p.clicks("Edit the backup…").types("Retention", "2d").clicks("Save").seesEffect("weaken-backup").saves("Cancel")
	p.clicks("Stop…").types("To confirm, type stop", "stop").saves("Stop the backup").sees("No backup is configured")

	p.opens("jobs/").clicks("Start a job…").types("Name", "repair").types("Source prefix", "app/").types("Target prefix", "copy").chooses("Mode", "repair")
	p.clicks("Start").sees("overwrites and deletes keys at the target", "Keys to change 3").inspectsAll("preview")
	c.has("copy/extra", "3")
	p.types("To confirm, type start", "start").saves("Start the job").sees("repair send done").misses("compare")
	c.has("copy/a", "1", "copy/extra", missing)
	p.clicks("Details of repair").sees("extra deleted").saves("Close").clicks("End repair").saves("End").sees("No jobs")

	p.clicks("Start a job…").types("Name", "live").chooses("Kind", "mirror").types("Source prefix", "app/").types("Target prefix", "live/")
	p.chooses("Target store", "holdfast").types("Target addresses", address("n2")).saves("Start").sees("live mirror following")
	p.clicks("Pause live").saves("Pause").sees("live mirror paused").clicks("Resume live").saves("Resume").sees("live mirror following")
	p.clicks("Switch over live").saves("Switch over").sees("live mirror done").clicks("End live").saves("End").sees("No jobs")
	c.has("live/b", "2")

	p.opens("admin/snapshots").clicks("Save a snapshot…")
	snapshot := p.downloads("Download", "holdfast-*.snap")
	c.put("app/a", "changed", "app/new", "4")
	p.clicks("Restore a snapshot…").uploads("cut.snap", snapshot[:len(snapshot)/2]).clicks("Show the changes").finds(`document.querySelector("dialog .notice.bad")`)
	p.uploads("whole.snap", snapshot).clicks("Show the changes").sees("app/a change back", "app/new delete").inspectsAll("restore")
	p.types("To confirm, type replace everything", "yes").misses("mismatch:").clicks("Restore").finds(`document.querySelector("dialog :invalid")`)
	c.has("app/a", "changed")
	p.types("To confirm, type replace everything", "replace everything").saves("Restore").sees("Restored whole.snap")
	c.has("app/a", "1", "app/new", missing)
}

func TestAdmin_WarnsOfAJobToAStoreWithWeakerACLs(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t, "--acl")
	c.put("app/a", "1")
	open := cluster{t: t, node: c.node}
	target := fmt.Sprintf("127.0.0.1:%d", *port+9)
	open.background("agent", "--node", "open", "--site", "home", "--home", "--bootstrap-expect", "1", "--data-dir", filepath.Join(c.dir, "open"),
		"--http", target, "--raft", fmt.Sprintf("127.0.0.1:%d", *port+19))
	eventually(t, func() error { return open.command("kv", "put", "--http-addr", target, "ready", "1").Run() })
	p := c.editor().opens("jobs/").clicks("Start a job…").types("Source prefix", "app/").chooses("Target store", "holdfast").types("Target addresses", "http://"+target)
	p.clicks("Start").seesEffect("expose").saves("Start").sees("send done")
}

func TestAdmin_AtEdgeAndCutOffSite(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t, "--acl", "--edges", "2")
	p := c.at("s1a").editor().clicks("Admin").sees("shop-* config/ shops/{site}/").misses("New site policy")
	for _, tab := range []string{"tokens", "policies", "roles", "quotas", "backup", "snapshots"} {
		p.opens("admin/" + tab).sees("An edge has no information about")
	}
	p.opens("admin/access?key=config/a").sees("Read this key allowed")

	c.dev("cut", "east")
	p = c.at("e1").editor().sees("e1 is cut off from the leader")
	for tab, text := range map[string]string{
		"policies": "global-management", "roles": "No roles", "quotas": "No quotas", "site-policies": "shop-*", "backup": "comes from the leader",
		"access": "Read all keys allowed", "access?token=00000000-0000-0000-0000-000000000002": "needs the leader",
	} {
		p.opensAtOnce("admin/" + tab).sees(text)
	}
	p.opensAtOnce("admin/snapshots").clicks("Save a snapshot…").downloads("Download", "holdfast-*.snap")
	p.opensAtOnce("admin/tokens").clicks("New token…").sees("This change will be rejected").types("Description", "patient").clicks("Create").sees("No cluster leader")
	c.dev("heal", "east")
	p.misses("its data is up to").clicks("Create").sees("Copy the secret now")
}

// With -pictures, the test also takes the screenshots for the manual.
func TestAdmin_EveryView(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t, "--acl")
	c.run("backup", "set", "--to", filepath.Join(c.dir, "backup"))
	for team, keys := range map[string]int{"checkout": 8600, "search": 1200, "billing": 500} {
		c.fill(team+"/%d", keys)
		c.ask("PUT", "acl/policy", fmt.Sprintf(`{"Name":%q,"Description":"The keys of the %[1]s team","Rules":"key_prefix \"%[1]s/\" { policy = \"write\" }"}`, team))
		c.ask("PUT", "acl/role", fmt.Sprintf(`{"Name":"%s-developers","Policies":[{"Name":%[1]q}]}`, team))
	}
	c.ask("PUT", "acl/token", `{"Description":"checkout service","Policies":[{"Name":"checkout"}],"Root":"checkout/","Sites":["east"],"RateLimit":500,"ExpirationTTL":"72h"}`)
	c.ask("PUT", "acl/token", `{"Description":"search pipeline","Roles":[{"Name":"search-developers"}],"Addresses":["10.4.0.0/16"],"ExpirationTTL":"2160h"}`)
	c.ask("PUT", "quotas/checkout/", `{"MaxKeys":10000,"MaxBytes":1048576}`)
	c.ask("PUT", "quotas/search/", `{"MaxKeys":10000}`)
	c.ask("PUT", "quotas/billing/", `{"MaxKeys":500,"MaxBytes":65536}`)
	c.ask("PUT", "site-policies/shop-*", `{"Prefixes":["config/","shops/{site}/"],"WritePrefixes":["shops/{site}/"]}`)
	c.ask("PUT", "site-policies/west", `{"ReadOnly":true}`)
	c.background("backup", "journal", "--name", "vault", "--to", filepath.Join(c.dir, "journal"))
	c.ask("POST", "jobs", `{"ID":"to-staging","Kind":"mirror","From":{"Prefix":"search/"},"To":[{"Prefix":"staging/"}]}`)

	p := c.editor().clicks("Admin").sees("checkout service").inspectsAll("tokens")
	p.clicks("Edit checkout service").sees("Edit the token").inspectsAll("token").saves("Cancel")
	p.clicks("search pipeline").types("Key or prefix", "search/replicas").clicks("Check").sees("Read this key allowed").inspectsAll("access")
	p.opens("admin/policies").sees("billing").inspectsAll("policies").clicks("Edit search").sees("Edit the policy").inspectsAll("policy")
	p.opens("admin/roles").sees("billing-developers").inspectsAll("roles")
	p.opens("admin/quotas").sees("86 %").inspectsAll("quotas").clicks("Edit checkout/").inspectsAll("quota")
	p.opens("admin/site-policies").sees("shop-*").inspectsAll("site-policies").clicks("Edit shop-*").inspectsAll("site-policy")
	p.opens("admin/snapshots").sees("Save a snapshot…").inspectsAll("snapshots")
	p.opens("jobs/").sees("to-staging mirror following").inspectsAll("jobs")
	p.clicks("Start a job…").chooses("Target store", "holdfast").inspectsAll("job")
	p.opens("admin/backup").sees("journal vault").inspectsAll("backup").clicks("Edit the backup…").inspectsAll("backup-settings")
	p.opens("admin/tokens").clicks("New token…").types("Description", strings.Repeat("long", 1000)).clicks("Create").sees("Copy the secret now").inspectsAll("secret").saves("Done")

	for i := range 1000 {
		c.ask("PUT", "acl/token", fmt.Sprintf(`{"Description":"worker %d"}`, i))
	}
	p.opens("admin/tokens").sees("1 to 50 of 1,005 tokens").inspectsAll("thousand").clicks("Next").sees("51 to 100 of")
	p.types("Filter tokens", "worker 731").sees("1 token").do(chromedp.Reload()).sees("worker 731", "1 token")
}

// inspectsAll is like inspects, but checks both themes at both widths.
func (p person) inspectsAll(view string) person {
	p.t.Helper()
	look := func(name string) {
		p.step("inspects")
		if *everyPicture || slices.Contains(manualPictures, name) {
			p.picture("admin-" + name)
		}
	}
	for _, theme := range []string{"", "-dark"} {
		look(view + theme)
		p.do(chromedp.EmulateViewport(375, 740))
		look(view + theme + "-phone")
		p.until(`void document.querySelector("main").scrollBy(0, 1e6)`)
		look(view + theme + "-phone-end")
		p.until(`void document.querySelector("main").scrollTo(0, 0)`)
		p.until(`document.querySelector("#theme").click()`).do(chromedp.EmulateViewport(1280, 800))
	}
	return p
}

package sitescmd

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestSitesSet_RejectsNewPrefixesThatMisuseThePlaceholder(t *testing.T) {
	clitest.StartBootstrapped(t)
	for args, want := range map[string]string{
		"shop-* --prefix shops/${site}/ --allow expose": "write {site}",
		"shop-* --prefix shops/{Site}/":                 "write {site}",
		"shop-* --write-prefix shops/{{site}}/":         "write {site}",
		"shop-* --prefix shops/{site}":                  "ends with a slash",
		"shop-* --write-prefix shops/{site}-":           "ends with a slash",
		"old-* --prefix c/{site}":                       "--allow expose",
	} {
		if r := clitest.Run(t, "", strings.Fields("sites set "+args)...); r.Status != 1 || !strings.Contains(r.Err, want) {
			t.Errorf("%s: %+v", args, r)
		}
	}
	clitest.WantParts(t, clitest.Run(t, "", "sites", "set", "old-*", "--prefix", "a/{site}", "--allow=expose"), 0, "!warning:")
	clitest.WantParts(t, clitest.Run(t, "", "sites", "set", "old-*", "--prefix", "a/{site}"), 0, "!warning:", "changed the site policies")
}

func TestSitesSet_ChangesOnlyWhatItNames(t *testing.T) {
	clitest.StartBootstrapped(t)
	run := func(args string) clitest.Result { return clitest.Run(t, "", strings.Fields(args)...) }
	run("kv put config/a 1")
	run("kv put hq/salaries 123456789")
	run("sites label shop-1,shop-2,shop-30,depot-1 kind=any") // makes the sites known
	clitest.WantParts(t, run("sites set shop-* --prefix config/ --history-age 10m"), 0, "!warning", "--behind")
	const frozen = "holds only config/; read-only; edges keep 10m of history"
	for _, name := range []string{"shop-2", "*shop-9", "shop-3*"} {
		clitest.WantParts(t, run("sites set "+name+" --read-only"), 0, name+" "+frozen, map[bool]string{true: "keep following shop-*", false: "copied the rest from shop-*"}[name == "shop-2"], "!would")
	}
	clitest.WantParts(t, run("sites set kind=any --read-only"), 1, "not clear what to keep", "--replace")
	clitest.WantParts(t, run("sites set shop-* --read-only"), 0, "shop-* "+frozen)
	clitest.WantParts(t, run("sites unset shop-2"), 0, "!would")

	for _, args := range []string{"unset shop-*", "set shop-1 --read-only --replace"} {
		clitest.WantParts(t, run("sites "+args), 1, "shop-1", "--allow expose")
	}
	clitest.WantParts(t, run("sites set shop-1 --prefix config/ --prefix hq/"), 0, "!warning", "config/, hq/")
	clitest.WantParts(t, run("sites set * --no-keys"), 0, "* edges hold no keys depot-1")
	clitest.WantParts(t, run("sites set Shop-4 --read-only"), 0, "Shop-4 edges hold no keys; read-only")
	clitest.WantParts(t, run("sites set depot-1 --prefix hq/"), 0, "depot-1 holds only hq/")
}

func TestCLI_ChecksSelectorsAgainstTheSites(t *testing.T) {
	clitest.StartBootstrapped(t)
	run := func(args string) clitest.Result { return clitest.Run(t, "", strings.Fields(args)...) }
	clitest.WantParts(t, run("sites label shop-1 region=north"), 0, "shop-1")
	clitest.WantParts(t, run("acl token create --site region=north,shop-*,home"), 0, "!warning")
	clitest.WantParts(t, run("acl token create --site region=nort,shpo-*,shop1,shop-1"), 0, `"region=nort"`, `"shpo-*"`, "no site is named shop1")

	clitest.WantParts(t, run("sites set region=north --prefix config/"), 0, "!warning")
	clitest.WantParts(t, run("sites set region=north --prefix config/ --prefix more/"), 0, "!warning")
	clitest.WantParts(t, run("sites unset region=north"), 1, "shop-1", "--allow expose")
	clitest.WantParts(t, run("sites unset region=north --allow expose"), 0, "changed the site policies")
}

func TestCLI_FailsOverOnlyToTheSiteOfItsRoot(t *testing.T) {
	l, _ := clitest.StartBootstrapped(t)
	secret := clitest.TokenFrom(t, "acl", "token", "create", "--root", "shops/{site}/", "--write-prefix", "shops/{site}/", "--site=*").SecretID
	down := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	down.Close()
	put := func(flags ...string) clitest.Result {
		return clitest.Run(t, "", append([]string{"kv", "put", "a", "v", "--token", secret, "--http-addr", down.URL + "," + l.Config.HTTP}, flags...)...)
	}
	clitest.WantParts(t, put(), 1, "--root-site")
	clitest.WantParts(t, put("--root-site", "shop-1"), 1, `the keys of site "shop-1"`)
	clitest.WantParts(t, put("--root-site", "home"), 0, "!denied")
	clitest.WantParts(t, clitest.Run(t, "", "doctor"), 0, "!placeholder_")
}

func TestBench_UsesTheRootOfOneSite(t *testing.T) {
	long.Skip(t)
	clitest.StartBootstrapped(t)
	secret := clitest.TokenFrom(t, "acl", "token", "create", "--root", "shops/{site}/", "--write-prefix", "shops/{site}/", "--site=*").SecretID
	run := func(flags ...string) clitest.Result {
		return clitest.Run(t, "", append([]string{"bench", "--token", secret, "--duration", "200ms", "--warm-up", "0s", "--keys", "2"}, flags...)...)
	}
	clitest.WantParts(t, run("--root-site", "home"), 0, "!denied")
	clitest.WantParts(t, run(), 0, "!denied")
	clitest.WantParts(t, run("--root-site", "shop-1"), 1, "shop-1")
}

func TestACLCan_ChecksTheTokenAtASite(t *testing.T) {
	clitest.StartBootstrapped(t)
	accessor := clitest.TokenFrom(t, "acl", "token", "create", "--site", "shop-*", "--write-prefix", "shops/{site}/").AccessorID
	can := func(key string, flags ...string) clitest.Result {
		return clitest.Run(t, "", append([]string{"acl", "can", accessor, "write", key}, flags...)...)
	}
	clitest.WantParts(t, can("shops/shop-1/a"), 1, "no at site home", "--site")
	clitest.WantParts(t, can("shops/shop-1/a", "--site", "shop-1"), 0, "yes at site shop-1", "!--site")
	clitest.WantParts(t, can("shops/shop-1/a", "--site", "shop-10"), 1, "no at site shop-10")
	clitest.WantParts(t, can("shops/depot/a", "--site", "depot"), 1, "not valid at site depot")
	clitest.WantParts(t, can("shops/shop-1/a", "--site", "shop-*"), 1, "not the name of a site")
	clitest.WantParts(t, clitest.Run(t, "", "acl", "can", "self", "write", "a"), 0, "yes: ", "!site")
}

func TestTokenCreate_RejectsOrWarnsOfAMistakenRoot(t *testing.T) {
	clitest.StartBootstrapped(t)
	create := func(flags string) clitest.Result {
		return clitest.Run(t, "", strings.Fields("acl token create "+flags)...)
	}
	clitest.WantParts(t, create("--root shops/${site}/"), 1, "write {site}")
	clitest.WantParts(t, create("--root shops/{site}"), 1, "ends with a slash")
	clitest.WantParts(t, create("--root shops/{shop}/ --site shop-*"), 1, "all of its sites would share")
	clitest.WantParts(t, create("--root shops/{shop}/"), 0, "warning: {shop}", "matched literally")
	clitest.WantParts(t, create("--write-prefix shops/{shop}/"), 0, "warning: {shop}", "matched literally")
}

func TestSitesUnset_DoesNotTakeASelectorForASite(t *testing.T) {
	clitest.StartBootstrapped(t)
	clitest.Run(t, "", "sites", "set", "*", "--no-keys")
	for _, selector := range []string{"ring=canary", "shop-*"} {
		clitest.WantParts(t, clitest.Run(t, "", "sites", "unset", selector), 1, "sites policies", "!--unrestricted")
	}
}

func TestACLToken_GuardsAPlaceholderWithoutSites(t *testing.T) {
	clitest.StartBootstrapped(t)
	const hazard, shared = "valid at every site", `key_prefix "config/" { policy = "read" }`
	clitest.WantOnStderr(t, 1, hazard, "acl", "token", "create", "--write-prefix=shops/{site}/")
	clitest.Succeed(t, "acl", "token", "create", "--write-prefix=shops/{site}/", "--site=*")
	clitest.WantParts(t, clitest.Run(t, shared, "acl", "policy", "put", "till", "-"), 0)
	clitest.Succeed(t, "acl", "token", "create", "--policy=till")
	clitest.WantParts(t, clitest.Run(t, shared+` key_prefix "shops/{site}/" { policy = "read" }`, "acl", "policy", "put", "till", "-"), 1, hazard)
}

func TestMarkReachability(t *testing.T) {
	servers := []command.Server{
		{Name: "n1", State: "voter", LastContact: "0s"},
		{Name: "n2", State: "unknown", LastContact: "1m0s"},
		{Name: "n3", State: "unknown", LastContact: "20ms"},
		{Name: "e1", State: "unknown", LastContact: "never"},
	}
	markReachability(servers, []command.FaultyLink{{From: "n1", To: "n2"}})
	for i, want := range []string{"voter", "unreachable", "reachable", "unknown"} {
		if servers[i].State != want {
			t.Errorf("%s is %s, want %s", servers[i].Name, servers[i].State, want)
		}
	}
}

package sitescmd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/clitest"
)

func TestSitesSet_NamesTheSitesThatAnotherPolicyKeepsFromTheChange(t *testing.T) {
	clitest.StartBootstrapped(t)
	run := func(args string) clitest.Result { return clitest.Run(t, "", strings.Fields(args)...) }
	run("sites label shop-1 region=north")
	run("sites label shop-2 region=south")
	run("sites set shop-* --prefix config/")
	run("sites set region=north --prefix config/ --prefix north/ --allow-wider")
	t.Setenv("HOLDFAST_STRICT", "1")
	clitest.WantParts(t, run("sites set * --no-keys"), 0, "!warning")
	clitest.WantParts(t, run("sites set shop-* --prefix config/"), 0, "!warning")
	clitest.WantParts(t, run("sites set shop-* --read-only"), 1, "shop-1 (policy region=north)", "--yes")
	t.Setenv("HOLDFAST_STRICT", "")
	for range 2 {
		clitest.WantParts(t, run("sites set shop-* --read-only"), 0, "shop-1 (policy region=north)")
	}
	run("sites set region=north --read-only")
	clitest.WantParts(t, run("sites set shop-* --read-only"), 0, "!warning")
}

func TestSitesLabel_ChecksTokensAndRemovedKeys(t *testing.T) {
	clitest.StartBootstrapped(t)
	run := func(args string) clitest.Result { return clitest.Run(t, "", strings.Fields(args)...) }
	run("sites label shop-1 ring=canary region=north")
	clitest.TokenFrom(t, "acl", "token", "create", "--policy=global-management", "--site=ring=canary")
	clitest.WantParts(t, run("sites label shop-1 region=south"), 0, "!warning")
	clitest.WantParts(t, run("sites label shop-1 --remove regoin"), 0, "warning", "regoin")
	for _, change := range []string{"ring=stable", "--remove ring"} {
		clitest.WantParts(t, run("sites label shop-1 "+change), 1, "1 token", "--allow-token-loss")
	}
	clitest.WantParts(t, run("sites label shop-1 ring=stable --allow-token-loss"), 0, "ring=stable")
}

func TestKVPut_ReportsAwaitedSitesThatDoNotHoldTheKey(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Consul-Index", "7")
		if r.Method == http.MethodGet {
			fmt.Fprint(w, `[{"Key":"confg/a"}]`)
			return
		}
		w.Header().Set("X-Holdfast-Excluded-Sites", "shop-1")
		fmt.Fprint(w, "true")
	}))
	defer node.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", node.URL)
	for strict, fails := range map[string]bool{"": false, "1": true} {
		t.Setenv("HOLDFAST_STRICT", strict)
		if r := clitest.Run(t, "", "kv", "put", "confg/a", "1", "--await", "shop-*"); (r.Status != 0) != fails || !strings.Contains(r.Err, "shop-1 hold none") {
			t.Errorf("strict %q: %+v", strict, r)
		}
	}
}

func TestOperatorReadmit_AcceptsSelectors(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			var asked command.ReadmissionRequest
			if json.NewDecoder(r.Body).Decode(&asked) != nil {
				fmt.Fprint(w, "true")
				return
			}
			fmt.Fprintf(w, `{"Site":%q,"Until":"2100-01-01T00:00:00Z"}`, asked.Site)
			return
		}
		fmt.Fprint(w, map[string]string{
			"/v1/sites": `[]`, "/v1/site-labels": `{"shop-1":{"ring":"canary"}}`, "/v1/edges": `{"Edges":[{"Site":"shop-1"},{"Site":"depot"}]}`,
			"/v1/operator/readmissions": `{"Waiting":[{"Name":"l1","Site":"shop-2"}],"Readmitted":[{"Site":"shop-1"},{"Site":"depot"}]}`,
		}[r.URL.Path])
	}))
	defer node.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", node.URL)
	run := func(args string) clitest.Result {
		return clitest.Run(t, "", strings.Fields("operator readmit "+args)...)
	}
	clitest.WantParts(t, run("--site shop-*"), 0, "shop-1, shop-2 may renew", "l1", "!depot")
	clitest.WantParts(t, run("--site ring=canary,depot"), 0, "depot, shop-1 may renew")
	clitest.WantParts(t, run("--site shop-*,shpo-*"), 1, "shpo-*")
	clitest.WantParts(t, run("cancel ring=canary"), 0, "of shop-1.")
}

func TestSitesSet_GuardsSitesThatHaveNotJoined(t *testing.T) {
	clitest.StartBootstrapped(t)
	run := func(args string) clitest.Result { return clitest.Run(t, "", strings.Fields("sites "+args)...) }
	run("set shop-* --prefix config/ --prefix shops/{site}/ --write-prefix shops/{site}/")
	run("set * --no-keys")
	for _, args := range []string{
		"shop-9 --prefix shops/", "shop-8 --unrestricted", "shop-7 --write-prefix config/", "depot --unrestricted",
		"*-berlin --replace --prefix shops/", "shop-* --prefix shops/", "kiosk-1 --prefix shops/", "kiosk-* --prefix shops/ --read-only",
	} {
		clitest.WantParts(t, run("set "+args), 1, "a future site", "--allow-wider")
	}
	clitest.WantParts(t, run("set frozen=yes --read-only"), 0, "frozen=yes holds only config/, shops/{site}/; read-only")
	clitest.WantParts(t, run("set frozen=yes --read-only --replace --allow-wider"), 0, "frozen=yes holds all keys; read-only")
	clitest.WantParts(t, run("set depot-* --prefix config/"), 0, "!warning")
	clitest.WantParts(t, run("set plant-* --read-only"), 0, "edges hold no keys; read-only")
	clitest.WantParts(t, run("set plant-1 --no-keys=false"), 1, "--allow-wider")
	clitest.WantParts(t, run("set plant-1 --no-keys=false --allow-wider"), 0, "plant-1 holds all keys; read-only")
	run("label shop-1 a=b")
	clitest.WantParts(t, run("label shop-22 a=b"), 0, "when such a site joins", "!did you mean")
	clitest.WantParts(t, run("label shpo-1 a=b"), 0, "did you mean shop-1")
}

func TestConfirmNarrowing_NeedsAllowEmptyOnlyForAnEmptiedSite(t *testing.T) {
	t.Setenv("HOLDFAST_STRICT", "1")
	cmd := newSitesUnset()
	cmd.SetIn(strings.NewReader(""))
	cmd.SetErr(new(strings.Builder))
	for empty, flag := range map[bool]string{false: "--allow-narrower", true: "--allow-empty"} {
		plan := command.SitePolicyPlan{Narrower: []command.NarrowerSite{{Site: "shop-1", Keys: 3, Empty: empty}}}
		if err := confirmNarrowing(cmd, plan, siteConsent{}); err == nil || !strings.Contains(err.Error(), flag) {
			t.Errorf("got %v, want advice to give %s", err, flag)
		}
		if err := confirmNarrowing(cmd, plan, siteConsent{narrower: true}); (err != nil) != empty {
			t.Errorf("empty %v with --allow-narrower: %v", empty, err)
		}
	}
}

func TestSites_RejectAMisspelledNameInStrictMode(t *testing.T) {
	clitest.StartBootstrapped(t)
	t.Setenv("HOLDFAST_STRICT", "1")
	run := func(args string) clitest.Result { return clitest.Run(t, "", strings.Fields("sites "+args)...) }
	run("label shop-1 a=b")
	clitest.WantParts(t, run("set shpo-1 --read-only"), 1, "did you mean shop-1", "--yes")
	clitest.WantParts(t, run("label shpo-1 a=b"), 1, "did you mean shop-1", "--yes")
	clitest.WantParts(t, run("policies"), 0, "!shpo-1")
	for _, args := range []string{"shop-2", "shpo-1 --yes", "shpo-1"} {
		clitest.WantParts(t, run("set --read-only "+args), 0)
	}
}

func TestSitesLabel_GuardsALabelWhosePolicyWouldNotApply(t *testing.T) {
	clitest.StartBootstrapped(t)
	run := func(args string) clitest.Result { return clitest.Run(t, "", strings.Fields("sites "+args)...) }
	run("label shop-1 region=north")
	run("set region=north --prefix config/")
	run("set state=frozen --prefix config/ --read-only")
	clitest.WantParts(t, run("label shop-1 state=frozen"), 1, "state=frozen would not apply to shop-1", "region=north", "--yes")
	clitest.WantParts(t, run("label shop-1 ring=canary"), 0, "!warning", "!frozen")
	clitest.WantParts(t, run("label shop-1 state=frozen --yes"), 0, "would not apply")
	run("set region=north+state=frozen --read-only")
	clitest.WantParts(t, run("label shop-1 state=frozen"), 0, "!warning", "read-only")
}

func TestSitesSet_GuardsAWithdrawalThatAnEdgeHasNoRoomToReverse(t *testing.T) {
	t.Setenv("HOLDFAST_STRICT", "1")
	for _, c := range []struct {
		site, problem string
		guarded       bool
	}{
		{"shop-1", command.NoRoomForCopy, true}, {"shop-1", command.EdgeCannotWrite, true},
		{"shop-1", "", false}, {"shop-2", command.NoRoomForCopy, false},
	} {
		clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
			switch {
			case strings.HasSuffix(r.URL.Path, "/edges"):
				fmt.Fprintf(w, `{"Edges":[{"Name":"till","Site":%q,"Problem":%q}]}`, c.site, c.problem)
			case r.URL.Query().Has("dry_run"):
				fmt.Fprint(w, `{"Narrower":[{"Site":"shop-1","Keys":3}]}`)
			case r.Method == http.MethodGet:
				fmt.Fprint(w, "[]")
			default:
				return false
			}
			return true
		})
		r := clitest.Run(t, "", "sites", "set", "shop-*", "--prefix", "config/", "--allow-narrower")
		if (r.Status != 0) != c.guarded || strings.Contains(r.Err, "till may be unable") != c.guarded {
			t.Errorf("%+v: %+v", c, r)
		}
	}
}

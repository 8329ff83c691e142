package sitescmd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
)

func TestSitesSet_RefusesAWithdrawalThatMissesASite(t *testing.T) {
	clitest.StartBootstrapped(t)
	clitest.SucceedLines(t, "sites label shop-1 region=north", "sites label shop-2 region=south", "sites set shop-* --prefix config/ --prefix pay/",
		"sites set region=north --prefix config/ --prefix north/ --allow expose", "sites set * --no-keys",
		"sites set shop-3 --replace --prefix pay/ --read-only --allow expose")
	clitest.WantLine(t, "sites set shop-* --prefix config/ --allow withdraw", 1, "(shop-3)")
	clitest.WantLine(t, "sites set shop-* --read-only", 1, "(shop-1)")
	clitest.WantLine(t, "sites policies", 0, "config/, pay/")

	clitest.WantLine(t, "sites set shop-* --prefix config/ --prefix pay/ --prefix new/ --allow expose", 0, "shop-1 (policy region=north)")
	clitest.WantNoWarning(t, "sites set region=north --read-only", "sites set shop-* --read-only", "sites set shop-* --prefix config/ --allow expose")
}

func TestSitesSet_LeavesTheOtherSettingsOfASiteToItsPattern(t *testing.T) {
	l, token := clitest.StartBootstrapped(t)
	want := func(step, allows string) {
		t.Helper()
		clitest.WantNoWarning(t, step)
		var all command.SitePolicies
		if err := json.Unmarshal([]byte(clitest.SucceedLines(t, "sites policies --json")), &all); err != nil {
			t.Fatal(err)
		}
		got := "no policy"
		if p := all.Named("shop-2"); p != nil {
			got = p.Describe("")
		}
		if got != allows {
			t.Errorf("after %s: %s, want %s", step, got, allows)
		}
	}
	clitest.SucceedLines(t, "sites set shop-* --prefix config/ --prefix pay/", "sites set kind=kiosk --replace --prefix kiosk/ --allow expose")
	want("sites set shop-2 --read-only", "holds only config/, pay/; read-only")
	want("sites set shop-* --prefix config/ --history-age 1h", "holds only config/; read-only; edges keep 1h of history")
	want("sites label shop-2 kind=kiosk --allow expose", "holds only kiosk/; read-only")
	want("sites set shop-2 --read-only=false", "no policy")
	want("sites set shop-2 --read-only", "holds only kiosk/; read-only")
	clitest.WantLine(t, "sites policies", 0, "shop-2 (in part)")
	want("sites label shop-2 --remove kind --allow expose", "holds only config/; read-only; edges keep 1h of history")
	want("sites set shop-2 --read-only=false", "no policy")

	want("sites set shop-2 --write-prefix config/2/", "holds only config/; writes only under config/2/; edges keep 1h of history")
	want("sites set shop-* --read-only", "holds only config/; read-only; edges keep 1h of history")
	want("sites set shop-2 --read-only=false", "holds only config/; writes only under config/2/; edges keep 1h of history")
	// The web UI sends back the whole policy that it has read.
	l.Request("PUT", "/v1/site-policies/shop-2?token="+token, `{"Prefixes":["config/"],"HistoryAge":"5m","Follows":["Prefixes","NoKeys","HistoryAge"]}`)
	want("sites set shop-* --prefix config/2/ --history-age 2m", "holds only config/2/; writes only under config/2/; edges keep 5m of history")
	want("sites set * --no-keys", "holds only config/2/; writes only under config/2/; edges keep 5m of history")
	want("sites unset shop-* --allow expose", "edges hold no keys; writes only under config/2/; edges keep 5m of history")
}

func TestSitesLabel_ChecksTokens(t *testing.T) {
	clitest.StartBootstrapped(t)
	run := func(args string) clitest.Result { return clitest.Run(t, "", strings.Fields(args)...) }
	run("sites label shop-1 ring=canary region=north")
	clitest.TokenFrom(t, "acl", "token", "create", "--policy=global-management", "--site=ring=canary")
	clitest.WantParts(t, run("sites label shop-1 region=south"), 0, "!warning")
	for _, change := range []string{"ring=stable", "--remove ring"} {
		clitest.WantParts(t, run("sites label shop-1 "+change), 1, "1 token", "--allow lock-out")
	}
	clitest.WantParts(t, run("sites label shop-1 ring=stable --allow lock-out"), 0, "ring=stable")
}

func TestKVPut_ReportsAwaitedSitesThatDoNotHoldTheKey(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Consul-Index", "7")
		if r.Method == http.MethodGet {
			fmt.Fprint(w, `[{"Key":"confg/a"}]`)
			return
		}
		w.Header().Set("X-Holdfast-Excluded-Sites", "shop-1")
		if strings.Contains(r.URL.Path, "confg") {
			w.Header().Set("X-Holdfast-Await", "undelivered")
		}
		fmt.Fprint(w, "true")
	}))
	defer node.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", node.URL)
	clitest.WantOnStderr(t, 2, "shop-1 hold none", "kv", "put", "confg/a", "1", "--await", "shop-*")
	clitest.WantNoWarning(t, "kv put shops/shop-2/a 1 --await site:shop-*")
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
		"shop-9 --replace --read-only", "shop-* --replace --write-prefix shops/", "depot --replace --read-only",
	} {
		clitest.WantParts(t, run("set "+args), 1, "--allow expose")
	}
	clitest.WantParts(t, run("set frozen=yes --read-only"), 0, "frozen=yes holds only config/, shops/{site}/; read-only")
	clitest.WantParts(t, run("set frozen=yes --read-only --replace --allow expose"), 0, "frozen=yes holds all keys; read-only")
	clitest.WantParts(t, run("set depot-* --prefix config/"), 0, "!warning")
	clitest.WantParts(t, run("set plant-* --read-only"), 0, "edges hold no keys; read-only")
	clitest.WantParts(t, run("set plant-1 --no-keys=false"), 0, "plant-1 holds all keys; read-only")
	run("label shop-1 a=b")
	clitest.WantParts(t, run("label shop-22 a=b"), 0, "when such a site joins", "!did you mean")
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

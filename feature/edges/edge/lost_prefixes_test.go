package edge_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestRollback_LeavesEdgesThePrefixesOfALostPolicy(t *testing.T) {
	long.Skip(t)
	for name, c := range map[string]struct {
		lost               []string
		method, path, body string
		kept               bool
	}{
		"move repeated":      {[]string{"new"}, "PUT", "policies/shop*?force", `{"Prefixes":["new"]}`, true},
		"move given up":      {[]string{"new"}, "PUT", "policies/shop*?force", `{"Prefixes":["old"]}`, false},
		"widening repeated":  {[]string{"old", "new"}, "PUT", "policies/shop?force", `{"Prefixes":["old","new"]}`, true},
		"widening given up":  {[]string{"old", "new"}, "PUT", "policies/shop*", `{"Prefixes":["old"]}`, false},
		"withdrawn by unset": {[]string{"old", "new"}, "DELETE", "policies/shop*?force", "", false},
		"withdrawn by label": {[]string{"old", "new"}, "PUT", "labels/shop", `{"Set":{"tier":"a"},"AllowWider":true}`, false},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHomeForRecovery("")
				restartWithACL(agent.ACL{Enabled: true}, n1)
				w.bootstrapAt(n1)
				n1.put("new", "before")
				n1.limit("shop*", "old")
				n1.changePolicy("tier=a", command.SitePolicyChange{Prefixes: &[]string{"old", "other"}})
				leaked := n1.createToken("leaked")
				edges := w.startSite("shop", 2, n1)
				w.rollBack(n1, func() { n1.changePolicy("shop*", command.SitePolicyChange{Prefixes: &c.lost}) })
				n1.put("new", "after")
				w.heal()
				time.Sleep(2 * time.Minute)
				expect := func(token string, want int) {
					w.Helper()
					for _, e := range edges {
						if got, body := e.request(http.MethodGet, "/v1/kv/new?stale&token="+token, "", "", ""); got != want {
							w.Fatalf("%s: got %d %s, want %d", e, got, body, want)
						}
					}
				}
				expect(leaked.SecretID, http.StatusOK)

				// None of these steps chooses the site's keys.
				n1.changePolicy("shop*", command.SitePolicyChange{ReadOnly: new(true)})
				n1.changePolicy("*", command.SitePolicyChange{Prefixes: &[]string{"old"}})
				stop(edges[0])
				launch(edges[0])
				_, err := n1.kv().DeleteToken(w.ctx, leaked.AccessorID)
				w.must(err)
				time.Sleep(time.Minute)
				expect(leaked.SecretID, http.StatusForbidden)
				for _, e := range edges {
					e.expect("new", "before", client.Stale())
					if got, body := e.request(http.MethodGet, "/readyz", "", "", ""); got != http.StatusOK {
						w.Errorf("%s is not ready: %s", e, body)
					}
					if r := n1.reports()[e.name]; !strings.Contains(r.Problem, "holdfast sites set shop --prefix new") {
						w.Errorf("got the report %+v", r)
					}
				}

				join := map[bool]string{true: "&", false: "?"}[strings.Contains(c.path, "?")]
				if status, body := n1.request(c.method, "/v1/site-"+c.path+join+"token="+w.token, c.body, "", ""); status != http.StatusOK {
					w.Fatalf("got %d %s", status, body)
				}
				if c.kept {
					w.awaitValue(settleTime, "new", "after", edges...)
					return
				}
				n1.put("old", "after")
				w.awaitValue(settleTime, "old", "after", edges...)
				expect(w.token, http.StatusMisdirectedRequest)
			})
		})
	}
}

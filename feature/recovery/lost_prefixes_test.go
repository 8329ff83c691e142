package recovery_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestDiskRevert_LeavesEdgesThePrefixesOfALostPolicy(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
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
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHomeForRecovery("")
				agenttest.RestartWithACL(agent.ACL{Enabled: true}, n1)
				w.BootstrapAt(n1)
				n1.Put("new", "before")
				n1.Limit("shop*", "old")
				changePolicy(n1, "tier=a", command.SitePolicyChange{Prefixes: &[]string{"old", "other"}})
				leaked := n1.CreateToken("leaked")
				edges := w.StartSite("shop", 2, n1)
				revertDisks(w, n1, func() { changePolicy(n1, "shop*", command.SitePolicyChange{Prefixes: &c.lost}) })
				n1.Put("new", "after")
				w.Heal()
				time.Sleep(2 * time.Minute)
				expect := func(token string, want int) {
					w.Helper()
					for _, e := range edges {
						if got, body := e.Request(http.MethodGet, "/v1/kv/new?stale&token="+token, "", "", ""); got != want {
							w.Fatalf("%s: got %d %s, want %d", e, got, body, want)
						}
					}
				}
				expect(leaked.SecretID, http.StatusOK)

				// None of these steps chooses the site's keys.
				changePolicy(n1, "shop*", command.SitePolicyChange{ReadOnly: new(true)})
				changePolicy(n1, "*", command.SitePolicyChange{Prefixes: &[]string{"old"}})
				agenttest.Stop(edges[0])
				agenttest.Launch(edges[0])
				_, err := n1.KV().DeleteToken(w.Ctx, leaked.AccessorID)
				w.Must(err)
				time.Sleep(time.Minute)
				expect(leaked.SecretID, http.StatusForbidden)
				for _, e := range edges {
					e.Expect("new", "before", client.Stale())
					if got, body := e.Request(http.MethodGet, "/readyz", "", "", ""); got != http.StatusOK {
						w.Errorf("%s is not ready: %s", e, body)
					}
					if r := n1.Reports()[e.Name]; !strings.Contains(r.Problem, "holdfast sites set shop --prefix new") {
						w.Errorf("got the report %+v", r)
					}
				}

				join := map[bool]string{true: "&", false: "?"}[strings.Contains(c.path, "?")]
				if status, body := n1.Request(c.method, "/v1/site-"+c.path+join+"token="+w.Token, c.body, "", ""); status != http.StatusOK {
					w.Fatalf("got %d %s", status, body)
				}
				if c.kept {
					w.AwaitValue(agenttest.SettleTime, "new", "after", edges...)
					return
				}
				n1.Put("old", "after")
				w.AwaitValue(agenttest.SettleTime, "old", "after", edges...)
				expect(w.Token, http.StatusMisdirectedRequest)
			})
		})
	}
}

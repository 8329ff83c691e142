package teams_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

const tokenHeader = "X-Consul-Token"

// createToken creates a token with a policy of its own, and returns its secret.
func createToken(h *agenttest.Host, token client.Token, rules string) string {
	policy, _, err := h.KV().PutPolicy(h.World.Ctx, client.Policy{Name: token.Description, Rules: rules})
	h.World.Must(err)
	token.Policies = []client.Link{{ID: policy.ID}}
	token, _, err = h.KV().PutToken(h.World.Ctx, token)
	h.World.Must(err)
	return token.SecretID
}

func TestGetQuotas_ShowsOnlyThoseThatTheTokenMayRead(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		for _, prefix := range []string{"", "a/", "a/x/", "b/"} {
			_, err := n1.KV().SetQuota(w.Ctx, prefix, command.QuotaLimits{MaxKeys: 1})
			w.Must(err)
		}
		operator := createToken(n1, client.Token{Description: "operator"}, `operator = "read"`)
		reader := createToken(n1, client.Token{Description: "reader"}, `key_prefix "a/" { policy = "read" }`)
		rooted, _, err := n1.KV().PutToken(w.Ctx, client.Token{Root: "a/", Policies: []client.Link{{Name: "global-management"}}})
		w.Must(err)
		for secret, want := range map[string][]string{operator: {"", "a/", "a/x/", "b/"}, reader: {"a/", "a/x/"}, rooted.SecretID: {"", "x/"}, "": nil} {
			var quotas []command.Quota
			var got []string
			status, body := n1.Request("GET", "/v1/quotas", "", tokenHeader, secret)
			w.Must(json.Unmarshal([]byte(body), &quotas))
			for _, q := range quotas {
				got = append(got, q.Prefix)
			}
			if status != http.StatusOK || !slices.Equal(got, want) {
				w.Errorf("got %d %q, want %q", status, got, want)
			}
		}
	})
}

func TestQuotaRoutes_ChangeAQuotaOnlyOnAValidRequest(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		for _, step := range []struct {
			method, path, body string
			status             int
		}{
			{"PUT", "quotas/a/", `{}`, 400},
			{"PUT", "quotas/a/", `{"MaxKeys":1,"MaxKyes":1}`, 400},
			{"PUT", "quotas/a/{site}/{site}/", `{"MaxKeys":1}`, 400},
			{"DELETE", "quotas/a/", "", 404},
			{"PUT", "quotas/a/?cas=0", `{"MaxKeys":1}`, 200},
			{"PUT", "quotas/a/?cas=0", `{"MaxKeys":2}`, 409},
			{"PUT", "kv/a/1", "", 200},
			{"PUT", "kv/a/2", "", 507},
			{"DELETE", "quotas/a/", "", 200},
			{"PUT", "kv/a/2", "", 200},
		} {
			if status, body := n1.Request(step.method, "/v1/"+step.path, step.body, "", ""); status != step.status {
				w.Errorf("%+v: got %d %s", step, status, body)
			}
		}
	})
}

func TestMetrics_ReportEachSitesPartOfAQuota(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		_, err := n1.KV().SetQuota(w.Ctx, "shops/{site}/", command.QuotaLimits{MaxKeys: 4})
		w.Must(err)
		n1.Fill("shops/east/", 1, 1)
		n1.Fill("shops/west/", 3, 1)
		_, metrics := n1.Request("GET", "/metrics", "", "", "")
		for _, series := range []string{`keys{prefix="shops/west/"} 3`, `max_keys{prefix="shops/west/"} 4`, `used_ratio{prefix="shops/east/"} 0.25`} {
			if !strings.Contains(metrics, "\nholdfast_quota_"+series+"\n") {
				w.Errorf("the metrics lack %s", series)
			}
		}
	})
}

func TestRateLimit_SparesRenewalsAndAppearsInTheUsageReport(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		secret := createToken(n1, client.Token{Description: "busy", RateLimit: new(0.1)}, `key_prefix "" { policy = "write" }`)
		n1.Put("k", "v", client.TTL(time.Hour))
		for _, h := range []*agenttest.Host{n1, w.StartEdge("shop")} {
			status := func(method, query, token string) int {
				status, _ := h.Request(method, "/v1/kv/k"+query, "", tokenHeader, token)
				return status
			}
			time.Sleep(15 * time.Second) // the meter takes its first sample
			got := []int{status("GET", "", secret), status("GET", "", secret), status("PUT", "?renew", secret), status("GET", "", w.Token)}
			if want := []int{200, 429, 200, 200}; !slices.Equal(got, want) {
				w.Errorf("%s has responded with %v, want %v", h, got, want)
			}
			w.Within(agenttest.SettleTime, fmt.Sprintf("%s reports the rejection", h), func() bool {
				usage, _, err := h.KV().Usage(w.Ctx)
				w.Must(err)
				return slices.ContainsFunc(usage.Clients, func(c command.ClientUsage) bool { return c.Description == "busy" && c.Rejected > 0 })
			})
			time.Sleep(10 * time.Second)
			if got := status("GET", "", secret); got != 200 {
				w.Errorf("%s has responded with %d after a pause", h, got)
			}
		}
	})
}

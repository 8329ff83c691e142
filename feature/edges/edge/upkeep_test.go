package edge_test

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestEdges_ListOutdatedOnesBehindARelayAndWhileUnreachable(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		chain := w.StartChain("shop", 2)
		relay, fed := chain[0], chain[1]
		restart := func(version string, hosts ...*agenttest.Host) {
			agenttest.Stop(hosts...)
			for _, h := range hosts {
				h.Config.Version = version
			}
			w.Start(hosts...)
		}
		await := func(version string, outdated bool) {
			w.Within(time.Minute, "home knows the builds", func() bool {
				e := n1.Reports()[fed.Name]
				_, listed := n1.Request(http.MethodGet, "/v1/edges?match=outdated", "", "", "")
				return e.Version == version && e.Level == command.Protocol && e.Outdated == outdated &&
					strings.Contains(listed, fed.Name) == outdated && !n1.Reports()[relay.Name].Outdated
			})
		}
		restart("1.0.10", relay, n1)
		await("test", true)
		agenttest.Stop(fed)
		restart("1.0.10", n1)
		await("test", true)
		fed.Config.Version = "1.1.0"
		w.Start(fed)
		await("1.1.0", false)
	})
}

func TestStatus_TellsTheSitesTokensWhyItIsCutOff(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		token := func(name, rules string, sites ...string) string {
			policy, _, err := n1.KV().PutPolicy(w.Ctx, client.Policy{Name: name, Rules: rules})
			w.Must(err)
			made, _, err := n1.KV().PutToken(w.Ctx, client.Token{Policies: []client.Link{{ID: policy.ID}}, Sites: sites})
			w.Must(err)
			return made.SecretID
		}
		const rules = `key_prefix "config/" { policy = "read" }`
		own, anywhere := token("own", rules, "shop"), token("anywhere", rules)
		denied := []string{"", token("other", rules, "other"), token("denied", `agent_prefix "" { policy = "deny" }`)}
		n1.Limit("shop", "config/", "secret-name/")
		n1.Put("secret-name/key", "to be corrupted")
		if _, _, err := n1.As(anywhere).ReplicaStatus(w.Ctx); !errors.Is(err, command.ErrForbidden) {
			w.Errorf("a member responds with %v", err)
		}
		e := w.StartEdge("shop")
		for i, secret := range denied {
			if status, _ := e.Request(http.MethodGet, "/v1/replica/status", "", "X-Consul-Token", secret); status != http.StatusForbidden {
				w.Errorf("token %d gets the status %d", i, status)
			}
		}
		w.CutOff("shop")
		e.Corrupt("to be corrupted")
		if _, _, err := e.KV().Get(w.Ctx, "secret-name/key"); err == nil {
			w.Error("the corrupt key is readable")
		}
		w.Within(time.Minute, "the token sees the error", func() bool {
			s, _, err := e.As(own).ReplicaStatus(w.Ctx)
			return err == nil && s.Edge.ConnectError != ""
		})
		for _, path := range []string{"/v1/replica/status", "/v1/agent/self", "/v1/conditions", "/readyz?strict"} {
			if status, body := e.Request(http.MethodGet, path, "", "X-Consul-Token", own); status == http.StatusForbidden || strings.Contains(body, "secret-name") {
				w.Errorf("%s: %d %s", path, status, body)
			}
		}
		w.Heal()
		w.AwaitValue(time.Minute, "secret-name/key", "to be corrupted", e)
		w.CutOff("shop")
		w.Within(time.Minute, "the conditions have the error", func() bool {
			list, _, err := e.As(own).Conditions(w.Ctx)
			why := e.Status().Edge.ConnectError
			return err == nil && why != "" && slices.ContainsFunc(list.Conditions, func(c command.Condition) bool {
				return condition.SiteUnreachable.Is(c) && strings.Contains(c.Cause, why)
			})
		})
	})
}

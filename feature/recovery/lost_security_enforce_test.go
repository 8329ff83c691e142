package recovery_test

import (
	"errors"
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

func changePolicy(h *agenttest.Host, name string, change command.SitePolicyChange) {
	h.World.Helper()
	plan, err := h.KV().PlanSitePolicy(h.World.Ctx, name, &change)
	h.World.Must(err)
	_, err = h.KV().ChangeSitePolicy(h.World.Ctx, name, &change, plan)
	h.World.Must(err)
}

func expectReadOnly(h *agenttest.Host, want bool) {
	h.World.Helper()
	status, body := h.Request(http.MethodPut, "/v1/kv/key?token="+h.World.Token, "value", "", "")
	if (want && !strings.Contains(body, "lost-security")) || (!want && status != http.StatusOK) {
		h.World.Errorf("a write at %s: got %d %s, want read-only to be %v", h, status, body, want)
	}
}

func TestRecovery_EnforcesLostChangesAsFarAsTheWitnessIsTrusted(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, witness := range []string{"edge", "learner", "learner with the secret", "former voter"} {
		t.Run(witness, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				trusted := witness != "edge" && witness != "learner"
				n1 := w.StartHomeForRecovery(map[bool]string{true: "shop"}[trusted])
				n1.Put("key", "value")
				agenttest.RestartWithACL(agent.ACL{Enabled: true, Allow: true}, n1)
				old, _, err := n1.KV().BootstrapACL(w.Ctx, "")
				w.Must(err)
				w.Token = old.SecretID
				var shop *agenttest.Host
				if witness == "edge" {
					shop = w.StartEdge("shop", n1)
				} else {
					shop = w.StartLearner("shop")
				}
				other, stolen := w.StartEdge("other", n1), w.StartEdge("stolen", n1)
				agenttest.Stop(other, stolen)
				leaked := n1.CreateToken("leaked")
				lose := func() {
					_, modeErr := n1.KV().SetACLMode(w.Ctx, command.ACLDeny)
					_, tokenErr := n1.KV().DeleteToken(w.Ctx, leaked.AccessorID)
					_, _, lockErr := n1.KV().LockOut(w.Ctx, command.LockoutRequest{Site: "stolen"})
					changePolicy(n1, "*", command.SitePolicyChange{ReadOnly: new(true)})
					// The recovery loses the new management token, so the old one must stay valid.
					next, _, putErr := n1.KV().PutToken(w.Ctx, client.Token{Policies: old.Policies})
					_, deleteErr := n1.As(next.SecretID).DeleteToken(w.Ctx, old.AccessorID)
					w.Must(errors.Join(modeErr, tokenErr, lockErr, putErr, deleteErr))
				}
				home := n1
				if witness == "former voter" {
					time.Sleep(time.Minute)
					w.CutOff("shop")
					lose()
					time.Sleep(time.Minute)
					plan, _, err := shop.KV().PromoteSite(w.Ctx, "shop", "", false)
					w.Must(err)
					_, _, err = shop.KV().PromoteSite(w.Ctx, "shop", plan.Confirm, false)
					w.Must(err)
					time.Sleep(time.Minute)
					home = shop
				} else {
					revertDisks(w, n1, lose)
				}
				later := home.CreateToken("later")
				w.Heal()
				agenttest.Launch(other)
				time.Sleep(3 * time.Minute)

				status, _ := home.Request(http.MethodGet, "/v1/kv/key", "", "", "")
				_, _, err = home.As(leaked.SecretID).Get(w.Ctx, "key")
				_, registered := home.Reports()[stolen.Name]
				for change, enforced := range map[string]bool{"mode": status == http.StatusForbidden, "token deletion": err != nil, "lockout": !registered} {
					if enforced != trusted {
						w.Errorf("the lost %s is enforced: %v, want %v", change, enforced, trusted)
					}
				}
				_, _, err = home.As(later.SecretID).Get(w.Ctx, "key")
				w.Must(err)
				expectReadOnly(shop, shop != home)
				expectReadOnly(other, trusted)

				lost, _, err := home.KV().LostSecurity(w.Ctx)
				_, ackErr := home.KV().AcknowledgeLostSecurity(w.Ctx, lost.Index)
				_, modeErr := home.KV().SetACLMode(w.Ctx, command.ACLAllow)
				w.Must(errors.Join(err, ackErr, modeErr))
				agenttest.Stop(n1)
				agenttest.Launch(n1) // a former voter repeats its report
				time.Sleep(time.Minute)
				expectReadOnly(shop, false)
				expectReadOnly(other, false)
				w.ExpectAnonymous(http.StatusOK, home)
			})
		})
	}
}

func TestDiskRevert_WithholdsWithdrawnKeysFromNewSites(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeForRecovery("")
		n1.Put("key", "value")
		n1.Put("secret", "value")
		n1.Limit("shop*", "key", "secret")
		shop := w.StartEdge("shop", n1)
		revertDisks(w, n1, func() {
			changePolicy(n1, "shop*", command.SitePolicyChange{Prefixes: &[]string{"key"}, ReadOnly: new(true)})
		})
		w.Heal()
		time.Sleep(2 * time.Minute)
		added := w.StartEdge("shop2", n1)
		added.Expect("key", "value")
		if got, _ := added.Request(http.MethodGet, "/v1/kv/secret", "", "", ""); got != http.StatusMisdirectedRequest {
			w.Errorf("the new site responds for the secret with %d", got)
		}
		changePolicy(n1, "shop*", command.SitePolicyChange{Prefixes: &[]string{"key", "secret"}})
		w.AwaitValue(agenttest.SettleTime, "secret", "value", added, w.StartEdge("shop3", n1))
		expectReadOnly(shop, true)
		changePolicy(n1, "shop*", command.SitePolicyChange{ReadOnly: new(false)})
		expectReadOnly(shop, false)
	})
}

func TestDiskRevert_GuardsTheSitesOfALostPolicy(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeForRecovery("")
		n1.Put("key", "value")
		n1.Put("secret", "value")
		w.StartEdge("shop", n1)
		revertDisks(w, n1, func() { n1.Limit("shop*", "key") })
		w.Heal()
		time.Sleep(2 * time.Minute)
		for _, name := range []string{"shop", "shop*", "shop2"} {
			change := &command.SitePolicyChange{ReadOnly: new(true)}
			if plan, err := n1.KV().PlanSitePolicy(w.Ctx, name, change); err != nil || !plan.NeedsForce || len(plan.Wider) != 1 || plan.Wider[0].Keys != 1 {
				w.Errorf("%s without prefixes: got %+v, %v", name, plan, err)
			}
			change.Prefixes = &[]string{"key"}
			if plan, err := n1.KV().PlanSitePolicy(w.Ctx, name, change); err != nil || plan.NeedsForce {
				w.Errorf("%s with the lost prefixes: got %+v, %v", name, plan, err)
			}
		}
		learner := w.Add("learner", "shop2", command.RoleLearner, n1)
		agenttest.Launch(learner)
		w.Within(agenttest.SettleTime, "the learner is rejected", func() bool {
			return strings.Contains(w.Logs.String(), "would hold all keys") || (learner.HasExited() && errors.Is(learner.Err, command.ErrForbidden))
		})
	})
}

package edge_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// startHomeForRecovery starts one voter with TLS and small files. The nodes of the site trusted get the cluster secret.
func (w *world) startHomeForRecovery(trusted string) *host {
	w.useTLS()
	withTLS := w.configure
	w.configure = func(cfg *agent.Config) {
		withTLS(cfg)
		if cfg.LogStore = raftlog.Bolt; cfg.Site == trusted {
			cfg.TLS.Secret, cfg.TLS.JoinToken = clusterSecret, ""
		}
	}
	return w.startHome(1)
}

func (h *host) changePolicy(name string, change command.SitePolicyChange) {
	h.w.Helper()
	plan, err := h.kv().PlanSitePolicy(h.w.ctx, name, &change)
	h.w.must(err)
	_, err = h.kv().ChangeSitePolicy(h.w.ctx, name, &change, plan)
	h.w.must(err)
}

func (h *host) expectReadOnly(want bool) {
	h.w.Helper()
	status, body := h.request(http.MethodPut, "/v1/kv/key?token="+h.w.token, "value", "", "")
	if want && !strings.Contains(body, "lost-security") || !want && status != http.StatusOK {
		h.w.Errorf("a write at %s: got %d %s, want read-only to be %v", h, status, body, want)
	}
}

func TestRecovery_EnforcesLostChangesAsFarAsTheWitnessIsTrusted(t *testing.T) {
	long.Skip(t)
	for _, witness := range []string{"edge", "learner", "learner with the secret", "former voter"} {
		t.Run(witness, func(t *testing.T) {
			simulate(t, func(w *world) {
				trusted := witness != "edge" && witness != "learner"
				n1 := w.startHomeForRecovery(map[bool]string{true: "shop"}[trusted])
				n1.put("key", "value")
				restartWithACL(agent.ACL{Enabled: true, Allow: true}, n1)
				old, _, err := n1.kv().BootstrapACL(w.ctx, "")
				w.must(err)
				w.token = old.SecretID
				var shop *host
				if witness == "edge" {
					shop = w.startEdge("shop", n1)
				} else {
					shop = w.startLearner("shop")
				}
				other, stolen := w.startEdge("other", n1), w.startEdge("stolen", n1)
				stop(other, stolen)
				leaked := n1.createToken("leaked")
				lose := func() {
					_, modeErr := n1.kv().SetACLMode(w.ctx, command.ACLDeny)
					_, tokenErr := n1.kv().DeleteToken(w.ctx, leaked.AccessorID)
					_, _, lockErr := n1.kv().LockOut(w.ctx, command.LockoutRequest{Site: "stolen"})
					n1.changePolicy("*", command.SitePolicyChange{ReadOnly: new(true)})
					// The recovery loses the new management token, so the old one must stay valid.
					next, _, putErr := n1.kv().PutToken(w.ctx, client.Token{Policies: old.Policies})
					_, deleteErr := n1.as(next.SecretID).DeleteToken(w.ctx, old.AccessorID)
					w.must(errors.Join(modeErr, tokenErr, lockErr, putErr, deleteErr))
				}
				home := n1
				if witness == "former voter" {
					time.Sleep(time.Minute)
					w.cutOff("shop")
					lose()
					time.Sleep(time.Minute)
					plan, _, err := shop.kv().PromoteSite(w.ctx, "shop", "", false)
					w.must(err)
					_, _, err = shop.kv().PromoteSite(w.ctx, "shop", plan.Confirm, false)
					w.must(err)
					time.Sleep(time.Minute)
					home = shop
				} else {
					w.rollBack(n1, lose)
				}
				later := home.createToken("later")
				w.heal()
				launch(other)
				time.Sleep(3 * time.Minute)

				status, _ := home.request(http.MethodGet, "/v1/kv/key", "", "", "")
				_, _, err = home.as(leaked.SecretID).Get(w.ctx, "key")
				_, registered := home.reports()[stolen.name]
				for change, enforced := range map[string]bool{"mode": status == http.StatusForbidden, "token deletion": err != nil, "lockout": !registered} {
					if enforced != trusted {
						w.Errorf("the lost %s is enforced: %v, want %v", change, enforced, trusted)
					}
				}
				_, _, err = home.as(later.SecretID).Get(w.ctx, "key")
				w.must(err)
				shop.expectReadOnly(shop != home)
				other.expectReadOnly(trusted)

				lost, _, err := home.kv().LostSecurity(w.ctx)
				_, ackErr := home.kv().AcknowledgeLostSecurity(w.ctx, lost.Index)
				_, modeErr := home.kv().SetACLMode(w.ctx, command.ACLAllow)
				w.must(errors.Join(err, ackErr, modeErr))
				stop(n1)
				launch(n1) // a former voter repeats its report
				time.Sleep(time.Minute)
				shop.expectReadOnly(false)
				other.expectReadOnly(false)
				w.expectAnonymous(http.StatusOK, home)
			})
		})
	}
}

func TestRollback_WithholdsWithdrawnKeysFromNewSites(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHomeForRecovery("")
		n1.put("key", "value")
		n1.put("secret", "value")
		n1.limit("shop*", "key", "secret")
		shop := w.startEdge("shop", n1)
		w.rollBack(n1, func() {
			n1.changePolicy("shop*", command.SitePolicyChange{Prefixes: &[]string{"key"}, ReadOnly: new(true)})
		})
		w.heal()
		time.Sleep(2 * time.Minute)
		added := w.startEdge("shop2", n1)
		added.expect("key", "value")
		if got, _ := added.request(http.MethodGet, "/v1/kv/secret", "", "", ""); got != http.StatusMisdirectedRequest {
			w.Errorf("the new site responds for the secret with %d", got)
		}
		n1.changePolicy("shop*", command.SitePolicyChange{Prefixes: &[]string{"key", "secret"}})
		w.awaitValue(settleTime, "secret", "value", added, w.startEdge("shop3", n1))
		shop.expectReadOnly(true)
		n1.changePolicy("shop*", command.SitePolicyChange{ReadOnly: new(false)})
		shop.expectReadOnly(false)
	})
}

func TestRollback_GuardsTheSitesOfALostPolicy(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHomeForRecovery("")
		n1.put("key", "value")
		n1.put("secret", "value")
		w.startEdge("shop", n1)
		w.rollBack(n1, func() { n1.limit("shop*", "key") })
		w.heal()
		time.Sleep(2 * time.Minute)
		for _, name := range []string{"shop", "shop*", "shop2"} {
			change := &command.SitePolicyChange{ReadOnly: new(true)}
			if plan, err := n1.kv().PlanSitePolicy(w.ctx, name, change); err != nil || !plan.NeedsForce || len(plan.Wider) != 1 || plan.Wider[0].Keys != 1 {
				w.Errorf("%s without prefixes: got %+v, %v", name, plan, err)
			}
			change.Prefixes = &[]string{"key"}
			if plan, err := n1.kv().PlanSitePolicy(w.ctx, name, change); err != nil || plan.NeedsForce {
				w.Errorf("%s with the lost prefixes: got %+v, %v", name, plan, err)
			}
		}
		learner := w.add("learner", "shop2", command.RoleLearner, n1)
		launch(learner)
		w.within(settleTime, "the learner is rejected", func() bool {
			return strings.Contains(w.log.String(), "would hold all keys") || learner.hasExited() && errors.Is(learner.err, command.ErrForbidden)
		})
	})
}

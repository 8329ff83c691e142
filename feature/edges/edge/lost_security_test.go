package edge_test

import (
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// rollBack lets the witnesses receive the writes of lose, and then restarts the only voter without them.
// The site shop stays cut off.
func (w *world) rollBack(voter *host, lose func()) {
	time.Sleep(time.Minute)
	stop(voter)
	backup := w.TempDir()
	w.must(os.CopyFS(backup, os.DirFS(voter.cfg.DataDir)))
	w.start(voter)
	lose()
	time.Sleep(time.Minute)
	stop(voter)
	w.cutOff("shop")
	voter.cfg.DataDir = backup
	w.start(voter)
	time.Sleep(time.Minute)
}

func TestRollback_ListsLostSecurityChanges(t *testing.T) {
	long.Skip(t)
	for _, witness := range []string{"edge", "learner"} {
		t.Run(witness, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHomeForRecovery("")
				restartWithACL(agent.ACL{Enabled: true}, n1)
				w.bootstrapAt(n1)
				if witness == "edge" {
					w.startEdge("shop", n1)
				} else {
					w.startLearner("shop")
				}
				token, _, err := n1.kv().PutToken(w.ctx, client.Token{})
				w.must(err)
				revoke := func() {
					_, err := n1.kv().DeleteToken(w.ctx, token.AccessorID)
					w.must(err)
				}
				expect := func(want ...string) uint64 {
					w.Helper()
					lost, _, err := n1.kv().LostSecurity(w.ctx)
					if err != nil || !slices.EqualFunc(lost.Records, want, func(r command.LostRecord, s string) bool { return r == command.LostRecord{Description: s} }) {
						w.Errorf("got %+v, %v, want %q", lost, err, want)
					}
					return lost.Index
				}
				expect()
				w.rollBack(n1, func() {
					revoke()
					_, err := n1.kv().SetSitePolicy(w.ctx, command.SitePolicy{Site: "shop", ReadOnly: true})
					w.must(err)
				})
				w.heal()
				time.Sleep(2 * time.Minute)
				expect("ACL token "+token.AccessorID, "site policy shop")
				revoke()
				_, err = n1.kv().AcknowledgeLostSecurity(w.ctx, expect("site policy shop"))
				w.must(err)
				expect()
			})
		})
	}
}

func TestRollback_WidensASiteOnlyOnPurpose(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		w.configure = func(cfg *agent.Config) { cfg.LogStore = raftlog.Bolt }
		n1 := w.startHome(1)
		for _, key := range []string{"key", "secret", "added"} {
			n1.put(key, "value")
		}
		n1.limit("shop", "key", "secret")
		edge := w.startEdge("shop", n1)
		w.startEdge("other", n1) // it reveals the rollback
		w.rollBack(n1, func() { n1.limit("shop", "key") })
		all := []string{"key", "secret", "added"}
		n1.limit("shop", all...)
		w.heal()
		time.Sleep(2 * time.Minute)
		for key, want := range map[string]int{"secret": http.StatusMisdirectedRequest, "added": http.StatusOK} {
			if got, _ := edge.request(http.MethodGet, "/v1/kv/"+key, "", "", ""); got != want {
				w.Errorf("%s: got %d, want %d", key, got, want)
			}
		}
		plan, err := n1.kv().PlanSitePolicy(w.ctx, "shop", &command.SitePolicyChange{Prefixes: &all})
		if err != nil || !plan.NeedsForce || len(plan.Wider) != 1 || plan.Wider[0].Keys != 1 {
			w.Errorf("the unchanged policy: got %+v, %v", plan, err)
		}
		plan, err = n1.kv().PlanSitePolicy(w.ctx, "shop", &command.SitePolicyChange{Prefixes: &[]string{"key", "added"}})
		if err != nil || len(plan.Wider)+len(plan.Narrower) > 0 {
			w.Errorf("the prefixes that the site has: got %+v, %v", plan, err)
		}
	})
}

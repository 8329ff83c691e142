package recovery_test

import (
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// revertDisks lets the witnesses receive the writes of lose, and then restarts the only voter without them.
// The site shop stays cut off.
func revertDisks(w *agenttest.World, voter *agenttest.Host, lose func()) {
	time.Sleep(time.Minute)
	agenttest.Stop(voter)
	backup := w.TempDir()
	w.Must(os.CopyFS(backup, os.DirFS(voter.Config.DataDir)))
	w.Start(voter)
	lose()
	time.Sleep(time.Minute)
	agenttest.Stop(voter)
	w.CutOff("shop")
	voter.Config.DataDir = backup
	w.Start(voter)
	time.Sleep(time.Minute)
}

func TestDiskRevert_ListsLostSecurityChanges(t *testing.T) {
	long.Skip(t)
	for _, witness := range []string{"edge", "learner"} {
		t.Run(witness, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHomeForRecovery("")
				agenttest.RestartWithACL(agent.ACL{Enabled: true}, n1)
				w.BootstrapAt(n1)
				if witness == "edge" {
					w.StartEdge("shop", n1)
				} else {
					w.StartLearner("shop")
				}
				token, _, err := n1.KV().PutToken(w.Ctx, client.Token{})
				w.Must(err)
				revoke := func() {
					_, err := n1.KV().DeleteToken(w.Ctx, token.AccessorID)
					w.Must(err)
				}
				expect := func(want ...string) uint64 {
					w.Helper()
					lost, _, err := n1.KV().LostSecurity(w.Ctx)
					if err != nil || !slices.EqualFunc(lost.Records, want, func(r command.LostRecord, s string) bool { return r == command.LostRecord{Description: s} }) {
						w.Errorf("got %+v, %v, want %q", lost, err, want)
					}
					return lost.Index
				}
				expect()
				revertDisks(w, n1, func() {
					revoke()
					_, err := n1.KV().SetSitePolicy(w.Ctx, command.SitePolicy{Site: "shop", ReadOnly: true})
					w.Must(err)
				})
				w.Heal()
				time.Sleep(2 * time.Minute)
				expect("ACL token "+token.AccessorID, "site policy shop")
				revoke()
				_, err = n1.KV().AcknowledgeLostSecurity(w.Ctx, expect("site policy shop"))
				w.Must(err)
				expect()
			})
		})
	}
}

func TestDiskRevert_WidensASiteOnlyOnPurpose(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.Configure = func(cfg *agent.Config) { cfg.LogStore = raftlog.Bolt }
		n1 := w.StartHome(1)
		for _, key := range []string{"key", "secret", "added"} {
			n1.Put(key, "value")
		}
		w.StartEdge("other", n1) // it reveals the rollback
		n1.Limit("shop", "key", "secret")
		edge := w.StartEdge("shop", n1)
		revertDisks(w, n1, func() { n1.Limit("shop", "key") })
		all := []string{"key", "secret", "added"}
		n1.Limit("shop", all...)
		w.Heal()
		time.Sleep(2 * time.Minute)
		for key, want := range map[string]int{"secret": http.StatusMisdirectedRequest, "added": http.StatusOK} {
			if got, _ := edge.Request(http.MethodGet, "/v1/kv/"+key, "", "", ""); got != want {
				w.Errorf("%s: got %d, want %d", key, got, want)
			}
		}
		plan, err := n1.KV().PlanSitePolicy(w.Ctx, "shop", &command.SitePolicyChange{Prefixes: &all})
		if err != nil || !plan.NeedsForce || len(plan.Wider) != 1 || plan.Wider[0].Keys != 1 {
			w.Errorf("the unchanged policy: got %+v, %v", plan, err)
		}
		plan, err = n1.KV().PlanSitePolicy(w.Ctx, "shop", &command.SitePolicyChange{Prefixes: &[]string{"key", "added"}})
		if err != nil || len(plan.Wider)+len(plan.Narrower) > 0 {
			w.Errorf("the prefixes that the site has: got %+v, %v", plan, err)
		}
	})
}

package schemas_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestDryRun_GetsTheLeadersRefusalsAtEveryNode(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		home := w.StartHome(3)
		learner, edge := w.StartLearner("east"), w.StartEdge("shop", home)
		_, err := home.KV().SetSchema(w.Ctx, command.Schema{Prefix: "app/", Format: "json"})
		w.Must(err)
		_, err = home.KV().SetQuota(w.Ctx, "app/", command.QuotaLimits{MaxKeys: 2})
		w.Must(err)

		problemsAt := func(h *agenttest.Host, values ...string) (codes string) {
			var d client.DeployRequest
			for i, value := range values {
				d.Keys = append(d.Keys, command.DeployKey{Key: fmt.Sprint(i), Value: []byte(value)})
			}
			plan, err := client.DryRun(w.Ctx, func(ctx context.Context) error { _, err := h.KV().Deploy(ctx, "app/", d); return err })
			for _, p := range plan.Problems {
				codes += p.Code + " "
			}
			if (err == nil) != (codes == "") || plan.Unchecked != "" {
				t.Errorf("at %s: got %+v and %v", h, plan, err)
			}
			return codes
		}
		for _, h := range append(w.At(home.Site), learner, edge) {
			before := home.Put("other", "1")
			if got := problemsAt(h, "x", "1", "y"); got != "schema_violation schema_violation quota_exceeded " {
				t.Errorf("at %s: got the problems %q", h, got)
			}
			if got := problemsAt(h, "1", "2"); got != "" {
				t.Errorf("at %s: a valid deploy has the problems %q", h, got)
			}
			if after := home.Put("other", "2"); after != before+1 || home.Dump("app/") != "" {
				t.Errorf("at %s: the dry runs have changed the revision from %d to %d", h, before, after-1)
			}
		}

		for _, h := range []*agenttest.Host{learner, edge} {
			_, err = home.KV().SetSitePolicy(w.Ctx, command.SitePolicy{Site: h.Site, ReadOnly: true})
			w.Must(err)
			if got := problemsAt(h, "1"); got != "forbidden " {
				t.Errorf("at %s, which is read-only: got the problems %q", h, got)
			}
		}
	})
}

package security

import (
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

func TestSitePolicy_PreviewIsOutdatedByEveryChange(t *testing.T) {
	t.Parallel()
	c, home := harness.StartShops(t, twoShops[:1])
	for _, other := range []string{"sites set shop-* --prefix config/", "sites label shop-1 ring=canary", "sites set east --read-only"} {
		change := &command.SitePolicyChange{ReadOnly: new(true)}
		plan, err := home.PlanSitePolicy(t.Context(), "shop-*", change)
		c.Must(err)
		c.ExpectStatus(0, other)
		if _, err := home.ChangeSitePolicy(t.Context(), "shop-*", change, plan); err == nil || !strings.Contains(err.Error(), "modified") {
			t.Errorf("after %s: %v", other, err)
		}
	}
}

func TestSitePolicy_ParallelChangesAllTakeEffect(t *testing.T) {
	t.Parallel()
	const sites = 12
	c, home := harness.StartShops(t, twoShops[:1])
	var changes sync.WaitGroup
	for i := range sites {
		site := fmt.Sprint("shop-", i)
		changes.Go(func() {
			if _, err := home.SetSitePolicy(t.Context(), command.SitePolicy{Site: site, HistoryAge: "5m"}); err != nil {
				t.Error(err)
			}
		})
		for _, args := range [][]string{{"set", "--read-only"}, {"set", "--prefix=config/"}, {"label", "ring=canary"}} {
			changes.Go(func() {
				if out, err := exec.Command(c.Bin, "sites", args[0], site, args[1], "--http-addr", c.Nodes[0].HTTP).CombinedOutput(); err != nil {
					t.Errorf("%v: %v: %s", args, err, out)
				}
			})
		}
	}
	changes.Wait()
	if out := c.ExpectStatus(0, "sites policies"); strings.Count(out, "holds only config/; read-only; edges keep 5m") != sites {
		t.Error(out)
	}
}

//go:build linux

package sim

import (
	"testing"
	"time"
)

func TestPromoteSite_FormerSeedReturnsAsALearner(t *testing.T) {
	t.Parallel()
	withPair(t, plan{sites: map[string]int{"east": 1, "west": 1}}, plan{}, func(t *testing.T, a, _ *side) {
		for i, seed := range a.members[1:] {
			a.must(a.kill(a.members[i]))
			time.Sleep(15 * time.Second)
			api := a.only(seed.Name, "")
			plan, _, err := api.PromoteSite(a.ctx, seed.cfg.Site, "", false)
			a.must(err)
			_, _, err = api.PromoteSite(a.ctx, seed.cfg.Site, plan.Confirm, false)
			a.must(err)
			time.Sleep(3 * time.Minute)
		}
		a.write("k=v")
		former := a.members[1]
		former.cfg.Join = []string{a.members[2].cfg.AdvertiseRaft}
		a.startRun(former, true)
		time.Sleep(time.Minute)
		if _, _, err := a.only(former.Name, "").Get(a.ctx, "k"); err != nil {
			t.Errorf("the former seed does not serve the new key: %v", err)
		}
	})
}

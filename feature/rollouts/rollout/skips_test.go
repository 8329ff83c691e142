package rollout

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func (f *fleet) pin(site, id string) {
	f.commit(&command.SettingPut{Name: command.SettingsOfSiteLabels + site, Value: fmt.Appendf(nil, `{%q:%q}`, command.PinLabel, id)})
}

// wantBehind requires that a completed rollout lists a site in a state, with a reason.
func (f *fleet) wantBehind(id, site string, state command.SiteState) {
	f.t.Helper()
	targets := f.wantState(id, command.RolloutComplete, "").Targets
	if !slices.ContainsFunc(targets, func(t command.RolloutTarget) bool { return t.Site == site && t.State == state && t.Reason != "" }) {
		f.t.Fatalf("%s is not %s with a reason: %+v", site, state, targets)
	}
}

func TestEngine_SkipsExcludedSitesButServesNewOnes(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		s := spec("r", "2", "10%", "100%")
		s.Exclude = []string{"s1", "ring=unused"}
		f.start(s)
		f.apply("s2")
		f.label("s3", "main")
		f.apply()
		f.wantKeys("s1/a=0 s2/a=1 s3/a=1")
		f.wantBehind("r", "s1", command.SiteSkipped)
	})
}

func TestEngine_KeepsAHotFixUntilItsSiteIsUnpinned(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.pin("s1", "fix")
		f.complete("fix", "a=fix", "s1")
		f.complete("next", "a=2", "s*")
		f.wantKeys("s1/a=fix s2/a=2")
		f.wantBehind("next", "s1", command.SiteSkipped)
		f.label("s1", "main")
		f.apply()
		f.wantKeys("s1/a=2 s2/a=2")
	})
}

func TestPlan_NamesAHotFixThatIsNotPinned(t *testing.T) {
	withFleet(t, 3, func(f *fleet) {
		f.complete("all", "a=1", "s*")
		f.complete("fix", "a=fix", "s1")
		f.wantBehind("all", "s1", command.SiteSilent)
		f.put("release/", "a=2")
		all, err := f.engine.Serve(f.t.Context(), Request{Action: Plan, Spec: spec("r", "2", "10%", "100%")})
		f.must(err)
		if !strings.Contains(all[0].Reason, `"s1"`) || strings.Contains(all[0].Reason, `"s2"`) {
			f.t.Errorf("the plan says %q", all[0].Reason)
		}
	})
}

func TestEngine_ContinuesWithoutSitesThatArePinnedMeanwhile(t *testing.T) {
	withFleet(t, 5, func(f *fleet) {
		f.setOnline("s4", false)
		f.setOnline("s5", false)
		f.start(spec("r", "1"))
		f.pin("s1", "skip")
		f.apply()
		f.wantKeys("s1/a=1 s2/a=1 s3/a=0 s4/a=0 s5/a=0")
		f.apply("s2")
		f.apply("s3")
		f.wantState("r", command.RolloutRunning, command.PinLabel)
		f.pin("s4", "skip")
		f.apply()
		f.wantBehind("r", "s1", command.SiteSkipped)
		f.wantBehind("r", "s4", command.SiteSkipped)
		f.wantBehind("r", "s5", command.SiteOffline)
	})
}

func TestEngine_SkipsASiteWithAValueThatThePlanDidNotShow(t *testing.T) {
	withFleet(t, 3, func(f *fleet) {
		f.put("shops/s4/", "own=x")
		f.start(spec("r", "1"))
		f.put("shops/s2/", "a=fix")
		f.label("s4", "main")
		f.apply("s1")
		f.apply("s3")
		f.wantKeys("s1/a=1 s2/a=fix s3/a=1 s4/a=1 s4/own=x")
		f.wantBehind("r", "s2", command.SitePending)
	})
}

func TestEngine_CompletesAnUnchangedReleaseAtOnce(t *testing.T) {
	withFleet(t, 3, func(f *fleet) {
		f.complete("first", "a=1", "s*")
		f.fail("s1")
		f.setOnline("s2", false)
		f.start(spec("again", "1"))
		f.wantState("again", command.RolloutComplete, "")
		f.must(f.act("again", command.RolloutApprove, true))
	})
}

func TestEngine_AwaitsEachApprovalOfAnUnchangedRelease(t *testing.T) {
	withFleet(t, 4, func(f *fleet) {
		f.complete("first", "a=1", "s*")
		f.fail("s1")
		s := spec("again", "2", "3")
		s.Manual, s.Bake = true, "1h"
		f.start(s)
		for range 2 {
			if r := f.wantState("again", command.RolloutAwaitingApproval, ""); !r.Unchanged {
				f.t.Error("the status does not show that the release is unchanged")
			}
			f.must(f.act("again", command.RolloutApprove, false))
		}
		f.wantState("again", command.RolloutComplete, "")
	})
}

func TestEngine_AcceptsAnEarlyApprovalOnlyOfAnUnchangedRelease(t *testing.T) {
	for release, accepted := range map[string]bool{"a=0": true, "a=1": false} {
		withFleet(t, 2, func(f *fleet) {
			f.put("release/", release)
			s := spec("r", "1")
			s.Manual = true
			f.stop() // The rollout stays in the state running.
			f.start(s)
			f.wantState("r", command.RolloutRunning, "")
			if err := f.act("r", command.RolloutApprove, false); (err == nil) != accepted {
				f.t.Errorf("with %s: %v", release, err)
			}
		})
	}
}

func TestRollback_GivesASiteNoReleaseThatExcludedIt(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		f.label("s2", "main")
		s := spec("wide", "100%")
		s.Exclude = []string{"s2"}
		f.start(s)
		f.apply("s1")
		f.complete("r", "a=2", "s2")
		f.must(f.act("r", command.RolloutRollBack, false))
		f.wantKeys("s1/a=1")
	})
}

func TestEngine_KeepsARolloutWhileAPinNamesIt(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.pin("s1", "fix")
		f.complete("fix", "a=fix", "s1")
		for i := range keptRollouts + 1 {
			f.complete(fmt.Sprint("r", i), fmt.Sprint("a=", i+1), "s*")
		}
		f.must(f.act(fmt.Sprint("r", keptRollouts), Delete, false))
		f.must(f.act("fix", command.RolloutRollBack, false))
		f.wantKeys(fmt.Sprint("s1/a=0 s2/a=", keptRollouts+1))
	})
}

package rollout

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// live returns the report of a program that has read a site's keys just now, and repeats its reports.
func (f *fleet) live(site string) command.SiteReport {
	r := f.applied("shops/" + site + "/")
	r.Name, r.Node, r.TTL = "till", "n1", "30s"
	return r
}

func TestStatus_CountsTheSitesThatHaveYetToConfirmARollback(t *testing.T) {
	withFleet(t, 3, func(f *fleet) {
		f.complete("old", "a=1", "s*")
		f.complete("new", "a=2", "s*")
		f.setOnline("s2", false)
		f.report("s1", f.live("s1"))
		f.report("s2", f.live("s2"))
		f.apply("s3")
		for _, id := range []string{"new", "old"} {
			f.must(f.act(id, command.RolloutRollBack, false))
			if r := f.wantState(id, command.RolloutRolledBack, `not yet confirmed at "s1"`); r.Unconfirmed != 1 {
				f.t.Errorf("before the report: %+v", r)
			}
			f.report("s1", f.live("s1"))
			f.wantState(id, command.RolloutRolledBack, `not yet confirmed at "s1"`)
			for range settleTime / time.Second { // Polling keeps the survey of the sites fresh.
				f.wantState(id, command.RolloutRolledBack, "")
				time.Sleep(time.Second)
			}
			if r := f.wantState(id, command.RolloutRolledBack, `cannot be verified at "s2", "s3"`); r.Unconfirmed != 0 {
				f.t.Errorf("after the report: %+v", r)
			}
		}
	})
}

func TestStatus_NamesTheSitesThatReportedOnlyOnce(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.start(spec("r", "100%"))
		f.report("s1", f.live("s1"))
		f.apply("s2")
		f.wantState("r", command.RolloutComplete, `not watched at "s2",`)
	})
}

func TestStatus_NamesTheStoppedProgramThatHoldsAWave(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.report("s1", f.live("s1"))
		f.start(spec("r", "1"))
		f.apply("s1")
		f.wantState("r", command.RolloutRunning, "s1: till on n1 has stopped reporting")
		f.wantState("r", command.RolloutRunning, "approve r --force")
	})
}

func TestEngine_ReplacesARemovedCanary(t *testing.T) {
	withFleet(t, 3, func(f *fleet) {
		f.start(spec("r", "1"))
		f.setOnline("s1", false)
		f.commit(&command.SettingsChange{Changes: []command.SettingChange{{Name: command.SettingsOfSiteLabels + "s1", Delete: true}}})
		time.Sleep(time.Minute)
		f.wantKeys("s1/a=1 s2/a=1 s3/a=0")
		f.apply("s2")
		f.fail("s3")
		f.wantKeys("s1/a=0 s2/a=0 s3/a=0")
	})
}

func TestRollback_LeavesARemovedSiteEmpty(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.start(spec("r", "2"))
		f.commit(&command.SettingsChange{Changes: []command.SettingChange{{Name: command.SettingsOfSiteLabels + "s2", Delete: true}}})
		f.commit(&command.Delete{Key: "shops/s2/a"})
		f.fail("s1")
		f.wantKeys("s1/a=0")
		if r := f.wantState("r", command.RolloutRolledBack, ""); strings.Contains(r.Reason, "s2") {
			f.t.Errorf("the rollback names the removed site: %s", r.Reason)
		}
	})
}

func TestStatus_NumbersWavesWithoutGaps(t *testing.T) {
	withFleet(t, 3, func(f *fleet) {
		f.start(spec("r", "1", "10%", "2", "50%"))
		for done, site := range []string{"s1", "s2", "s3"} {
			r := f.wantState("r", command.RolloutRunning, "")
			if r.Wave != done+1 || r.Targets[1].Wave != 2 || r.Targets[2].Wave != 3 {
				f.t.Errorf("after %d waves: %+v", done, r)
			}
			f.apply(site)
		}
		f.wantState("r", command.RolloutComplete, "")
	})
}

func TestPlan_WarnsOfATargetThatNoSiteUses(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.report("s2", f.applied("new/s2/"))
		for to, want := range map[string]bool{"shops/{site}/": false, "new/{site}/": false, "shosp/{site}/": true} {
			s := spec("r", "1")
			s.To = to
			_, r, err := f.engine.plan(f.t.Context(), Request{Spec: s})
			f.must(err)
			if strings.Contains(r.Reason, "mistyped") != want {
				f.t.Errorf("the plan for %s says %q", to, r.Reason)
			}
		}
	})
}

func TestEngine_WaitsForAScheduledProgram(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		cron := f.applied("shops/s1/")
		cron.Name, cron.Node, cron.Recurring = "cron", "n1", true
		f.start(spec("r", "100%"))
		f.report("s1", f.live("s1"), cron)
		time.Sleep(10 * time.Minute)
		f.wantState("r", command.RolloutRunning, "cron on n1 has not reported")
		cron.Recurring = false
		f.report("s1", f.live("s1"), cron)
		time.Sleep(time.Minute)
		f.wantState("r", command.RolloutComplete, `only partly tested at "s1"`)
	})
}

func TestStatus_NamesTheSitesWithUntestedKeys(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.put("release/", "web/a=1")
		f.start(spec("r", "100%"))
		f.report("s1", f.applied("shops/s1/web/"))
		f.apply("s2")
		f.wantState("r", command.RolloutComplete, `only partly tested at "s1" `)
	})
}

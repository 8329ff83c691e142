package rollout

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
)

// tills reports the instances of one program at a site, such as "a/n1=applied b/n2=failed" for the hosts a and b.
// The state "down" is a failure that the program does not attribute to its keys, and "rejects" is a failure of --check.
func (f *fleet) tills(site, instances string) {
	var reports []command.SiteReport
	for text := range strings.FieldsSeq(instances) {
		sender, state, _ := strings.Cut(text, "=")
		host, node, _ := strings.Cut(sender, "/")
		r := f.live(site)
		r.Name, r.Node, r.State = "till"+command.InstanceSeparator+host, node, command.SiteState(state)
		if state == "down" {
			r.State, r.Index = command.SiteFailed, loop.NoVersion
		}
		if r.State == command.SiteFailed {
			r.FailedIndex, r.Reason = r.Index, "out of paper"
		}
		if state == "rejects" {
			r.State, r.FailedIndex, r.Failure = command.SiteFailed, r.Index, "nothing was changed, because --check failed (exit status 1)"
		}
		reports = append(reports, r)
	}
	f.report(site, reports...)
}

func TestBaseline_DecidesWhichReportsCountAfterAFailover(t *testing.T) {
	const passes, waits, halts = command.RolloutComplete, command.RolloutRunning, command.RolloutRolledBack
	for name, c := range map[string]struct {
		before, after string
		want          command.RolloutState
	}{
		"breaks":                 {"a=applied", "a=failed", halts},
		"stays broken":           {"a=failed", "a=failed", passes},
		"keeps rejecting":        {"a=rejects", "a=rejects", passes},
		"broken and silent":      {"a=failed", "", passes},
		"returns broken":         {"", "a=failed", passes},
		"new edge":               {"a/n1=applied", "a/n1=silent a/n2=applied", passes},
		"new host":               {"a=applied", "a=silent b=applied", passes},
		"breaks on a new host":   {"a=applied", "b=failed", halts},
		"broken on a new host":   {"a=failed", "b=failed", passes},
		"one of two breaks":      {"a=applied b=applied", "a=applied b=failed", halts},
		"one of two dies":        {"a=applied b=applied", "a=applied b=silent", waits},
		"two become one":         {"a=applied b=applied", "c=applied", waits},
		"the other one breaks":   {"a=failed b=applied", "a=applied b=failed", halts},
		"the other one dies":     {"a=failed b=applied", "a=failed", waits},
		"the broken one moves":   {"a=failed b=applied", "c=failed b=applied", passes},
		"the healthy one moves":  {"a=failed b=applied", "a=failed c=failed", halts},
		"one name and two edges": {"a/n1=failed a/n2=applied", "a/n1=failed a/n2=failed", halts},
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, 2, func(f *fleet) {
				f.apply("s1")
				f.tills("s2", c.before)
				f.start(spec("r", "1"))
				f.apply("s1")
				f.failOver()
				f.tills("s2", c.after)
				for range 4 {
					f.apply()
				}
				f.wantState("r", c.want, "")
			})
		})
	}
}

func TestPlan_NamesAFailingSiteAndChoosesAnotherCanary(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.tills("s1", "a=failed")
		all, err := f.engine.Serve(f.t.Context(), Request{Action: Plan, Spec: spec("r", "1")})
		f.must(err)
		if r := all[0]; !strings.Contains(r.Reason, "s1") || r.Targets[0].Site != "s2" || r.Targets[1].Reason == "" {
			f.t.Errorf("got %+v", r)
		}
	})
}

func TestEngine_IgnoresAFailureThatHealedBeforeTheRollout(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.put("shops/s1/", "a=1")
		f.fail("s1")
		f.start(spec("r", "1"))
		f.apply()
		f.apply("s2")
		f.wantState("r", command.RolloutComplete, "")
	})
}

func TestEngine_WaitsForACanaryThatReboots(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.tills("s1", "a=applied")
		f.start(spec("r", "1"))
		booting := f.live("s1")
		booting.State, booting.Index, booting.FailedIndex = command.SiteFailed, 1, 1
		f.report("s1", booting)
		f.apply()
		f.wantKeys("s1/a=1 s2/a=0")
		f.tills("s1", "b=applied")
		f.apply()
		f.wantKeys("s1/a=1 s2/a=1")
	})
}

func TestEngine_NeedsOneSuccessInAFailingFleet(t *testing.T) {
	for _, recovers := range []string{"s1", "s2"} { // the canary, or a site that then takes its place
		withFleet(t, 3, func(f *fleet) {
			for _, site := range []string{"s1", "s2", "s3"} {
				f.tills(site, "a=failed")
			}
			f.start(spec("r", "1"))
			f.tills("s1", "a=failed")
			f.wantKeys("s1/a=1 s2/a=0 s3/a=0")
			for range 3 {
				f.tills(recovers, "a=applied")
				f.apply()
			}
			f.wantState("r", command.RolloutComplete, "s3")
			f.wantKeys("s1/a=1 s2/a=1 s3/a=1")
		})
	}
}

func TestBaseline_TellsARenamedHostFromASecondTill(t *testing.T) {
	for known, missing := range map[time.Duration]int{30 * time.Second: 0, time.Hour: 1} {
		old := command.SiteReport{Name: "till @a", State: command.SiteSilent, Age: time.Minute, Known: time.Hour}
		next := command.SiteReport{Name: "till @b", State: command.SiteApplied, Known: known}
		b := baseline{Programs: []instance{instanceOf(old), instanceOf(next)}}
		if got := b.stopped([]command.SiteReport{old, next}); len(got) != missing {
			t.Errorf("with a second host since %s, %v have stopped", known, got)
		}
	}
}

func TestInstance_KeepsItsProgramAcrossAnUpgrade(t *testing.T) {
	old, upgraded := instance{"a kv pull /etc/app on n1", "p/"}, instance{"kv pull /etc/app @b on n2", "p/"}
	if old.program() != upgraded.program() {
		t.Errorf("got %v and %v", old.program(), upgraded.program())
	}
}

func TestEngine_JudgesAFirstReleaseAlthoughItsProgramsLackedKeys(t *testing.T) {
	for _, result := range []command.SiteState{command.SiteSilent, command.SiteFailed} {
		withFleet(t, 3, func(f *fleet) {
			f.commit(&command.DeleteTree{Prefix: "shops/"})
			f.tills("s2", "a=failed")
			f.tills("s3", "a=failed")
			f.start(spec("r", "1", "2"))
			f.wantKeys("s2/a=1")
			if result == command.SiteFailed {
				f.tills("s2", "a=failed")
				f.apply()
				f.wantState("r", command.RolloutRolledBack, "s2")
				return
			}
			for range 4 {
				f.apply("s2")
			}
			f.wantKeys("s2/a=1 s3/a=1")
		})
	}
}

func TestStatus_ShowsARecoveredSiteAsOffline(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		f.tills("s1", "a=failed")
		f.start(spec("r", "1"))
		f.tills("s1", "a=applied")
		f.setOnline("s1", false)
		f.apply()
		all, err := f.engine.Serve(f.t.Context(), Request{Action: Get, Spec: spec("r")})
		f.must(err)
		if all[0].Targets[0].State != command.SiteOffline {
			f.t.Errorf("got %+v", all[0].Targets)
		}
	})
}

func TestEngine_TakesARestoredCanaryForHealthy(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.tills("s1", "a=applied")
		f.tills("s2", "a=applied")
		for _, id := range []string{"first", "second", "third"} {
			f.start(spec(id, "1"))
			f.wantKeys("s1/a=1 s2/a=0")
			f.tills("s1", "a=failed")
			f.apply()
			f.wantState(id, command.RolloutRolledBack, "s1")
		}
		f.tills("s1", "a=failed") // with the restored keys too
		f.start(spec("last", "1"))
		f.wantKeys("s1/a=0 s2/a=1")
	})
}

func TestEngine_DoesNotAwaitTheFormerNameOfAnUpgradedCommand(t *testing.T) {
	for host, want := range map[string]string{"till-1": "1", "till~0a1b2c3d": "1", "till": "0"} {
		withFleet(t, 2, func(f *fleet) {
			old := f.applied("shops/s1/")
			old.Name, old.Recurring = "till-1 kv pull /app", true
			f.report("s1", old)
			f.start(spec("r", "1"))
			upgraded := f.applied("shops/s1/")
			upgraded.Name = "kv pull /app @" + host
			f.report("s1", old, upgraded)
			f.apply()
			f.wantKeys("s1/a=1 s2/a=" + want)
		})
	}
}

// The site s2 fails with the release, and s1 is the other site.
func TestBaseline_ExcusesASiteThatFailedBeforeOnlyIfAnotherIsHealthy(t *testing.T) {
	const passes, halts = command.RolloutComplete, command.RolloutRolledBack
	const first, later = true, false
	for name, c := range map[string]struct {
		first         bool   // the sites have no keys, so "failed" may mean only that
		waves         string // "1" makes s1 the first wave
		other, before string // the states of s1 and s2 before the release
		after         string
		otherAfter    string
		want          command.RolloutState
	}{
		"stays broken":                    {later, "1", "applied", "failed", "failed", "applied", passes},
		"is broken, like the other":       {later, "100%", "failed", "failed", "failed", "applied", passes},
		"stays broken, like the other":    {later, "100%", "failed", "failed", "failed", "failed", halts},
		"is the first wave":               {later, "s2", "applied", "failed", "failed", "applied", halts},
		"down":                            {first, "1", "failed", "down", "failed", "applied", passes},
		"down, in a single wave":          {first, "100%", "failed", "down", "failed", "applied", passes},
		"stays down":                      {first, "1", "failed", "down", "down", "applied", passes},
		"found to be down":                {first, "100%", "failed", "failed", "down", "applied", passes},
		"only lacked keys":                {first, "100%", "failed", "failed", "failed", "applied", halts},
		"fails, unlike the others":        {first, "100%", "applied", "failed", "failed", "applied", passes},
		"worked without keys":             {first, "100%", "applied", "applied", "failed", "applied", halts},
		"all need keys, a first wave":     {first, "100%", "down", "down", "failed", "applied", passes},
		"all need keys, a later wave":     {first, "1", "down", "down", "failed", "applied", passes},
		"all need keys, one is down":      {first, "1", "down", "down", "down", "applied", passes},
		"all need keys, and none works":   {first, "100%", "down", "down", "failed", "failed", halts},
		"all need keys, and all are down": {first, "100%", "down", "down", "down", "down", halts},
		"all need keys, one rejects":      {first, "1", "down", "down", "rejects", "applied", halts},
		"one needs keys, and rejects":     {first, "1", "failed", "down", "rejects", "applied", halts},
		"rejects, unlike the others":      {first, "1", "applied", "failed", "rejects", "applied", halts},
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, 2, func(f *fleet) {
				if c.first {
					f.commit(&command.DeleteTree{Prefix: "shops/"})
				}
				f.tills("s1", "a="+c.other)
				f.tills("s2", "a="+c.before)
				f.start(spec("r", c.waves))
				f.tills("s1", "a="+c.otherAfter)
				if c.waves == "1" {
					f.apply()
				}
				f.tills("s2", "a="+c.after)
				for range 20 {
					f.tills("s1", "a="+c.otherAfter)
					f.apply()
				}
				r := f.wantState("r", c.want, "")
				if c.want == halts {
					return
				}
				s2 := r.Targets[1]
				if s2.State != command.SiteAlreadyFailing || !strings.Contains(s2.Reason, "out of paper") || f.engine.Metrics() != (Metrics{}) {
					f.t.Errorf("got %+v and %+v", s2, f.engine.Metrics())
				}
			})
		})
	}
}

func TestEngine_HaltsEachAttemptAtAFirstReleaseThatOneSiteRejects(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.commit(&command.DeleteTree{Prefix: "shops/"})
		f.tills("s1", "a=down")
		for _, id := range []string{"first", "second", "third"} {
			f.tills("s2", "a=down")
			f.start(spec(id, "1"))
			f.tills("s1", "a=applied")
			f.apply()
			f.tills("s2", "a=rejects")
			f.apply()
			f.wantState(id, command.RolloutRolledBack, "s2")
			f.tills("s1", "a=failed") // It keeps the files, and so reports only the lack of keys.
		}
	})
}

func TestBaseline_ExcusesARetriedFirstReleaseOnlyForAFailureBeforeTheFirstAttempt(t *testing.T) {
	const passes, halts = command.RolloutComplete, command.RolloutRolledBack
	for name, c := range map[string]struct {
		others, before, between string // the state of s1 without keys, and of s2 before and after the first attempt
		want                    command.RolloutState
	}{
		"keeps the rejected files":     {"failed", "failed", "down", halts},
		"fails with the empty version": {"applied", "applied", "failed", halts},
		"was down":                     {"failed", "down", "down", passes},
		"failed, unlike the others":    {"applied", "failed", "failed", passes},
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, 2, func(f *fleet) {
				f.commit(&command.DeleteTree{Prefix: "shops/"})
				f.tills("s2", "a="+c.before)
				for _, id := range []string{"first", "second", "third"} {
					f.tills("s1", "a="+c.others)
					f.start(spec(id, "s1", "100%"))
					f.tills("s1", "a=applied")
					f.apply()
					f.tills("s2", "a=failed")
					for range 5 {
						f.tills("s1", "a=applied")
						f.apply()
					}
					f.wantState(id, c.want, "s2")
					if c.want == passes {
						f.must(f.act(id, command.RolloutRollBack, false))
					}
					f.tills("s2", "a="+c.between)
				}
			})
		})
	}
}

func TestEngine_GivesAProgramTimeToStartWithItsFirstKeys(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.commit(&command.DeleteTree{Prefix: "shops/"})
		f.tills("s2", "a=down")
		f.start(spec("r", "100%"))
		f.apply("s1")
		f.apply()
		f.wantState("r", command.RolloutRunning, "")
	})
}

func TestRollback_AwaitsOnlyTheProgramsThatWereHealthy(t *testing.T) {
	for _, c := range []struct {
		before, after string
		counts        bool
	}{
		{"a=failed", "a=failed", false},
		{"a=failed", "a=down", false},
		{"a=failed b=applied", "a=down b=applied", false},
		{"a=failed b=applied", "a=down b=failed", true},
		{"a=applied", "a=failed", true},
		{"a=applied", "a=down", true},
	} {
		withFleet(t, 1, func(f *fleet) {
			f.tills("s1", c.before)
			f.complete("r", "a=1", "s*")
			f.must(f.act("r", command.RolloutRollBack, false))
			f.tills("s1", c.after)
			time.Sleep(settleTime)
			r := f.wantState("r", command.RolloutRolledBack, "s1")
			if (r.Inexact || r.Unconfirmed > 0) != c.counts || (!c.counts && !strings.Contains(r.Targets[0].Reason, "out of paper")) {
				f.t.Errorf("%+v: %+v", c, r)
			}
		})
	}
}

func TestEngine_BeginsAFirstReleaseWhereAProgramRuns(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.commit(&command.DeleteTree{Prefix: "shops/"})
		f.tills("s2", "a=down")
		f.start(spec("r", "1"))
		f.wantKeys("s2/a=1")
	})
}

func TestEngine_LetsAFailingSiteTryTheVersionBeforeItHalts(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		f.tills("s1", "a=failed")
		f.start(spec("r", "1"))
		f.apply()
		f.wantState("r", command.RolloutRunning, "")
	})
}

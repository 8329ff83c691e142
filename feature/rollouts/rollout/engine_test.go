package rollout

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

func TestEngine_PassesWavesWithoutAnOfflineSiteAndThenIdles(t *testing.T) {
	withFleet(t, 3, func(f *fleet) {
		f.setOnline("s1", false)
		f.apply("s3")
		f.start(spec("r", "1", "10%", "2"))
		time.Sleep(time.Minute)
		f.wantKeys("s1/a=0 s2/a=0 s3/a=1")
		f.apply("s3")
		f.wantKeys("s1/a=0 s2/a=1 s3/a=1")
		f.apply("s2")
		f.wantState("r", command.RolloutComplete, "")
		f.wantKeys("s1/a=1 s2/a=1 s3/a=1")

		activity := func() (s string) { f.locked(func() { s = fmt.Sprint(f.index, f.surveys) }); return s }
		before := activity()
		time.Sleep(time.Hour)
		if activity() != before {
			f.t.Errorf("the writes and surveys rose from %s to %s", before, activity())
		}
	})
}

func TestEngine_WaitsWithoutProof(t *testing.T) {
	for name, spoil := range map[string]func(f *fleet, r command.SiteReport){
		"offline":              func(f *fleet, _ command.SiteReport) { f.setOnline("s1", false) },
		"changed keys":         func(f *fleet, _ command.SiteReport) { f.put("shops/s1/", "a=2"); f.apply("s1") },
		"older index":          func(f *fleet, r command.SiteReport) { r.Index--; f.report("s1", r) },
		"unchanged key":        func(f *fleet, r command.SiteReport) { r.Prefix += "b"; f.report("s1", r) },
		"other prefix":         func(f *fleet, r command.SiteReport) { r.Prefix = "other/"; f.report("s1", r) },
		"not heard at the end": func(f *fleet, r command.SiteReport) { r.Age = time.Hour; f.report("s1", r) },
		"second program died": func(f *fleet, r command.SiteReport) {
			dead := r
			dead.State = command.SiteSilent
			f.report("s1", r, dead)
		},
		"journal is behind": func(f *fleet, _ command.SiteReport) { f.locked(func() { f.unjournaled = command.ErrNotJournaled }) },
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, 2, func(f *fleet) {
				f.start(spec("r", "1"))
				r := f.applied("shops/s1/")
				f.report("s1", r)
				spoil(f, r)
				time.Sleep(3 * time.Minute)
				if r := f.wantState("r", command.RolloutRunning, ""); r.Wave != 1 || r.Targets[1].Index != 0 {
					f.t.Errorf("the version has passed its wave: %+v", r)
				}
			})
		})
	}
}

func TestEngine_CountsAnEarlierReportOfASiteThatHasTheVersion(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.put("shops/s1/", "a=1")
		f.apply("s1", "s2")
		f.put("other/", "a=1")
		f.start(spec("r", "1"))
		f.apply()
		f.wantKeys("s1/a=1 s2/a=1")
		f.fail("s2")
		f.wantState("r", command.RolloutRolledBack, "s1: it had this version")
	})
}

func TestEngine_HaltsAtAGateButNotForAnOlderFailure(t *testing.T) {
	withFleet(t, 3, func(f *fleet) {
		f.fail("s1")
		s := spec("r", "1", "2")
		s.Manual = true
		f.start(s)
		f.wantError(f.act("r", command.RolloutApprove, false), "--force")
		f.apply("s1")
		f.must(f.act("r", command.RolloutPause, false))
		f.must(f.act("r", command.RolloutResume, false))
		f.wantState("r", command.RolloutAwaitingApproval, "wave 1")
		f.must(f.act("r", command.RolloutApprove, false))
		f.apply("s2")
		f.wantKeys("s1/a=1 s2/a=1 s3/a=0")
		f.fail("s1")
		f.wantState("r", command.RolloutRolledBack, "site s1 has failed: broken")
		f.wantKeys("s1/a=0 s2/a=0 s3/a=0")
		if m := f.engine.Metrics(); m != (Metrics{Halted: 1, FailedSites: 1}) {
			f.t.Errorf("after the halt: %+v", m)
		}
		f.complete("fix", "a=2", "s*")
		if m := f.engine.Metrics(); m != (Metrics{}) {
			f.t.Errorf("after the fix: %+v", m)
		}
	})
}

func TestEngine_StopsAHalfWrittenWave(t *testing.T) {
	withFleet(t, batchLimit.Keys+5, func(f *fleet) {
		f.report("s1", command.SiteReport{FailedIndex: f.Revision() + 1000})
		f.start(spec("r", "100%"))
		if r := f.wantState("r", command.RolloutRolledBack, "s1"); r.Counts[command.SitePending] != 5 {
			f.t.Errorf("got %v, want 5 pending sites", r.Counts)
		}
	})
}

func TestEngine_WaitsAfterAFailoverAndPausesAfterARecovery(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.start(spec("r", "1"))
		f.failOver()
		f.apply("s1")
		f.wantError(f.act("r", command.RolloutApprove, true), "new leader")
		f.wantKeys("s1/a=1 s2/a=0")
		f.commit(&command.AdvanceRevision{After: f.Revision() + 10})
		time.Sleep(time.Minute)
		f.wantState("r", command.RolloutPaused, "recovered")
		f.must(f.act("r", command.RolloutResume, false))
		f.apply("s1")
		f.wantKeys("s1/a=1 s2/a=1")
	})
}

func TestEngine_RespectsQuotasExceptInARollback(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		limit := func(bytes uint64) {
			f.commit(&command.QuotaSet{Prefix: "shops/", Limits: command.QuotaLimits{MaxBytes: bytes}})
		}
		f.put("shops/s1/", "a=00")
		f.put("release/", "a=111")
		limit(1)
		f.start(spec("large", "1"))
		if r := f.wantState("large", command.RolloutPaused, "quota"); r.Targets[0].Index != 0 {
			f.t.Errorf("the site counts as written: %+v", r)
		}
		f.must(f.act("large", command.RolloutRollBack, false))
		limit(100)
		f.complete("small", "a=1", "s*")
		limit(1)
		f.must(f.act("small", command.RolloutRollBack, false))
		f.wantKeys("s1/a=00")
	})
}

func TestRollback_KeepsLaterChangesUnlessForced(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		f.complete("old", "a=1", "s*")
		f.complete("new", "a=2 b=2", "s*")
		f.wantError(f.act("old", command.RolloutRollBack, false), "superseded")
		f.put("shops/s1/", "b=own")
		f.must(f.act("new", command.RolloutRollBack, false))
		f.wantState("new", command.RolloutRolledBack, `"shops/s1/b"`)
		f.wantKeys("s1/a=1 s1/b=own")
		f.must(f.act("new", command.RolloutRollBack, true))
		f.wantKeys("s1/a=1")
	})
}

func TestEngine_GivesNewSitesTheCurrentVersion(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		f.complete("all", "a=1", "s*")
		f.complete("some", "a=2", "ring=main")
		f.put("shops/", "s3/own=x s4/a=x")
		f.label("s2", "main")
		f.label("s3", "other")
		f.label("s4", "other")
		f.apply()
		f.wantKeys("s1/a=2 s2/a=2 s3/a=1 s3/own=x s4/a=x")
		f.wantState("all", command.RolloutComplete, "shops/s4/a")
		f.commit(&command.Delete{Key: "shops/s4/a"})
		f.label("s3", "main")
		f.apply()
		f.wantKeys("s1/a=2 s2/a=2 s3/a=2 s3/own=x s4/a=1")
		f.must(f.act("some", command.RolloutRollBack, false))
		f.wantKeys("s1/a=1 s2/a=1 s3/a=1 s3/own=x s4/a=1")

		f.start(spec("bad", "100%"))
		f.label("s5", "main")
		f.apply()
		f.fail("s5")
		f.wantState("bad", command.RolloutRolledBack, "s5")
		f.wantKeys("s1/a=1 s2/a=1 s3/a=1 s3/own=x s4/a=1 s5/a=1")
	})
}

func TestEngine_CollectsOldRolloutsAndVersions(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		const last = keptRollouts + 5
		for i := 1; i <= last; i++ {
			f.complete(fmt.Sprint(i), fmt.Sprint("a=", i), "s*")
		}
		f.must(f.act(fmt.Sprint(last), Delete, false))
		f.label("s2", "main")
		f.apply()
		f.wantKeys(fmt.Sprint("s1/a=", last))
		for i := last - keptRollouts + 1; i < last; i++ {
			f.must(f.act(fmt.Sprint(i), Delete, false))
		}
		v, err := f.View()
		f.must(err)
		defer v.Close()
		f.must(v.Settings(command.SettingsOfRollouts, "", func(s command.Setting) bool { f.t.Errorf("%s remains", s.Name); return true }))
	})
}

func TestStart_RejectsMistakes(t *testing.T) {
	type sp = command.RolloutSpec
	for want, mistake := range map[string]func(f *fleet, s *sp){
		"has no keys":         func(_ *fleet, s *sp) { s.From = "typo/" },
		"lacks {site}":        func(_ *fleet, s *sp) { s.To = "shops/" },
		"one slash":           func(_ *fleet, s *sp) { s.To = "shops/{site}" },
		"overlaps the source": func(_ *fleet, s *sp) { s.From = "shops/s1/" },
		"no remote site":      func(_ *fleet, s *sp) { s.Sites = []string{"s*", "typo"} },
		"matches none":        func(_ *fleet, s *sp) { s.Waves = []string{"ring=typo"} },
		"whole number":        func(_ *fleet, s *sp) { s.Waves = []string{"0.1"} },
		"not larger":          func(_ *fleet, s *sp) { s.Waves = []string{"90%", "10%"} },
		"limit of failures":   func(_ *fleet, s *sp) { s.MaxFailures = "-1" },
		"are skipped":         func(_ *fleet, s *sp) { s.Exclude = []string{"s*"} },
		"bake time":           func(_ *fleet, s *sp) { s.Bake = "" },
		"also writes":         func(f *fleet, _ *sp) { f.start(spec("other", "1")) },
		"has a TTL":           func(f *fleet, _ *sp) { f.commit(&command.Put{Key: "release/b", TTL: time.Hour}) },
		"limit of a deploy": func(f *fleet, _ *sp) {
			f.commit(&command.Put{Key: "release/b", Value: make([]byte, command.MaxDeployBytes)})
		},
		"a mirror writes": func(f *fleet, _ *sp) {
			f.commit(&command.MirrorSet{Mirror: command.Mirror{ID: "m", Scope: command.Scope{Prefix: "shops/s2/"}}})
		},
		"does not hold": func(f *fleet, _ *sp) {
			f.commit(&command.SettingPut{Name: command.SettingsOfSitePolicies + "s2", Value: bytesutil.MustJSON(command.SitePolicy{Site: "s2", Prefixes: []string{"x/"}})})
		},
	} {
		t.Run(want, func(t *testing.T) {
			withFleet(t, 2, func(f *fleet) {
				s := spec("r", "1")
				mistake(f, &s)
				f.wantError(f.serve(Request{Action: Start, Spec: s}), want)
			})
		})
	}
}

func TestPlan_RenamingIsAHazardOnlyIfNoNameRemains(t *testing.T) {
	for release, hazard := range map[string]bool{"a=0 newb=1 newc=2": false, "a=0 newb=3 newc=4": false, "a=1": false, "newa=0 newb=1 newc=2": true} {
		withFleet(t, 1, func(f *fleet) {
			f.put("shops/s1/", "b=1 c=2")
			f.put("other/", release)
			s := spec("r", "1")
			s.From = "other/"
			p, _, err := f.engine.plan(f.t.Context(), Request{Spec: s})
			f.must(err)
			if (len(p.Hazards) > 0) != hazard {
				f.t.Errorf("%s has the hazards %q", release, p.Hazards)
			}
		})
	}
}

func TestPlan_NamesTheOwnKeysAndEditsThatItDiscards(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		want := func(discards string) {
			p, _, err := f.engine.plan(f.t.Context(), Request{Spec: spec("r", "1")})
			f.must(err)
			if p.Discards != discards {
				f.t.Errorf("got %s, want %s", p.Discards, discards)
			}
		}
		want("") // the first rollout is meant to replace the values
		f.complete("first", "a=1", "s*")
		f.put("shops/", "s1/a=hotfix s2/own=x")
		want(`"shops/s1/a", "shops/s2/own"`)
	})
}

func TestRollback_NamesTheSitesThatHadNoVersion(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		f.commit(&command.DeleteTree{Prefix: "shops/"})
		f.complete("first", "a=1", "s*")
		f.must(f.act("first", command.RolloutRollBack, false))
		f.wantState("first", command.RolloutRolledBack, `no previous version at "s1"`)
	})
}

func TestEngine_OutlastsTheReportOfASingleRun(t *testing.T) {
	for ttl, wave := range map[string]int{"": 2, "30s": 1} {
		withFleet(t, 2, func(f *fleet) {
			old := f.applied("shops/s1/")
			old.TTL = ttl
			f.start(spec("r", "1"))
			f.report("s1", old, f.applied("shops/s1/"))
			time.Sleep(2 * checkTimeout)
			if r := f.wantState("r", command.RolloutRunning, ""); r.Wave != wave {
				f.t.Errorf("with the TTL %q, the rollout is in wave %d", ttl, r.Wave)
			}
		})
	}
}

func TestEngine_WaitsForAProgramThatDiedBeforeItReportedTheVersion(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		till := f.applied("shops/s1/")
		till.Name, till.TTL = "till", "10s"
		f.report("s1", till)
		f.start(spec("r", "1"))
		f.failOver()
		f.apply("s1") // only the other program is left
		time.Sleep(2 * checkTimeout)
		f.wantKeys("s1/a=1 s2/a=0")
		till.Index = f.Revision()
		f.report("s1", till)
		f.apply()
		f.wantKeys("s1/a=1 s2/a=1")
	})
}

func TestEngine_ReportsLateFailuresAndKeepsAFailingVersionFromNewSites(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		f.complete("r", "a=1", "s*")
		r := f.applied("shops/s1/")
		r.State, r.FailedIndex = command.SiteFailed, r.Index
		f.report("s1", r)
		f.apply()
		if f.engine.Metrics().FailedSites != 1 {
			f.t.Errorf("after the failure: %+v", f.engine.Metrics())
		}
		f.label("s2", "main")
		f.apply()
		f.wantState("r", command.RolloutComplete, `failing at "s1"`)
		f.wantKeys("s1/a=1")
		r.State = command.SiteApplied
		f.report("s1", r)
		f.apply()
		if f.engine.Metrics() != (Metrics{}) {
			f.t.Errorf("after the recovery: %+v", f.engine.Metrics())
		}
		f.wantKeys("s1/a=1 s2/a=1")
	})
}

func TestEngine_PausesAtASchemaThatIsSetAfterItsStart(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.start(spec("r", "1"))
		s := command.Schema{Prefix: "shops/", Format: "toml"}
		f.commit(&command.SettingPut{Name: s.SettingName(), Value: bytesutil.MustJSON(s.SchemaRules)})
		f.apply("s1")
		f.wantState("r", command.RolloutPaused, "shops/s2/a")
		f.wantState("r", command.RolloutPaused, "holdfast rollout rollback r")
		f.must(f.act("r", command.RolloutRollBack, false))
		f.wantKeys("s1/a=0 s2/a=0")
	})
}

func TestEngine_HaltsForAFailureThatOutlastsARecovery(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.start(spec("r", "1"))
		r := f.applied("shops/s1/")
		f.commit(&command.AdvanceRevision{After: f.Revision() + 10})
		f.apply()
		f.wantState("r", command.RolloutPaused, "recovered")
		r.State, r.FailedIndex = command.SiteFailed, r.Index
		f.report("s1", r)
		f.apply()
		f.wantState("r", command.RolloutRolledBack, "s1 has failed")
	})
}

func TestEngine_WaitsForAProgramWhoseNodeHasForgottenItsReport(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		till := f.applied("shops/s1/")
		till.Name = "till"
		f.report("s1", till)
		f.start(spec("r", "1"))
		f.apply("s1")
		time.Sleep(2 * checkTimeout)
		f.wantKeys("s1/a=1 s2/a=0")
	})
}

func TestEngine_KeepsAnUndoneVersionFromNewSites(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		f.complete("r", "a=1", "s*")
		f.put("shops/s1/", "a=0")
		f.label("s2", "main")
		f.apply()
		f.wantKeys("s1/a=0")
		f.wantState("r", command.RolloutComplete, "undone")
	})
}

func TestEngine_SelectsTheHomeSiteOnlyIfItWasPromoted(t *testing.T) {
	for epoch, want := range map[uint64]string{1: "s1/a=1 s2/a=0", 2: "s1/a=1 s2/a=1"} {
		withFleet(t, 2, func(f *fleet) {
			f.commit(&command.Init{Cluster: command.Cluster{ID: "c", Datacenter: "dc1", HomeSite: "s2", Epoch: epoch}})
			f.complete("r", "a=1", "s*")
			f.wantKeys(want)
		})
	}
}

func TestStatus_ShowsAFailureToApplyTheRollback(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		f.complete("r", "a=1", "s*")
		f.must(f.act("r", command.RolloutRollBack, false))
		r := f.applied("shops/s1/")
		r.State, r.Reason = command.SiteFailed, "no disk"
		f.report("s1", r)
		if got := f.wantState("r", command.RolloutRolledBack, r.Reason); !got.Inexact {
			f.t.Errorf("got %+v", got)
		}
	})
}

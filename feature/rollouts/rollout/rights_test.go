package rollout

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// limited returns the request of a token that may read the release, and write the targets of some sites.
func limited(action command.RolloutAction, s command.RolloutSpec, sites ...string) Request {
	rules := []acl.Rule{{Resource: acl.Key, Name: s.From, Prefix: true, Access: acl.Read}}
	for _, site := range sites {
		rules = append(rules, acl.Rule{Resource: acl.Key, Name: strings.ReplaceAll(s.To, command.SitePlaceholder, site), Prefix: true, Access: acl.Write})
	}
	return Request{Action: action, Spec: s, Limited: true, Rights: acl.New(rules, acl.Deny)}
}

func (f *fleet) wantForbidden(q Request) {
	f.t.Helper()
	if err := f.serve(q); !errors.Is(err, command.ErrForbidden) {
		f.t.Fatalf("%s: got %v, want a denial", q.Action, err)
	}
}

func TestLimitedRollout_WritesOnlyTheNewSitesThatItsRightsCover(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		s := spec("r", "100%")
		f.wantForbidden(limited(Start, s, "s1"))
		f.must(f.serve(limited(Start, s, "s1", "s2", "s5")))
		if f.ProtocolUsed() < command.ProtocolLockRules {
			f.t.Error("a leader that ignores the rights could take over")
		}
		f.label("s3", "main")
		f.apply("s1", "s2")
		f.failOver()
		f.label("s4", "main")
		f.label("s5", "main")
		for range 3 { // a new leader waits for reports
			f.apply("s1", "s2")
		}
		f.wantKeys("s1/a=1 s2/a=1 s5/a=1")
		if r := f.wantState("r", command.RolloutComplete, ""); r.Counts[command.SiteSkipped] != 2 {
			f.t.Errorf("the sites are %+v, want two skipped ones", r.Targets)
		}
		f.wantForbidden(limited(command.RolloutRollBack, s, "s1", "s2"))
		f.must(f.serve(limited(command.RolloutRollBack, s, "s1", "s2", "s5")))
		f.wantKeys("s1/a=0 s2/a=0")
	})
}

func TestLimitedRollout_LeavesAnOperatorsRolloutAlone(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.complete("wide", "a=1", "s*")
		for _, action := range []command.RolloutAction{Get, Delete, command.RolloutRollBack} {
			f.wantForbidden(limited(action, spec("wide"), "s1", "s2"))
		}
		f.put("release/", "a=2")
		s := spec("r", "100%")
		s.Exclude = []string{"s2"}
		f.must(f.serve(limited(Start, s, "s1")))
		f.apply("s1")
		f.label("s3", "main")
		f.apply()
		f.wantKeys("s1/a=2 s2/a=1 s3/a=1")
		f.must(f.serve(limited(Delete, s, "s1")))
		f.label("s4", "main")
		f.apply()
		f.wantKeys("s1/a=2 s2/a=1 s3/a=1 s4/a=1")
	})
}

func TestLimitedRollout_QuotesOnlyProgramsWithinItsTarget(t *testing.T) {
	for prefix, quoted := range map[string]bool{"shops/s1/app/": true, "shops/s1/": false} {
		withFleet(t, 1, func(f *fleet) {
			s := spec("r", "100%")
			s.To += "app/"
			fail := func() {
				rep := f.applied(prefix)
				rep.State, rep.Reason, rep.FailedIndex, rep.Failure = command.SiteFailed, "secret", rep.Index, "secret"
				f.report("s1", rep)
				f.apply()
			}
			fail()
			plan, _ := f.engine.Serve(f.t.Context(), limited(Plan, s, "s1"))
			f.report("s1", f.applied(prefix))
			f.must(f.serve(limited(Start, s, "s1")))
			fail()
			fail() // with the restored keys
			shown := fmt.Sprint(plan, f.wantState("r", command.RolloutRolledBack, ""))
			if strings.Contains(shown, "secret") != quoted {
				f.t.Errorf("with a program on %s, the status is %s", prefix, shown)
			}
		})
	}
}

func TestLimitedRollout_DoesNotQuoteAProgramWithAnotherLayer(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		f.must(f.serve(limited(Start, spec("r", "100%"), "s1")))
		rep := f.applied("shops/s1/")
		rep.FailedIndex, rep.Failure = rep.Index, "hunter2"
		f.report("s1", rep, f.applied("secrets/"))
		f.apply()
		if shown := fmt.Sprint(f.wantState("r", command.RolloutRolledBack, "")); strings.Contains(shown, rep.Failure) {
			f.t.Errorf("the status is %s", shown)
		}
	})
}

func TestLimitedRollout_LeavesNewSitesBeyondItsRightsToTheEarlierOne(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		f.complete("wide", "a=1", "s*")
		f.put("release/", "a=2")
		f.must(f.serve(limited(Start, spec("r", "100%"), "s1", "s2")))
		f.apply("s1")
		f.label("s2", "main")
		f.label("s3", "main")
		f.apply()
		f.wantKeys("s1/a=2 s2/a=2 s3/a=1")
	})
}

func TestEngine_CountsAPartialReportOnlyWithinTheTarget(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		failPartly := func(prefix string) {
			rep := f.applied(prefix)
			rep.Partial, rep.FailedIndex, rep.Failure = true, rep.Index, "broken"
			f.report("s1", f.applied("shops/s1/"), rep)
			time.Sleep(time.Second)
		}
		f.apply("s1", "s2")
		f.start(spec("r", "1"))
		failPartly("shops/")
		f.wantState("r", command.RolloutRunning, "")
		failPartly("shops/s1/")
		f.wantState("r", command.RolloutRolledBack, "s1")
	})
}

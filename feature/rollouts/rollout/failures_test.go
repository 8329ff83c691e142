package rollout

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestEngine_ToleratesFailuresUpToTheLimit(t *testing.T) {
	for name, test := range map[string]func(f *fleet){
		"none in the first wave": func(f *fleet) {
			f.fail("s1")
			f.wantState("r", command.RolloutRolledBack, "s1")
		},
		"one in a later wave": func(f *fleet) {
			f.apply("s1")
			f.fail("s2")
			f.report("s2")
			f.apply("s3", "s4")
			f.wantBehind("r", "s2", command.SiteFailed)
			f.apply("s2")
			if r := f.wantState("r", command.RolloutComplete, ""); r.Counts[command.SiteApplied] != 4 {
				f.t.Errorf("after the site has recovered: %+v", r.Targets)
			}
		},
		"not a second, after a failover": func(f *fleet) {
			f.apply("s1")
			f.fail("s2")
			f.report("s2")
			f.failOver()
			time.Sleep(resendTime)
			f.fail("s3")
			f.wantState("r", command.RolloutRolledBack, "s3")
			f.wantKeys("s1/a=0 s2/a=0 s3/a=0 s4/a=0")
		},
	} {
		for _, limit := range []string{"1", "5%"} {
			t.Run(name+"/"+limit, func(t *testing.T) {
				withFleet(t, 4, func(f *fleet) {
					f.apply("s1", "s2", "s3", "s4")
					s := spec("r", "1")
					s.MaxFailures, s.MinReports = limit, 100
					f.start(s)
					test(f)
				})
			})
		}
	}
}

func TestEngine_HaltsWithinTheLimitIfAWaveDisprovesTheVersion(t *testing.T) {
	for name, sites := range map[string][]string{"a whole wave": {"s2", "s3"}, "a canary after its bake": {"s1"}} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, 4, func(f *fleet) {
				f.apply("s1", "s2", "s3", "s4")
				s := spec("r", "1", "3")
				s.MaxFailures = "5"
				f.start(s)
				f.apply("s1")
				for _, site := range sites {
					f.wantKeys("s1/a=1 s2/a=1 s3/a=1 s4/a=0")
					f.fail(site)
				}
				f.wantState("r", command.RolloutRolledBack, sites[0])
			})
		})
	}
}

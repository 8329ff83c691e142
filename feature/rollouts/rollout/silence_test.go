package rollout

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestEngine_DoesNotExcuseASiteThatVanishesWithTheVersion(t *testing.T) {
	for _, c := range []struct {
		sites, percent int
		want           command.RolloutState
	}{{3, 100, command.RolloutRunning}, {2, 80, command.RolloutRunning}, {3, 80, command.RolloutComplete}} {
		withFleet(t, c.sites, func(f *fleet) {
			s := spec("r", "1")
			s.MinReports = c.percent
			f.start(s)
			f.apply("s1")
			f.setOnline("s2", false)
			f.apply("s3")
			time.Sleep(2 * checkTimeout)
			f.wantState("r", c.want, `"s2" went offline after getting the version`)
		})
	}
}

func TestEngine_WaitsWhileEarlierWavesAreSilent(t *testing.T) {
	for name, release := range map[string]func(f *fleet){
		"all but one return": func(f *fleet) { f.apply("s2") },
		"forced":             func(f *fleet) { f.must(f.act("r", command.RolloutApprove, true)) },
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, 4, func(f *fleet) {
				f.start(spec("r", "2", "3"))
				f.apply("s1", "s2")
				f.setOnline("s1", false)
				f.report("s2")
				f.apply("s3")
				f.failOver()
				time.Sleep(time.Minute)
				f.wantKeys("s1/a=1 s2/a=1 s3/a=1 s4/a=0")
				f.wantState("r", command.RolloutRunning, "earlier waves")
				release(f)
				f.apply("s4")
				f.wantState("r", command.RolloutComplete, `"s1" went offline`)
			})
		})
	}
}

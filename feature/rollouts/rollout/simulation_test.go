package rollout

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// defect is the harm that a release does at every shop.
type defect int

const (
	none defect = iota
	failsCheck
	failsReload
	failsHealth
	crashesLate
	cutsOff   // the shop loses its network
	killsPull // the edge stays online, but nothing reports
)

type release struct {
	id     string
	defect defect
	delay  time.Duration // for which the program runs before the defect shows
}

// Each fleet gets good and bad releases in turn, and so meets whatever the earlier ones have left behind. It begins
// with the first release of its application, and ends with the rollback of a completed one.
func TestSimulation_CompletesGoodReleasesAndStopsBadOnes(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	const fleets, pairs = 20, 5
	settings := guideSettings(t)
	var stopped atomic.Int32
	t.Cleanup(func() {
		if stopped.Load() > 1 {
			t.Errorf("%d of %d good releases did not complete; repeat with %s=%d and -v", stopped.Load(), fleets*pairs, seed.Variable, seed.Value())
		}
	})
	for n := range fleets {
		t.Run(fmt.Sprintf("fleet%02d", n), func(t *testing.T) {
			t.Parallel()
			withFleet(t, 0, func(f *fleet) {
				w := newSimulation(f)
				current := w.shops[0].files
				if n%2 == 1 { // The first release differs from the files that the shops have.
					current = &release{id: "new"}
				}
				w.wantBrokenShopsIgnored(settings, current)
				w.calm = false
				for i := range pairs {
					if good := (&release{id: fmt.Sprint("good-", i)}); w.completes(settings, good) {
						current = good
					} else {
						stopped.Add(1)
					}
					w.wantStopped(settings, &release{id: fmt.Sprint("bad-", i), defect: failsCheck + defect(n*pairs+i)%killsPull})
				}
				w.wantConvergence(current)
				w.wantRollback(settings, current)
			})
		})
	}
}

// guideSettings returns the rollout that the first command of the guide starts.
func guideSettings(t *testing.T) (s command.RolloutSpec) {
	guide, err := os.ReadFile("../../../docs/use/roll-out.md")
	if err != nil {
		t.Fatal(err)
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.StringVar(&s.From, "from", "", "")
	flags.StringVar(&s.To, "to", "", "")
	flags.StringSliceVar(&s.Sites, "sites", nil, "")
	flags.StringSliceVar(&s.Waves, "waves", nil, "")
	flags.StringVar(&s.Bake, "bake", "", "")
	flags.StringVar(&s.MaxFailures, "max-failures", "", "")
	flags.IntVar(&s.MinReports, "min-reports", 0, "")
	line := regexp.MustCompile(`holdfast rollout start (.*\\\n)*.*`).FindString(string(guide))
	if err := flags.Parse(strings.Fields(strings.ReplaceAll(line, "'", ""))); err != nil {
		t.Fatal(err)
	}
	return s
}

func never() bool { return false }

func (w *simulation) over() bool { return w.latest.State.Over() }

func (w *simulation) request(q Request) {
	w.deliver(w.shops...)
	_, err := w.engine.Serve(w.t.Context(), q)
	w.must(err)
	w.decide()
}

func (w *simulation) publish(s command.RolloutSpec, r *release) {
	w.run(w.between(20*time.Second, 5*time.Minute), never)
	s.ID, w.releases[r.id] = r.id, r
	w.put(s.From, "conf="+r.id)
	w.request(Request{Action: Start, Spec: s})
}

// giveUp is the operator who rolls back a rollout that is still waiting.
func (w *simulation) giveUp() {
	if !w.over() {
		w.request(Request{Action: command.RolloutRollBack, Spec: w.latest.RolloutSpec})
	}
}

// completes reports whether a good release completes by itself within two hours.
func (w *simulation) completes(s command.RolloutSpec, r *release) bool {
	w.publish(s, r)
	w.run(2*time.Hour, w.over)
	if w.latest.State == command.RolloutComplete {
		return true
	}
	w.t.Logf("%s is %s: %s%s\n%s", r.id, w.latest.State, w.latest.Reason, w.engine.memory[r.id].waitsFor, w.history(w.canaries...))
	w.giveUp()
	return false
}

func (w *simulation) wantStopped(s command.RolloutSpec, r *release) {
	bake, err := time.ParseDuration(s.Bake)
	w.must(err)
	if r.defect == crashesLate || (r.defect > crashesLate && w.random.IntN(2) == 0) {
		r.delay = w.between(healthGrace, bake)
	}
	w.publish(s, r)
	w.run(4*bake, func() bool { return w.over() || w.latest.Passed > 0 })
	if w.latest.Passed > 0 || len(w.latest.sites) > allShops/50 {
		w.t.Errorf("%+v has spread to %d shops\n%s", *r, len(w.latest.sites), w.history(w.canaries...))
	} else if r.defect < cutsOff && !w.latest.Halted {
		w.t.Errorf("%+v has not halted: %s\n%s", *r, w.engine.memory[r.id].waitsFor, w.history(w.canaries...))
	}
	w.giveUp()
	if r.defect >= cutsOff {
		r.defect = none // Someone visits the silenced shops.
	}
}

// wantBrokenShopsIgnored expects a good release to complete in a calm fleet, although it tolerates no failure and the
// programs of some shops are down. One of those shops would otherwise be a canary.
func (w *simulation) wantBrokenShopsIgnored(s command.RolloutSpec, r *release) {
	w.calm, w.shops[0].broken, s.MaxFailures = true, true, ""
	w.run(time.Minute, never)
	if !w.completes(s, r) {
		w.t.Fatalf("%s has not completed", r.id)
	}
	w.wantBrokenShopsListed(command.SiteAlreadyFailing)
	if m := w.engine.Metrics(); m != (Metrics{}) {
		w.t.Errorf("after %s: %+v", r.id, m)
	}
	w.shops[0].broken = false
}

func (w *simulation) wantBrokenShopsListed(state command.SiteState) command.Rollout {
	w.decide()
	all, err := w.engine.Serve(w.t.Context(), Request{Action: Get, Spec: w.latest.RolloutSpec})
	w.must(err)
	for _, s := range w.shops {
		t := all[0].Targets[slices.IndexFunc(all[0].Targets, func(t command.RolloutTarget) bool { return t.Site == s.name })]
		if s.broken && s.connected() && (t.State != state || !strings.Contains(t.Reason, errHook.Error())) {
			w.t.Errorf("%s lists %+v\n%s", w.latest.ID, t, w.history(s))
		}
	}
	return all[0]
}

// wantRollback expects the rollback of a completed release to be confirmed within a minute, although some shops are broken.
func (w *simulation) wantRollback(s command.RolloutSpec, previous *release) {
	w.outOfOrder = nil
	for range brokenShops {
		w.breakProgram()
	}
	w.wantBrokenShopsIgnored(s, &release{id: "last"})
	w.run(time.Minute, never)
	w.request(Request{Action: command.RolloutRollBack, Spec: w.latest.RolloutSpec})
	w.run(time.Minute, never)
	if r := w.wantBrokenShopsListed(command.SiteRolledBack); r.Unconfirmed > 0 || r.Inexact {
		w.t.Errorf("the rollback is not confirmed: %s", r.Reason)
	}
	w.wantConvergence(previous)
}

// wantConvergence switches all shops on, repairs their programs, and expects them to run the current release.
func (w *simulation) wantConvergence(current *release) {
	w.calm = true
	for _, s := range w.shops {
		if s.off {
			s.reboot()
		}
		s.off, s.broken = false, false
	}
	w.run(maxLag, never)
	for _, s := range w.shops {
		if s.loaded != current || !s.upToDate() {
			w.t.Errorf("%s does not run %s: %+v\n%s", s.name, current.id, s.state, w.history(s))
		}
	}
}

// history returns the events of the leader and some shops.
func (w *simulation) history(shops ...*shop) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(w.events), func(line string) bool {
		return strings.Contains(line, "shop-") && !slices.ContainsFunc(shops, func(s *shop) bool { return strings.Contains(line, s.name) })
	}), "\n")
}

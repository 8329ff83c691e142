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

// Each fleet gets good and bad releases in turn, and so meets whatever the earlier ones have left behind.
func TestSimulation_CompletesGoodReleasesAndStopsBadOnes(t *testing.T) {
	long.Skip(t)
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
				current := w.shops[0].keys
				for i := range pairs {
					if good := (&release{id: fmt.Sprint("good-", i)}); w.completes(settings, good) {
						current = good
					} else {
						stopped.Add(1)
					}
					w.wantStopped(settings, &release{id: fmt.Sprint("bad-", i), defect: failsCheck + defect(n*pairs+i)%killsPull})
				}
				w.wantConvergence(current)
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
	if w.run(2*time.Hour, w.over); w.latest.State == command.RolloutComplete {
		return true
	}
	w.t.Logf("%s is %s: %s%s\n%s", r.id, w.latest.State, w.latest.Reason, w.engine.memory[r.id].waitsFor, w.history(w.canaries...))
	w.giveUp()
	return false
}

func (w *simulation) wantStopped(s command.RolloutSpec, r *release) {
	bake, err := time.ParseDuration(s.Bake)
	w.must(err)
	if r.defect == crashesLate || r.defect > crashesLate && w.random.IntN(2) == 0 {
		r.delay = w.between(healthGrace, bake)
	}
	w.publish(s, r)
	w.run(4*bake, func() bool { return w.over() || w.latest.Passed > 0 })
	if w.latest.Passed > 0 || len(w.latest.sites) > allShops/50 {
		w.t.Errorf("%+v has spread to %d shops\n%s", *r, len(w.latest.sites), w.history(w.canaries...))
	} else if r.defect < cutsOff && !w.latest.Halted {
		w.t.Errorf("%+v has not halted: %s\n%s", *r, w.engine.memory[r.id].waitsFor, w.history(w.canaries...))
	}
	if w.giveUp(); r.defect >= cutsOff {
		r.defect = none // Someone visits the silenced shops.
	}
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

package rollout

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/feature/rollouts/sitereport"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

const (
	allShops, offShops, brokenShops = 200, 10, 4
	// These are the mean times between the events in the whole fleet. Canaries have reboots of their own in addition.
	rebootEvery, canaryRebootEvery = 5 * time.Minute, 30 * time.Minute
	switchOffEvery, breakEvery     = 15 * time.Minute, time.Hour
	failOverEvery                  = 2 * time.Hour
	// contactTimeout is how long the leader takes to notice that a shop is gone.
	contactTimeout = 10 * time.Second
	// maxLag is how long a working shop may take to run a good release that it has been given.
	maxLag = 20 * time.Minute
)

// simulation runs the real engine, state machine and report table with simulated shops. All of it advances in a fixed
// order, so that a seed repeats. Rounds follow events, because the two each second of Engine.Run would take too long.
type simulation struct {
	*fleet
	random   *rand.Rand
	table    *sitereport.Table
	releases map[string]*release
	shops    []*shop
	// switchedOff and outOfOrder hold the shops in the order in which they come back.
	switchedOff, outOfOrder, canaries []*shop
	now, roundAt                      time.Duration
	calm                              bool
	// latest is the newest rollout as of the last round.
	latest record
	events []string
}

func newSimulation(f *fleet) *simulation {
	f.stop()
	first := &release{id: "first"}
	w := &simulation{fleet: f, random: seed.Rand(f.t), releases: map[string]*release{first.id: first}}
	for i := range allShops {
		s := &shop{simulation: w, name: fmt.Sprintf("shop-%03d", i), files: first, keys: noKeys, keysIndex: loop.NoVersion + 1, signals: w.random.IntN(2) == 0}
		s.state.Current.Saved = first
		f.label(s.name, "main")
		w.shops = append(w.shops, s)
	}
	w.changeLeader()
	for range offShops {
		w.switchOff()
	}
	for range brokenShops {
		w.breakProgram()
	}
	return w
}

func (w *simulation) OfAt(v command.View, site string) []command.SiteReport {
	return w.table.Of(site, v)
}

func (w *simulation) Survey(context.Context) (Survey, error) {
	online := make(map[string]bool, allShops)
	for _, s := range w.shops {
		online[s.name] = w.now-s.seenAt < contactTimeout
	}
	return Survey{Online: online}, nil
}

func (w *simulation) record(format string, args ...any) {
	w.events = append(w.events, w.now.String()+" "+fmt.Sprintf(format, args...))
}

func (w *simulation) between(least, most time.Duration) time.Duration {
	return least + time.Duration(w.random.Int64N(int64(most-least))).Truncate(tick)
}

func (w *simulation) happens(every time.Duration) bool { return w.between(0, every) == 0 }

func (w *simulation) workingShop() *shop {
	for {
		if s := w.shops[w.random.IntN(allShops)]; !s.off && !s.broken {
			return s
		}
	}
}

func (w *simulation) changeLeader() {
	w.record("the leader changes")
	w.table = sitereport.NewTable(func() time.Duration { return w.now })
	w.engine, w.roundAt = New(w, w, hclog.NewNullLogger()), w.now
}

// switchOff switches a shop off, and another one on if too many are off. breakProgram does the same for programs.
func (w *simulation) switchOff() {
	s := w.workingShop()
	w.record("%s is switched off", s.name)
	s.off, w.switchedOff = true, append(w.switchedOff, s)
	if len(w.switchedOff) > offShops {
		w.switchedOff[0].reboot()
		w.switchedOff[0].off, w.switchedOff = false, w.switchedOff[1:]
	}
}

func (w *simulation) breakProgram() {
	s := w.workingShop()
	w.record("%s breaks", s.name)
	s.broken, w.outOfOrder = true, append(w.outOfOrder, s)
	if len(w.outOfOrder) > brokenShops {
		w.record("%s is repaired", w.outOfOrder[0].name)
		w.outOfOrder[0].broken, w.outOfOrder = false, w.outOfOrder[1:]
	}
}

func (w *simulation) disturb() {
	switch {
	case w.calm:
	case w.happens(rebootEvery):
		w.shops[w.random.IntN(allShops)].reboot()
	case w.happens(canaryRebootEvery) && len(w.canaries) > 0:
		w.canaries[w.random.IntN(len(w.canaries))].reboot()
	case w.happens(switchOffEvery):
		w.switchOff()
	case w.happens(breakEvery):
		w.breakProgram()
	case w.happens(failOverEvery):
		w.changeLeader()
	}
}

// run lets time pass until done returns true, or for at most limit.
func (w *simulation) run(limit time.Duration, done func() bool) {
	for end := w.now + limit; w.now < end && !done(); {
		time.Sleep(tick)
		w.now += tick
		w.disturb()
		for _, s := range w.shops {
			s.advance()
			if s.lag == maxLag {
				w.t.Errorf("%s does not converge on %s: %+v\n%s", s.name, s.keys.id, s.state, w.history(s))
			}
			if news := s.unsent && s.connected(); news || w.now-s.seenAt == contactTimeout {
				w.deliver(s)
				if _, written := w.latest.sites[s.name]; written && !w.latest.State.Over() {
					w.roundAt = w.now
				}
			}
		}
		if w.now >= w.roundAt {
			w.decide()
		}
	}
}

// deliver sends the reports of the shops that can reach the leader.
func (w *simulation) deliver(shops ...*shop) {
	greeting, err := w.table.Receive(sitereport.Message{}, true)
	w.must(err)
	for _, s := range shops {
		if s.connected() && s.entry.State != "" {
			s.entry.Age, s.unsent = w.now-s.renewedAt, false
			m := sitereport.Message{Site: s.name, Node: s.name, Ticket: greeting.Ticket, Entries: []sitereport.Entry{s.entry}}
			if _, err := w.table.Receive(m, true); err != nil {
				w.t.Fatal(err)
			}
		}
	}
}

// decide runs rounds until the engine has to wait. The next one is due when a bake time ends, or after two minutes.
func (w *simulation) decide() {
	w.deliver(w.shops...)
	w.table.Sweep()
	w.must(w.engine.survey(w.t.Context()))
	for w.round() {
		w.replicate()
	}
	w.roundAt, w.canaries = w.now+2*time.Minute, nil
	for _, s := range w.shops {
		if w.latest.sites[s.name].Wave == 1 {
			w.canaries = append(w.canaries, s)
		}
	}
	if p := w.engine.memory[w.latest.ID]; p != nil && !w.latest.State.Over() {
		bake, _ := time.ParseDuration(w.latest.Bake)
		waits := []time.Duration{w.roundAt - w.now, time.Until(p.heldUntil)}
		for _, site := range p.sites {
			waits = append(waits, time.Until(site.applied.Add(bake)))
		}
		w.roundAt = w.now + slices.Min(slices.DeleteFunc(waits, func(d time.Duration) bool { return d <= 0 }))
	}
}

func (w *simulation) round() (stepped bool) {
	stepped, err := w.engine.execute(w.t.Context(), func(d *round) ([]*step, error) {
		steps, err := w.engine.decideAll(d)
		if len(d.rollouts) > 0 {
			last := d.rollouts[len(d.rollouts)-1]
			w.must(d.loadSites(last))
			w.latest = *last
		}
		return steps, err
	})
	w.must(err)
	return stepped
}

// replicate shows the shops their keys at the leader.
func (w *simulation) replicate() {
	v, err := w.View()
	w.must(err)
	defer v.Close()
	rest := w.shops
	w.must(v.Scan("shops/", "", func(r command.Record) bool {
		for r.Key != rest[0].prefix()+"conf" {
			rest = rest[1:]
		}
		if s := rest[0]; s.keysIndex != r.ModifyRevision {
			s.keys, s.keysIndex = w.releases[string(r.Value)], r.ModifyRevision
			w.record("%s is given %s at index %d", s.name, s.keys.id, s.keysIndex)
		}
		rest = rest[1:]
		return true
	}))
}

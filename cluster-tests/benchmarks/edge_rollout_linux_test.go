package benchmarks

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	releaseKeys, releaseValueSize = 100, 256
	releaseBake                   = 5 * time.Second
	// rolloutLimit bounds each wait of the measurement.
	rolloutLimit = 5 * time.Minute
)

// measureRollouts measures rollouts in which each version changes all keys.
func (f *fleet) measureRollouts() {
	r := &rolloutFleet{fleet: f, programs: make([]siteProgram, *fleetSize)}
	stop := f.runPrograms(func(ctx context.Context, site int, c *client.Client, ready func()) {
		r.programs[site].run(ctx, f.t, site, c, ready)
	})
	defer stop()
	r.measure()
}

func (f *rolloutFleet) measure() {
	f.c.Wait(rolloutLimit, "a report from each site", func() bool {
		reports, err := f.home.Reports(f.t.Context(), "shops/")
		return err == nil && len(reports) == len(f.programs)
	})

	var slowest time.Duration
	for _, version := range []byte("ab") { // the first creates the keys, and the second replaces them
		began := f.release(version, releaseBake)
		r := f.awaitEnd(version, command.RolloutComplete)
		completed := time.Since(began)
		f.awaitVersion(version)
		everywhere, waves := time.Since(began), map[int]bool{}
		for _, target := range r.Targets {
			waves[target.Wave] = true
		}
		baking := time.Duration(len(waves)) * releaseBake
		slowest = max(slowest, everywhere-baking)
		fmt.Printf("rollout %c of %d keys to %d sites added %.1f s to its %d bake times until it was complete, and %.1f s until all edges had it\n",
			version, releaseKeys, len(r.Targets), (completed - baking).Seconds(), len(waves), (everywhere - baking).Seconds())
	}

	atHome, atEdges := f.failInLastWave('c', 'b')
	fmt.Printf("from the first failure report, with all sites written: rolled back at home after %.1f s, and at all edges after %.1f s\n", atHome.Seconds(), atEdges.Seconds())
	if slowest > 30*time.Second || atHome > 5*time.Second {
		f.t.Error("a figure misses its target: 30 s beyond the bake times, and 5 s for the rollback at home")
	}
}

// rolloutFleet is a fleet with a reporting program at each site. A version is a letter, which fills
// all values and is the ID of its rollout.
type rolloutFleet struct {
	*fleet
	programs []siteProgram
}

// release stores a version and starts its rollout. It returns the time at which it requested the start.
func (f *rolloutFleet) release(version byte, bake time.Duration) time.Time {
	for i := range releaseKeys {
		_, _, err := f.home.Put(f.t.Context(), fmt.Sprint("release/app/key-", i), bytes.Repeat([]byte{version}, releaseValueSize))
		f.c.Must(err)
	}
	began := time.Now()
	r, err := f.home.StartRollout(f.t.Context(), command.RolloutSpec{
		ID: string(version), From: "release/app/", To: "shops/{site}/app/", Sites: []string{"shop-*"},
		Waves: []string{"1", "10%", "100%"}, Bake: bake.String(), Force: true,
	})
	f.c.Must(err)
	if len(r.Targets) != len(f.programs) {
		f.t.Fatalf("the rollout has %d of the %d sites", len(r.Targets), len(f.programs))
	}
	return began
}

// awaitStatus polls the status of a rollout until done accepts it.
func (f *rolloutFleet) awaitStatus(version byte, done func(command.Rollout) bool) command.Rollout {
	tick := time.Tick(100 * time.Millisecond)
	for deadline := time.Now().Add(rolloutLimit); ; <-tick {
		r, err := f.home.Rollout(f.t.Context(), string(version))
		if err == nil && done(r) {
			return r
		}
		if r.State.Over() || time.Now().After(deadline) {
			f.t.Fatalf("rollout %c is %s in wave %d with %v: %s (%v)", version, r.State, r.Wave, r.Counts, r.Reason, err)
		}
	}
}

func (f *rolloutFleet) awaitEnd(version byte, want command.RolloutState) command.Rollout {
	return f.awaitStatus(version, func(r command.Rollout) bool { return r.State == want })
}

// awaitVersion waits until every program has read a version from its edge.
func (f *rolloutFleet) awaitVersion(version byte) {
	for i := range f.programs {
		f.c.Wait(rolloutLimit, fmt.Sprintf("version %c at shop-%d", version, i), func() bool { return f.programs[i].version.Load() == uint32(version) })
	}
}

// failInLastWave gives a version to all sites, lets one report a failure, and returns how long the rollback takes.
// It passes the earlier waves by approval, so that the last cannot end before the failure.
func (f *rolloutFleet) failInLastWave(bad, previous byte) (atHome, atEdges time.Duration) {
	f.release(bad, time.Hour)
	for passed := 0; ; {
		r := f.awaitStatus(bad, func(r command.Rollout) bool {
			return r.Wave > passed && !slices.ContainsFunc(r.Targets, func(t command.RolloutTarget) bool { return t.Wave <= r.Wave && t.State != command.SiteApplied })
		})
		if r.Counts[command.SiteApplied] == len(f.programs) {
			break
		}
		_, err := f.home.ControlRollout(f.t.Context(), r.ID, command.RolloutApprove, true)
		f.c.Must(err)
		passed = r.Wave
	}
	f.awaitVersion(bad)

	began := time.Now()
	f.c.Must(f.programs[len(f.programs)-1].report(f.t.Context(), command.SiteFailed, "the health check has failed"))
	f.awaitEnd(bad, command.RolloutRolledBack)
	f.awaitVersion(previous)
	atEdges = time.Since(began)
	return f.rolledBackAt().Sub(began), atEdges
}

// rolledBackAt returns the time at which the leader logged the end of the rollback. This process learns of it up to
// seconds later, because it also runs all edges.
func (f *rolloutFleet) rolledBackAt() time.Time {
	log, err := os.ReadFile(f.c.WaitLeader().Log)
	f.c.Must(err)
	line := regexp.MustCompile(`(?m)^(\S+) .*: rolled back a rollout:`).FindSubmatch(log)
	if line == nil {
		f.t.Fatal("the leader has not logged the rollback")
	}
	at, err := time.Parse(hclog.TimeFormat, string(line[1]))
	f.c.Must(err)
	return at
}

// siteProgram reads a site's keys at its edge, and reports each version through that edge.
type siteProgram struct {
	edge    *client.Client
	prefix  string
	version atomic.Uint32
	index   atomic.Uint64
}

// run follows the keys until ctx is done. It calls ready after each report.
func (p *siteProgram) run(ctx context.Context, t *testing.T, site int, edge *client.Client, ready func()) {
	p.edge, p.prefix = edge, fmt.Sprintf("shops/shop-%d/app/", site)
	apply := func(l *client.Listing) error {
		p.index.Store(l.Meta.Index)
		if len(l.Records) > 0 {
			version := l.Records[0].Value[0]
			if len(l.Records) != releaseKeys || slices.ContainsFunc(l.Records, func(r command.Record) bool { return r.Value[0] != version }) {
				t.Errorf("%s has only a part of version %c at index %d", p.prefix, version, l.Meta.Index)
			}
			p.version.Store(uint32(version))
		}
		err := p.report(ctx, command.SiteApplied, "")
		if err == nil {
			ready()
		}
		return err
	}
	for deadline := time.Now().Add(rolloutLimit); retry.Sleep(ctx, 250*time.Millisecond); {
		err := edge.Follow(ctx, p.prefix, apply, client.Stale())
		if ctx.Err() == nil && time.Now().After(deadline) {
			t.Errorf("cannot follow %s: %v", p.prefix, err)
			return
		}
	}
}

func (p *siteProgram) report(ctx context.Context, state command.SiteState, reason string) error {
	_, err := p.edge.Report(ctx, p.prefix, command.Report{Index: p.index.Load(), State: state, Reason: reason})
	return err
}

package loop

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"
)

// site runs the state machine of a watch with all hooks, in virtual time.
type site struct {
	State[int]
	now    time.Time
	newest string
	fails  func(Action) bool
	counts map[Action]int
	blamed bool
}

var watch = Policy{Watches: true, Reloads: true, Monitors: true, Probation: time.Hour}

func never(Action) bool  { return false }
func down(a Action) bool { return a == Sample || a == Verify }

func newSite(versions ...string) *site {
	s := &site{now: time.Unix(1e9, 0), fails: never, counts: map[Action]int{}}
	s.restart()
	for _, s.newest = range versions {
		s.pass(time.Minute, never)
	}
	clear(s.counts)
	return s
}

func (s *site) result(a Action) Event[int] {
	kinds := [...]Kind{Sample: Sampled, Check: Checked, Write: Written, Restore: Restored, Reload: Reloaded, Verify: Probed}
	e := Event[int]{Kind: kinds[a], Changes: s.run.offer.Changes, Revertible: s.run.offer.Revertible}
	if s.fails(a) {
		e.Err = io.EOF
	}
	return e
}

func (s *site) handle(e Event[int]) {
	for a := Check; a != Wait; e = s.result(a) {
		s.State, a = s.Next(watch, e, s.now)
		s.counts[a]++
		r := s.Report(watch)
		s.blamed = s.blamed || (r.Failure != nil && !r.Excused)
	}
}

func (s *site) restart() { s.handle(Event[int]{Kind: Started}) }

func (s *site) pass(d time.Duration, fails func(Action) bool) {
	s.fails = fails
	for end := s.now.Add(d); s.now.Before(end); s.now = s.now.Add(5 * time.Second) {
		v := Version[int]{ID: s.newest, Digest: s.newest, Layers: []string{s.newest}}
		s.handle(Event[int]{Kind: Offered, Version: v, Retry: true, Changes: v.ID != s.Current.ID, Revertible: s.Current.ID != ""})
		s.handle(s.result(Verify))
	}
}

func (s *site) want(t *testing.T, version string, blamed bool) {
	t.Helper()
	if s.Current.ID != version || s.blamed != blamed {
		t.Fatalf("want version %s and blamed %v: %+v", version, blamed, s)
	}
}

func TestNext_ConvergesWithFewReloadsOverRestarts(t *testing.T) {
	for failing, reloads := range map[Action]int{Check: 0, Write: 0, Reload: 12, Verify: 12} {
		s := newSite("old")
		s.newest = "new"
		for range 24 {
			s.pass(time.Hour, func(a Action) bool { return a == failing && (a < Reload || s.Current.ID == "new") })
			s.restart()
		}
		s.want(t, "old", true)
		if s.counts[Reload] != reloads || s.counts[Check] > 400 {
			t.Errorf("a day in which action %d fails has the actions %v", failing, s.counts)
		}
		s.pass(12*time.Hour, never)
		if !s.Report(watch).Applied {
			t.Errorf("no convergence after action %d: %+v", failing, s)
		}
	}
}

func TestNext_DoesNotBlameAVersionForABoot(t *testing.T) {
	for _, boot := range []time.Duration{time.Second, time.Minute, 24 * time.Hour} {
		for _, s := range []*site{newSite("old"), newSite("old", "new")} {
			s.newest = "new"
			s.restart()
			s.pass(boot, down)
			s.pass(10*time.Second, never)
			s.want(t, "new", false)
		}
	}
}

func TestNext_BlamesABadVersionOnceTheBootIsOver(t *testing.T) {
	s := newSite("old")
	s.newest = "new"
	s.restart()
	s.pass(time.Minute, down)
	s.pass(time.Minute, func(a Action) bool { return down(a) && s.Current.ID == "new" })
	s.want(t, "old", true)
}

func TestNext_ReloadsADaemonAfterABootWithoutGoingBack(t *testing.T) {
	s := newSite("old", "new")
	s.restart()
	s.pass(time.Minute, func(a Action) bool { return down(a) && s.counts[Reload] == 0 })
	s.want(t, "new", false)
	if s.counts[Reload] != 1 || s.counts[Restore] != 0 {
		t.Errorf("the actions are %v", s.counts)
	}
}

func TestNext_RarelyReloadsAProgramThatKeepsFailing(t *testing.T) {
	for _, between := range []func(Action) bool{down, never} {
		s := newSite("only")
		for range 30 {
			s.pass(time.Minute, down)
			s.pass(time.Minute, between)
		}
		if n := s.counts[Reload]; n < 2 || n > 10 {
			t.Errorf("%d reloads in an hour", n)
		}
	}
}

func TestNext_GoesBackToTheLastVersionThatOutlivedItsProbation(t *testing.T) {
	for gap, want := range map[time.Duration]string{time.Second: "11", 25 * time.Minute: "16", 2 * time.Hour: "18"} {
		s := newSite("first")
		for i := range 20 {
			s.now, s.newest = s.now.Add(gap), fmt.Sprint(i)
			s.pass(time.Second, never)
		}
		s.pass(time.Second, down)
		s.want(t, want, true)
	}
}

func TestNext_UndoesAReturnOnlyToContentsOfLongAgo(t *testing.T) {
	for age, want := range map[time.Duration]string{time.Minute: "off", 2 * time.Hour: "on"} {
		s := newSite("off", "on")
		s.pass(age, never)
		s.newest = "off"
		s.pass(time.Second, down)
		s.want(t, want, true)
	}
}

func TestNext_ReturnsSoonToAVersionAfterSeveralSlowBoots(t *testing.T) {
	s := newSite("old", "new")
	for range 4 {
		s.restart()
		s.pass(2*time.Minute, down)
		s.pass(5*time.Minute, never)
		s.want(t, "new", false)
	}
}

func TestNext_BlamesTheSecondAttemptAtAFirstVersion(t *testing.T) {
	for _, fails := range []func(Action) bool{down, func(a Action) bool { return down(a) || a == Check }} {
		s := newSite()
		s.newest = "bad"
		s.pass(time.Second, down)
		s.Current.RolledBack, s.Current.LastResort, s.newest = true, true, "worse"
		s.pass(time.Second, fails)
		if r := s.Report(watch); r.Failure == nil || r.Excused {
			t.Errorf("got %+v", r)
		}
	}
}

func TestNext_ExcusesAFailureOnlyIfTheEarlierVersionHadKeys(t *testing.T) {
	for _, empty := range []bool{false, true} {
		for _, fails := range []func(Action) bool{down, func(a Action) bool { return down(a) || a == Check }} {
			s := newSite()
			s.fails = down
			s.handle(Event[int]{Kind: Offered, Version: Version[int]{ID: "old", Digest: "old", Empty: empty}, Changes: true})
			s.newest = "new"
			s.pass(time.Second, fails)
			if r := s.Report(watch); r.Failure == nil || r.Excused == empty {
				t.Errorf("after a version with Empty = %v: %+v", empty, r)
			}
		}
	}
}

func TestReport_TellsAFailingProgramFromOneThatOnlyLacksKeys(t *testing.T) {
	for _, health := range []error{nil, io.EOF} {
		s := newSite()
		s.handle(Event[int]{Kind: Held, Err: io.ErrNoProgress})
		s.handle(Event[int]{Kind: Probed, Err: health})
		if r := s.Report(watch); r.Excused != (health != nil) || !errors.Is(r.Failure, cmp.Or(health, io.ErrNoProgress)) {
			t.Errorf("with the health %v: %+v", health, r)
		}
	}
}

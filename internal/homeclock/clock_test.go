package homeclock

import (
	"context"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

// skewedHost is a host in virtual time whose wall clock is off by an adjustable amount.
type skewedHost struct{ skew atomic.Int64 }

func (h *skewedHost) set(skew time.Duration)   { h.skew.Store(int64(skew)) }
func (h *skewedHost) Wall() time.Time          { return time.Now().Add(time.Duration(h.skew.Load())) }
func (h *skewedHost) Monotonic() time.Duration { return time.Since(time.Unix(0, 0)) }

// fakeHome is a home site that gives its time, or fails if err is set.
type fakeHome struct {
	skewedHost
	err   error
	asked atomic.Int64
}

func (*fakeHome) KnowsLeader() bool { return true }
func (h *fakeHome) HomeTime(context.Context) (time.Time, error) {
	h.asked.Add(1)
	return h.Wall(), h.err
}

func wantOff(t *testing.T, what string, got time.Time, want time.Duration) {
	t.Helper()
	if off := time.Until(got); off != want {
		t.Errorf("%s is off by %v, want %v", what, off, want)
	}
}

func TestClock_DistrustsAnImpossibleClockAfterARestart(t *testing.T) {
	const outage, off = 10 * day, time.Hour
	for _, c := range []struct {
		skew, want time.Duration
		problem    string
	}{
		{0, 0, "jumped about 10 days ahead"},
		{-30 * year, day - outage - off, "about 30 years behind the last time"},
		{9 * year, day - outage - off, "about 9 years ahead of the last time"},
		{40 * day, 40 * day, "jumped about 49 days ahead"}, // the node may have been off for that long
	} {
		synctest.Test(t, func(t *testing.T) {
			path, host := filepath.Join(t.TempDir(), "clock"), new(skewedHost)
			restart := func(off time.Duration) *Clock {
				time.Sleep(off)
				next := New(host)
				next.Load(path)
				return next
			}
			save := func(clock *Clock) {
				if err := clock.Save(path, true, false); err != nil {
					t.Fatal(err)
				}
			}
			clock := New(host)
			clock.compare(t.Context(), &fakeHome{})
			save(clock)
			save(restart(outage)) // only the host's clock has seen this time pass
			host.set(c.skew)
			clock = restart(off)
			wantOff(t, "Now", clock.Now(), c.want)
			wantOff(t, "Earliest", clock.Earliest(), -outage-off)
			if p := clock.Problem(); !strings.Contains(p, c.problem) || (p == "") != (c.problem == "") {
				t.Errorf("the problem is %q, want %q", p, c.problem)
			}
			save(clock)
			host.set(0)
			wantOff(t, "with the host's clock repaired, Now", restart(0).Now(), 0)
		})
	}
}

func TestLatest_GoesBackOnlyForACorrectionAndReportsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, host := filepath.Join(t.TempDir(), "clock"), new(skewedHost)
		clock := New(host)
		clock.compare(t.Context(), &fakeHome{})
		const restarted, running = true, false
		for _, c := range []struct {
			restart    bool
			skew, want time.Duration
			problem    string
		}{
			{restarted, 200 * day, 200 * day, "jumped"},
			{restarted, 200*day - time.Hour, 200 * day, "before a restart"},
			{restarted, 3 * time.Hour, 3 * time.Hour, "gone back"},
			{restarted, -30 * year, 3 * time.Hour, "may accept tokens that expired"},
			{running, time.Hour, 3 * time.Hour, "before a restart"}, // the host restores a time that it has saved
			{restarted, 9 * year, 3 * time.Hour, "may accept tokens that expired"},
			{running, time.Hour, time.Hour, "gone back"},
			{restarted, time.Minute, time.Hour, "before a restart"},
			{running, time.Minute - 10*time.Second, time.Minute - 10*time.Second, "gone back"},
			{running, time.Minute, time.Minute, "gone back"},
			{restarted, time.Minute, time.Minute, ""},
		} {
			if err := clock.Save(path, true, true); err != nil {
				t.Fatal(err)
			}
			host.set(c.skew)
			if c.restart {
				clock = New(host)
				clock.Load(path)
			}
			wantOff(t, "Latest", clock.Latest(), c.want)
			if p := clock.Problem(); !strings.Contains(p, c.problem) || (p == "") != (c.problem == "") {
				t.Errorf("with a skew of %v, the problem is %q, want %q", c.skew, p, c.problem)
			}
		}
		clock.compare(t.Context(), &fakeHome{})
		wantOff(t, "Latest", clock.Latest(), 0)
	})
}

func TestLatest_FollowsACorrectedClockButNotBelowTheMeasuredTime(t *testing.T) {
	for _, ahead := range []time.Duration{time.Hour, 23 * time.Hour, 200 * day} {
		for _, corrected := range []time.Duration{time.Minute, 0, -time.Second, -time.Hour} {
			synctest.Test(t, func(t *testing.T) {
				path, host := filepath.Join(t.TempDir(), "clock"), new(skewedHost)
				clock := New(host)
				clock.compare(t.Context(), &fakeHome{})
				proven := time.Now()
				restart := func() {
					time.Sleep(time.Hour)
					if err := clock.Save(path, true, false); err != nil {
						t.Fatal(err)
					}
					clock = New(host)
					clock.Load(path)
					clock.Seed(proven, proven)
				}
				restart()
				host.set(ahead)
				restart()
				wantOff(t, "before the correction, Latest", clock.Latest(), ahead)
				host.set(corrected)
				wantOff(t, "after the correction, Latest", clock.Latest(), max(corrected, 0))
				restart()
				wantOff(t, "after a restart, Latest", clock.Latest(), max(corrected, 0))
			})
		}
	}
}

func TestLoad_KeepsTheErrorThatTheHomeSiteHasMeasured(t *testing.T) {
	const off = 2 * time.Hour
	for _, c := range []struct {
		measured, skew, want time.Duration
		problem              string
	}{
		{9 * time.Hour, 9 * time.Hour, 0, "9 hours ahead"},
		{60 * day, 60 * day, 0, "60 days ahead"},
		{9 * year, 9 * year, 0, "9 years ahead"},
		{9 * time.Hour, 6 * time.Hour, -off, "8 hours ahead"},
		{9 * time.Hour, 0, -off, "may accept tokens"},
		{60 * day, 0, 0, ""}, // corrected while the node was off
		{60 * day, 58 * day, 58 * day, "jumped about 58 days"},
		{-time.Hour, -time.Hour, -time.Hour, "was about 60 minutes behind"},
	} {
		synctest.Test(t, func(t *testing.T) {
			path, host := filepath.Join(t.TempDir(), "clock"), new(skewedHost)
			host.set(c.measured)
			clock := New(host)
			clock.compare(t.Context(), &fakeHome{})
			for _, off := range []time.Duration{off, 0} {
				if err := clock.Save(path, true, false); err != nil {
					t.Fatal(err)
				}
				time.Sleep(off)
				host.set(c.skew)
				clock = New(host)
				clock.Load(path)
				wantOff(t, "Latest", clock.Latest(), c.want)
				if p := clock.Problem(); !strings.Contains(p, c.problem) {
					t.Errorf("the problem is %q, want %q", p, c.problem)
				}
			}
			host.set(-10 * time.Second)
			wantOff(t, "with the clock set by hand, Latest", clock.Latest(), -10*time.Second)
		})
	}
}

func TestLoad_CountsTheDaysWithoutPowerOnACorrectedClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, host := filepath.Join(t.TempDir(), "clock"), new(skewedHost)
		host.set(60 * day)
		clock := New(host)
		clock.compare(t.Context(), &fakeHome{})
		if err := clock.Save(path, true, false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * day)
		host.set(0)
		clock = New(host)
		clock.Load(path)
		wantOff(t, "Latest", clock.Latest(), 0)
	})
}

func TestProblem_ReportsAJumpOfARunningHost(t *testing.T) {
	host := new(skewedHost)
	clock := New(host)
	clock.compare(t.Context(), &fakeHome{})
	host.set(3 * time.Hour)
	if p := clock.Problem(); !strings.Contains(p, "jumped about 3 hours") {
		t.Errorf("the problem is %q", p)
	}
}

func TestFollow_SoonNoticesThatTheLeadersClockWasCorrected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, home := New(new(skewedHost)), new(fakeHome)
		home.set(8 * time.Hour)
		go clock.Follow(t.Context(), home, hclog.NewNullLogger())
		time.Sleep(10 * time.Second)
		home.set(0)
		time.Sleep(25 * time.Second)
		wantOff(t, "Latest", clock.Latest(), 0)
	})
}

func TestExpired_AsksForASyncAgainAfterTheClockWasCorrected(t *testing.T) {
	clock := New(new(skewedHost))
	clock.Expired(time.Now().Add(day))
	<-clock.Urgent()
	if err := clock.Save(filepath.Join(t.TempDir(), "clock"), true, false); err != nil {
		t.Fatal(err)
	}
	clock.Expired(time.Now())
	if len(clock.Urgent()) == 0 {
		t.Error("no sync was requested")
	}
}

func TestFollow_CorrectsEveryJumpAndIsOtherwiseQuiet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host, home := new(skewedHost), new(fakeHome)
		clock := New(host)
		go clock.Follow(t.Context(), home, hclog.NewNullLogger())
		for _, skew := range []time.Duration{-30 * year, 3 * day, -time.Hour, 0} {
			host.set(skew)
			time.Sleep(2 * pollPeriod)
			wantOff(t, "Now", clock.Now(), 0)
			if clock.Correction() != -skew {
				t.Errorf("the correction is %v for a skew of %v", clock.Correction(), skew)
			}
		}
		home.asked.Store(0)
		time.Sleep(comparePeriod * 3 / 2)
		if home.asked.Load() != 1 {
			t.Errorf("asked %d times, want 1", home.asked.Load())
		}
	})
}

func TestEarliest_UsesTheHostsClockIfHomeCannotTellTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := New(new(skewedHost))
		clock.Seed(time.Now().Add(-2*year), time.Time{}) // an idle cluster
		wantOff(t, "Now", clock.Now(), 0)
		clock.compare(t.Context(), &fakeHome{err: errors.New("unknown method")})
		wantOff(t, "Earliest", clock.Earliest(), 0)
	})
}

func TestSet_IgnoresAHomeSiteThatHasGoneBackInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := New(new(skewedHost))
		clock.compare(t.Context(), &fakeHome{})
		r, _ := clock.Measure(func() (time.Time, error) { return time.Unix(60, 0), nil })
		clock.Set(r)
		wantOff(t, "Now", clock.Now(), 0)
	})
}

func TestSet_FollowsACorrectionAtHomeIfTheHostIsKnownToBeAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host, home, path := new(skewedHost), new(fakeHome), filepath.Join(t.TempDir(), "clock")
		host.set(5 * year)
		home.set(25 * day)
		running, restarted := New(host), New(host)
		running.compare(t.Context(), home)
		if err := running.Save(path, true, false); err != nil {
			t.Fatal(err)
		}
		restarted.Load(path)
		home.set(0)
		for what, clock := range map[string]*Clock{"a running node": running, "a restarted node": restarted} {
			clock.compare(t.Context(), home)
			wantOff(t, what, clock.Now(), 0)
		}
	})
}

func TestLoad_ReadsTheReleasedFormatAndIgnoresCorruption(t *testing.T) {
	sample, _ := hex.DecodeString("ad1ee5a1" + "000001a000000000" + "000001a000001000")
	synctest.Test(t, func(t *testing.T) {
		for _, want := range []time.Time{time.UnixMilli(0x1a000001000), time.Now()} {
			path, clock := filepath.Join(t.TempDir(), "clock"), New(new(skewedHost))
			if err := os.WriteFile(path, sample, 0o600); err != nil {
				t.Fatal(err)
			}
			clock.Load(path)
			if !clock.Now().Equal(want) {
				t.Errorf("got %v, want %v", clock.Now(), want)
			}
			sample[9] ^= 1
		}
	})
}

func TestSeed_AdvancesARecordThatCouldNotBeWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, host := filepath.Join(t.TempDir(), "clock"), new(skewedHost)
		clock := New(host)
		clock.compare(t.Context(), &fakeHome{})
		if err := clock.Save(path, true, true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * day)
		for _, skew := range []time.Duration{-30 * year, -20 * day, -time.Hour} {
			host.set(skew)
			clock = New(host)
			clock.Load(path)
			clock.Seed(time.Now().Add(-2*day), time.Now())
			wantOff(t, "Latest", clock.Latest(), 0)
		}
	})
}

func TestSave_CarriesADayOfEachUnconfirmedJumpIntoAStartWithAnImpossibleClock(t *testing.T) {
	for name, c := range map[string]struct {
		skews   []time.Duration // one for each start
		problem string          // after the last of them
		want    time.Duration
	}{
		"one jump":        {[]time.Duration{200 * day}, "jumped about 200 days ahead", day},
		"then a restart":  {[]time.Duration{200 * day, 200 * day}, "jumped about 200 days ahead", day},
		"then corrected":  {[]time.Duration{200 * day, 0}, "gone back", 0},
		"off every night": {[]time.Duration{day / 2, day, 3 * day / 2, 2 * day}, "", 2 * day},
		"off for 3 days":  {[]time.Duration{3 * day}, "", day},
	} {
		synctest.Test(t, func(t *testing.T) {
			path, host := filepath.Join(t.TempDir(), "clock"), new(skewedHost)
			clock := New(host)
			clock.compare(t.Context(), &fakeHome{})
			restart := func(skew time.Duration) {
				for range 2 {
					if err := clock.Save(path, true, false); err != nil {
						t.Fatal(err)
					}
				}
				host.set(skew)
				clock = New(host)
				clock.Load(path)
			}
			for _, skew := range c.skews {
				restart(skew)
			}
			if p := clock.Problem(); !strings.Contains(p, c.problem) || (p == "") != (c.problem == "") {
				t.Errorf("%s: the problem is %q, want %q", name, p, c.problem)
			}
			for _, skew := range []time.Duration{-30 * year, -30 * year, 9 * year} {
				restart(skew)
				wantOff(t, name+": Latest", clock.Latest(), c.want)
			}
		})
	}
}

func TestLatest_IgnoresALongJumpThatTheMonotonicClockContradicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, host := filepath.Join(t.TempDir(), "clock"), new(skewedHost)
		clock := New(host)
		clock.compare(t.Context(), &fakeHome{})
		host.set(time.Hour)
		wantOff(t, "after a pause of the machine, Latest", clock.Latest(), time.Hour)
		host.set(200 * day)
		if err := clock.Save(path, true, false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * day)
		wantOff(t, "after a jump, Latest", clock.Latest(), 0)
		clock = New(host)
		clock.Load(path)
		wantOff(t, "after a restart, Latest", clock.Latest(), 200*day)
	})
}

func TestFollow_UsesALeaderThatJumpsAheadOnlyToConnect(t *testing.T) {
	for _, jump := range []time.Duration{time.Hour, 400 * day} {
		synctest.Test(t, func(t *testing.T) {
			path, host, home := filepath.Join(t.TempDir(), "clock"), new(skewedHost), new(fakeHome)
			clock, restarted := New(host), New(host)
			linked, cut := context.WithCancel(t.Context())
			go clock.Follow(linked, home, hclog.NewNullLogger())
			time.Sleep(time.Minute)
			home.set(jump)
			time.Sleep(5 * comparePeriod)
			wantOff(t, "Now", clock.Now(), jump)
			wantOff(t, "Latest", clock.Latest(), 0)
			wantOff(t, "Earliest", clock.Earliest(), 0)
			if p := clock.Problem(); !strings.HasPrefix(p, "a clock at the home site") {
				t.Errorf("the problem is %q", p)
			}
			if err := clock.Save(path, true, false); err != nil {
				t.Fatal(err)
			}
			restarted.Load(path)
			wantOff(t, "after a restart, Latest", restarted.Latest(), 0)
			cut()
			time.Sleep(5 * time.Minute)
			wantOff(t, "without a link, Now", clock.Now(), 0)
			host.set(jump) // the leader was right
			clock.compare(t.Context(), home)
			wantOff(t, "with the host's clock set, Latest", clock.Latest(), jump)
		})
	}
}

func TestSet_FollowsTheLeaderAheadAfterDriftOrACorrection(t *testing.T) {
	for name, c := range map[string]struct{ host, home, outage time.Duration }{
		"drift":           {-10 * time.Minute, -10 * time.Minute, 60 * day},
		"home was behind": {-5 * time.Minute, -8 * time.Hour, 0},
		"host is not set": {-30 * year, -8 * time.Hour, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			host, home := new(skewedHost), new(fakeHome)
			host.set(c.host)
			home.set(c.home)
			clock := New(host)
			clock.compare(t.Context(), home)
			time.Sleep(c.outage)
			clock.compare(t.Context(), &fakeHome{})
			wantOff(t, name, clock.Latest(), 0)
		})
	}
}

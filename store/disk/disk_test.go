package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
)

// An operation is still timed after later, overlapping operations have finished.
func TestLook_ReportsOldestOperation(t *testing.T) {
	d := New(t.TempDir(), hclog.NewNullLogger(), nil)
	d.limits.Store(&Limits{Stall: time.Millisecond, Reserve: 1})
	first := d.Begin("the first", Urgent)
	d.Begin("the second", Urgent)()
	time.Sleep(2 * time.Millisecond)
	if v := d.Look(); v.State != command.DiskStalled || v.Call != "the first" {
		t.Errorf("%+v", v)
	}
	slow := d.Begin("moves much", Background)
	first()
	if v := d.Look(); v.State == command.DiskStalled {
		t.Errorf("a call that may take longer counts as one that hangs: %+v", v)
	}
	slow()
}

// An operation with many steps counts as stalled only when a single step takes too long.
func TestBeginSteps_LimitsEachStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(t.TempDir(), hclog.NewNullLogger(), nil)
		step, end := d.BeginSteps("much", Urgent)
		for range 10 {
			time.Sleep(time.Second)
			if v := d.Look(); v.State != command.DiskOK {
				t.Errorf("while it gets on: %+v", v)
			}
			step()
		}
		time.Sleep(2 * time.Second)
		if v := d.Look(); v.State != command.DiskStalled || v.Stalled != 2*time.Second {
			t.Errorf("when it does not: %+v", v)
		}
		end()
		if v := d.Look(); v.State != command.DiskOK || v.Stalled != 0 {
			t.Errorf("afterwards: %+v", v)
		}
	})
}

func TestTimed_AllowsMoreTimeForLargeWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(t.TempDir(), hclog.NewNullLogger(), nil)
		for range 4 {
			end := d.Timed("append a large value", 32<<20)
			time.Sleep(2 * time.Second) // 16 MiB/s
			if v := d.Look(); v.State != command.DiskOK {
				t.Errorf("while 32 MiB are written: %+v", v)
			}
			end()
		}
		if v := d.Look(); v.State != command.DiskOK {
			t.Errorf("after large values: %+v", v)
		}
		end := d.Timed("append a small one", 100)
		time.Sleep(2 * time.Second)
		if v := d.Look(); v.State != command.DiskStalled {
			t.Errorf("while 100 bytes take as long: %+v", v)
		}
		end()
	})
}

func TestLatency_TracksRecentSamples(t *testing.T) {
	var l latency
	for range 4 * latencyMemory {
		l.add(300 * time.Millisecond)
	}
	if m := l.mean(); m < 250*time.Millisecond {
		t.Errorf("mean %v after many slow ones", m)
	}
	l.add(3 * time.Second)
	if m := l.mean(); m > 400*time.Millisecond {
		t.Errorf("mean %v after a single long one", m)
	}
	for range 4 * latencyMemory {
		l.add(time.Millisecond)
	}
	if m := l.mean(); m > 20*time.Millisecond {
		t.Errorf("mean %v after many quick ones", m)
	}
	l.at = time.Now().Add(-2 * latencyLife)
	if m := l.mean(); m != 0 {
		t.Errorf("mean %v though it is long ago", m)
	}
}

// diskWithFree returns a Disk with a 16 MiB reserve, whose free space is *free minus the ballast
// file.
func diskWithFree(t *testing.T, free *uint64) *Disk {
	t.Helper()
	path := t.TempDir()
	d := New(path, hclog.NewNullLogger(), nil)
	d.Space = func(string) (uint64, error) {
		left := *free
		if _, err := os.Stat(filepath.Join(path, BallastName)); err == nil {
			left -= 4 << 20
		}
		return left, nil
	}
	d.SetLimits(Limits{Reserve: 16 << 20})
	d.watched.Store(true) // without starting the background checks
	return d
}

// Measuring the free space for every append would cost more than everything else except the sync.
func TestCheckSpace_CachesMeasurementBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(t.TempDir(), hclog.NewNullLogger(), nil)
		free, asked := uint64(1<<40), 0
		d.Space = func(string) (uint64, error) { asked++; return free, nil }
		for range 100 {
			if err := d.CheckSpace(); err != nil {
				t.Fatal(err)
			}
		}
		if asked != 1 {
			t.Errorf("the system was asked %d times at once", asked)
		}
		free = 0
		time.Sleep(spaceCacheTTL)
		for range 2 {
			if err := d.CheckSpace(); !errors.Is(err, ErrNoSpace) {
				t.Errorf("%v later: %v", spaceCacheTTL, err)
			}
		}
		free = 1 << 40
		if err := d.CheckSpace(); err != nil {
			t.Errorf("with space again: %v", err)
		}
	})
}

// As space runs out, the disk first counts as full, then the ballast is deleted, and only then are
// appends rejected. Everything recovers once space is available.
func TestBallast_IsDeletedWhenFullAndRecreated(t *testing.T) {
	free := uint64(100 << 20)
	d := diskWithFree(t, &free)
	has := func() bool { _, err := os.Stat(filepath.Join(d.path, BallastName)); return err == nil }
	d.Check()
	if v := d.Look(); v.State != command.DiskOK || !has() {
		t.Fatalf("with space: %+v, ballast %v", v, has())
	}
	free = (16+4)<<20 - 1
	d.Check()
	if v := d.Look(); v.State != command.DiskFull || !has() {
		t.Errorf("below the reserve: %+v, ballast %v", v, has())
	}
	if err := d.CheckSpace(); err != nil {
		t.Errorf("a delete finds no room: %v", err)
	}
	free = (2+4)<<20 - 1
	if err := d.CheckSpace(); err != nil || has() {
		t.Errorf("at the floor: %v, ballast %v", err, has())
	}
	d.Check()
	if has() {
		t.Error("the ballast is made again without room for it")
	}
	free = 2<<20 - 1
	if err := d.CheckSpace(); !errors.Is(err, ErrNoSpace) {
		t.Errorf("below the floor: %v", err)
	}
	free = (16 + 4) << 20
	d.Check()
	if v := d.Look(); v.State != command.DiskFull {
		t.Errorf("only just at the reserve again: %+v", v)
	}
	free = (18 + 4) << 20
	d.Check()
	if v := d.Look(); v.State != command.DiskOK || !has() {
		t.Errorf("with space again: %+v, ballast %v", v, has())
	}
}

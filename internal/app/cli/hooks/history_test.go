package hooks

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func begin(y *History[int], name string) {
	y.Begin(Version[int]{Digest: name, ID: name}, y.Current.ID != "")
}

func TestHistory_BoundsTheRetries(t *testing.T) {
	for later, want := range map[error]int{nil: maxRetries, io.EOF: maxProbes} {
		synctest.Test(t, func(t *testing.T) {
			h, y, tries := &Hooks{health: "x", revertWithin: time.Hour}, &History[int]{}, 0
			for begin(y, "old"); tries == 0 || y.RetryDue() && tries < 100; tries++ {
				begin(y, "new")
				y.Conclude(h, io.EOF)
				if y.Conclude(h, io.EOF); y.RetryDue() || y.Current.ID != "old" {
					t.Fatalf("at the start of the outage: %+v", y)
				}
				time.Sleep(24 * time.Hour)
				y.Conclude(h, later)
			}
			if tries != 1+want {
				t.Errorf("with the result %v, there were %d tries", later, tries)
			}
		})
	}
}

func TestHistory_GoesBackToTheLastVersionThatOutlivedItsProbation(t *testing.T) {
	for gap, want := range map[time.Duration]string{time.Second: "11", 25 * time.Minute: "16", 2 * time.Hour: "18"} {
		synctest.Test(t, func(t *testing.T) {
			h, y := &Hooks{health: "x", revertWithin: time.Hour}, &History[int]{}
			for i := range 20 {
				time.Sleep(gap)
				begin(y, fmt.Sprint(i))
				y.Conclude(h, nil)
			}
			for _, want := range []string{"18", want, want} {
				if y.Conclude(h, io.EOF); y.Current.ID != want {
					t.Errorf("with a change every %v: got %s, want %s", gap, y.Current.ID, want)
				}
			}
		})
	}
}

func TestHistory_RetriesAVersionThatWasHealthyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, y := &Hooks{health: "x", revertWithin: time.Hour}, &History[int]{}
		begin(y, "old")
		for _, want := range []bool{true, false} {
			begin(y, "new")
			for _, result := range []error{nil, io.EOF, nil, io.EOF, nil} {
				time.Sleep(time.Minute)
				if y.Conclude(h, result); y.RetryDue() {
					t.Fatalf("a retry is due before a minute of health: %+v", y)
				}
			}
			if time.Sleep(time.Minute); y.RetryDue() != want {
				t.Fatalf("RetryDue is not %v: %+v", want, y)
			}
		}
	})
}

func TestHistory_CanUndoAReturnToContentsOfLongAgo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, y := &Hooks{health: "x", revertWithin: time.Hour}, &History[int]{}
		begin(y, "off")
		begin(y, "on")
		time.Sleep(24 * time.Hour)
		y.Conclude(h, nil)
		begin(y, "off")
		if y.Conclude(h, io.EOF); y.Current.ID != "on" {
			t.Errorf("the failed version stays: %+v", y)
		}
	})
}

func TestHistory_ForgetsUntestedFilesOnceAVersionHasWorked(t *testing.T) {
	h, y := &Hooks{health: "x", revertWithin: time.Hour}, &History[int]{}
	for _, name := range []string{"1", "2"} {
		y.Begin(Version[int]{Digest: name, ID: name, Layers: []string{name}}, true)
		y.Conclude(h, nil)
	}
	y.Begin(Version[int]{Digest: "1", ID: "1", Layers: []string{"1"}}, true)
	if y.Conclude(h, io.EOF); y.Current.ID != "1" {
		t.Errorf("an outage during the rollback has brought back %+v", y.Current)
	}
}

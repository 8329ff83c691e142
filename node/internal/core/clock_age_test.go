package core

import (
	"testing"
	"time"
)

func TestInstantAge_UsesClockThatAdvancedMore(t *testing.T) {
	wall := time.Unix(1_000_000, 0)
	at := Instant{Monotonic: 100 * time.Second, Wall: wall}
	for _, c := range []struct {
		name string
		now  Instant
		want time.Duration
	}{
		{"both advanced", Instant{105 * time.Second, wall.Add(5 * time.Second)}, 5 * time.Second},
		{"the steady clock stood still in a suspended host", Instant{100 * time.Second, wall.Add(time.Hour)}, time.Hour},
		{"the wall clock was set back", Instant{103 * time.Second, wall.Add(-time.Hour)}, 3 * time.Second},
	} {
		if got := at.Age(c.now); got != c.want {
			t.Errorf("%s: age %v, want %v", c.name, got, c.want)
		}
	}
}

package transport

import (
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestBandwidthMeter_TellsBandwidthFromLatency(t *testing.T) {
	const size, second = 32_000, time.Second
	for name, tc := range map[string]struct {
		requests               int
		every, took, roundTrip time.Duration
		want                   float64
	}{
		"slow link":              {2, 2 * second, 2 * second, second / 4, size / 2},
		"distant link":           {100, 3 * second, 3 * second, 3 * second, 0},
		"new distant connection": {4, 5 * second, 15 * second, 3 * second, 0},
		"slow and distant link":  {5, 8 * second, 8 * second, 3 * second, size / 8},
		"overlapping requests":   {100, second, 5 * second, second, size},
		"occasional requests":    {100, time.Minute, second, second / 20, size},
	} {
		var m bandwidthMeter
		for i := range time.Duration(tc.requests) {
			m.record(time.Unix(0, 0).Add(i*tc.every), size, tc.took, tc.roundTrip)
		}
		if got := m.perSecond(tc.roundTrip); math.Abs(got-tc.want) > tc.want/20 {
			t.Errorf("%s: got %.0f bytes per second, want %.0f", name, got, tc.want)
		}
	}
}

func TestYieldToLog_WaitsOnlyWhileReplicationIsDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := conn{t: &Transport{ctx: t.Context()}, peer: &peer{}}
		for took, want := range map[time.Duration]time.Duration{time.Second / 2: 0, time.Minute: 2 * time.Second} {
			began := time.Now()
			c.peer.bandwidth.record(began, minAppendBytes, took, 0)
			c.yieldToLog()
			if time.Since(began) != want {
				t.Errorf("after a request of %v, the transfer has waited for %v", took, time.Since(began))
			}
		}
	})
}

func TestWindow_KeepsGrowingOnADistantLink(t *testing.T) {
	const roundTrip = 3 * time.Second
	var w window
	for i := range time.Duration(4) { // each request takes two round trips, and its burst adds a short delay
		at := time.Unix(0, 0).Add(2 * i * roundTrip)
		w.use(at, 2*w.bytes())
		w.adjust(at, roundTrip+200*time.Millisecond, roundTrip, true)
	}
	if got := w.bytes(); got != firstWindow<<4 {
		t.Errorf("the window has %d bytes", got)
	}
}

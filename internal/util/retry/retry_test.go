package retry

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoff_DoublesUpToMaxAndResets(t *testing.T) {
	b := Backoff{Min: 1, Max: 5}
	for i, want := range []time.Duration{1, 2, 4, 5, 5} {
		if got := b.Next(); got != want {
			t.Errorf("delay %d is %d, want %d", i, got, want)
		}
	}
	b.Reset()
	if got := b.Next(); got != 1 {
		t.Errorf("the delay after Reset is %d, want 1", got)
	}
}

func TestSleep_EndsAtTheDelayTheSignalOrTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		closed := make(chan struct{})
		close(closed)
		start := time.Now()
		if !SleepOr(ctx, time.Hour, closed) || time.Since(start) != 0 {
			t.Errorf("a signal ended the sleep after %v, want true at once", time.Since(start))
		}
		if !Sleep(ctx, time.Second) || time.Since(start) != time.Second {
			t.Errorf("the sleep took %v, want true after 1s", time.Since(start))
		}
		if Sleep(ctx, time.Hour) || time.Since(start) != time.Minute {
			t.Errorf("the sleep ended after %v, want false after 1m", time.Since(start))
		}
	})
}

func TestEvery_CallsOncePerPeriodUntilTheContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		calls := 0
		Every(ctx, time.Second, func() { calls++ })
		if calls != 3 {
			t.Errorf("got %d calls, want 3", calls)
		}
	})
}

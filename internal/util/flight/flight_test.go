package flight

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A caller must never get the result of a run that started before its call, because an earlier
// leadership round proves nothing for its read.
func TestGroup_ReturnsRunStartedAfterCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Group[time.Time]
		run := func() (time.Time, error) {
			began := time.Now()
			time.Sleep(10 * time.Millisecond)
			return began, nil
		}
		var wg sync.WaitGroup
		for i := range 50 {
			wg.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				called := time.Now()
				began, err := f.Do(t.Context(), run)
				if err != nil || began.Before(called) {
					t.Errorf("called at %v, got the run of %v, %v", called, began, err)
				}
			})
		}
		wg.Wait()
	})
}

func TestGroup_SharesRunsAmongWaitingCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Group[int]
		var runs atomic.Int64
		run := func() (int, error) {
			time.Sleep(time.Millisecond)
			return int(runs.Add(1)), nil
		}
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				if _, err := f.Do(t.Context(), run); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if n := runs.Load(); n > 3 {
			t.Errorf("100 callers at one moment took %d runs, want at most 3", n)
		}
	})
}

func TestGroup_ReturnsWhenContextIsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Group[int]
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		ended := make(chan struct{})
		_, err := f.Do(ctx, func() (int, error) {
			defer close(ended)
			time.Sleep(time.Second)
			return 1, nil
		})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("err = %v, want the caller's deadline", err)
		}
		<-ended
	})
}

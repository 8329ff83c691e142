package deadline

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestWithTimeoutCause_BehavesLikeStandardContext(t *testing.T) {
	late, gone := errors.New("late"), errors.New("gone")
	waits := map[string]func(context.Context){
		"Wait":         func(ctx context.Context) { Wait(ctx, nil) },
		"Done":         func(ctx context.Context) { <-ctx.Done() },
		"a child":      func(ctx context.Context) { child, cancel := context.WithCancel(ctx); defer cancel(); <-child.Done() },
		"a lazy child": func(ctx context.Context) { child, cancel := WithCancel(ctx); defer cancel(); Wait(child, nil) },
		"Cause": func(ctx context.Context) {
			for ; context.Cause(ctx) == nil; synctest.Wait() {
				time.Sleep(time.Millisecond)
			}
		},
	}
	for name, wait := range waits {
		synctest.Test(t, func(t *testing.T) {
			var s Source
			for _, limit := range []time.Duration{0, time.Millisecond, alarmAfter, alarmAfter + time.Millisecond, time.Second} {
				for _, parentLimit := range []time.Duration{5 * time.Millisecond, 2 * alarmAfter, time.Hour} {
					outcome := func(with func(context.Context, time.Duration, error) (context.Context, context.CancelFunc)) string {
						began := time.Now()
						parent, end := context.WithTimeoutCause(t.Context(), parentLimit, gone)
						defer end()
						ctx, cancel := with(parent, limit, late)
						defer cancel()
						at, _ := ctx.Deadline()
						wait(ctx)
						return fmt.Sprint(at.Sub(began), time.Since(began), context.Cause(ctx), ctx.Err())
					}
					if got, want := outcome(s.WithTimeoutCause), outcome(context.WithTimeoutCause); got != want {
						t.Errorf("%s, %v within %v: %s, want %s", name, limit, parentLimit, got, want)
					}
				}
			}
		})
	}
}

func TestWait_StartsNoTimerIfQuick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Source
		for range 100 {
			ctx, release := s.WithTimeoutCause(t.Context(), time.Second, nil)
			done := make(chan struct{})
			time.AfterFunc(30*time.Millisecond, func() { close(done) })
			if !Wait(ctx, done) || ctx.Err() != nil {
				t.Fatal("it has ended")
			}
			child, cancel := WithCancel(ctx)
			time.AfterFunc(time.Millisecond, cancel)
			if began := time.Now(); Wait(child, nil) || time.Since(began) != time.Millisecond {
				t.Fatalf("a child has ended after %v", time.Since(began))
			}
			if !ctx.(*lazy).dormant() {
				t.Fatal("it has a timer")
			}
			release()
			if ctx.Err() != context.Canceled {
				t.Fatalf("released: %v", ctx.Err())
			}
		}
	})
}

package node

import (
	"strconv"
	"testing"
	"time"
)

func TestWaiters_AreBoundedAndExpire(t *testing.T) {
	var ws waiters
	now := func() time.Duration { return 0 }
	done := ws.note(lockWaiter{key: "blocked"}, now)
	for i := range 2 * maxWaiters {
		ws.note(lockWaiter{key: strconv.Itoa(i)}, now)(time.Minute)
	}
	if got := ws.list(time.Second); len(got.ByKey) != maxWaiters || !got.Partial {
		t.Errorf("%d are kept, partial: %v", len(got.ByKey), got.Partial)
	}
	if got := ws.list(time.Minute); len(got.ByKey) != 1 || got.Partial {
		t.Errorf("%d are left, partial: %v", len(got.ByKey), got.Partial)
	}
	done(0)
	if got := ws.list(time.Minute); len(got.ByKey) != 0 {
		t.Errorf("%v", got)
	}
}

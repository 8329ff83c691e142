package service

import (
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

func TestWaiters_AreBoundedAndExpire(t *testing.T) {
	var ws WaiterList
	now := func() time.Duration { return 0 }
	done := ws.Note("blocked", nodestatus.Waiter{}, now)
	for i := range 2 * maxWaiters {
		ws.Note(strconv.Itoa(i), nodestatus.Waiter{}, now)(time.Minute)
	}
	if got := ws.List(time.Second); len(got.ByKey) != maxWaiters || !got.Partial {
		t.Errorf("%d are kept, partial: %v", len(got.ByKey), got.Partial)
	}
	if got := ws.List(time.Minute); len(got.ByKey) != 1 || got.Partial {
		t.Errorf("%d are left, partial: %v", len(got.ByKey), got.Partial)
	}
	done(0)
	if got := ws.List(time.Minute); len(got.ByKey) != 0 {
		t.Errorf("%v", got)
	}
}

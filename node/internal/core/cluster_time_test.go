package core

import (
	"testing"
	"time"
)

func TestServiceClock_StopsWhileTheProcessIsFrozen(t *testing.T) {
	var c serviceClock
	c.Confirm(time.Minute, 2*time.Second)
	c.Confirm(time.Minute+time.Second, 2*time.Second)
	if now, confirmed := c.read(time.Hour), c.Confirmed(); now != 3*time.Second || confirmed != time.Second {
		t.Errorf("after the freeze, the clock reads %v with %v confirmed, want 3s and 1s", now, confirmed)
	}
	c.Confirm(time.Hour, 2*time.Second)
	if now := c.read(time.Hour + time.Second); now != 4*time.Second {
		t.Errorf("a second later, the clock reads %v, want 4s", now)
	}
}

package store

import "testing"

func TestArena_StartsWithASmallBlock(t *testing.T) {
	var a arena
	a.copy(make([]byte, 100))
	if cap(a.free) > 4<<10 {
		t.Errorf("a scan of one small record allocates over %d bytes", cap(a.free))
	}
}

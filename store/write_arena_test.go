package store

import "testing"

func TestArena_StartsWithASmallBlock(t *testing.T) {
	var a arena
	if a.copy(make([]byte, 100)); cap(a.free) > 4<<10 {
		t.Errorf("a scan of one small record allocates over %d bytes", cap(a.free))
	}
}

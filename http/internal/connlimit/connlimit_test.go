package connlimit

import "testing"

func TestReserved_AlwaysLeavesSomeDescriptors(t *testing.T) {
	for limit, want := range map[uint64]uint64{100: 50, 300: 100, 1024: 256, 1 << 20: 1024} {
		if got := reserved(limit); got != want {
			t.Errorf("of %d descriptors %d are reserved, want %d", limit, got, want)
		}
	}
}

package jobs

import (
	"strconv"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestWANLimit_KeepsABoundedNumberOfStores(t *testing.T) {
	m := New(Config{WANRate: 1 << 20})
	for i := range maxWANLimits + 1 {
		if m.wanLimit(&command.Endpoint{Addresses: []string{strconv.Itoa(i)}}) == nil {
			t.Fatal("a store has no limit")
		}
	}
	if len(m.wan) > maxWANLimits {
		t.Errorf("%d limits are kept", len(m.wan))
	}
}

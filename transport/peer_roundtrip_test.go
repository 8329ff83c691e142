package transport

import (
	"testing"
	"time"
)

func TestRoundTrip_PingReplacesSlowHandshake(t *testing.T) {
	var p peer
	p.otherSite.Store(true)
	p.noteRoundTrip(2 * time.Second)
	if got := p.roundTrip(); got != 2*time.Second {
		t.Errorf("round trip after the introduction = %v, want 2s", got)
	}
	p.recordPing(time.Millisecond)
	if got := p.roundTrip(); got != time.Millisecond {
		t.Errorf("round trip after a ping = %v, want 1ms", got)
	}
}

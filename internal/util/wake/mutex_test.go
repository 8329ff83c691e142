package wake

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestMutex_LetsVirtualTimePassWhileAGoroutineWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		began := time.Now()
		m.Lock()
		time.AfterFunc(time.Minute, m.Unlock)
		m.RLock()
		defer m.RUnlock()
		if waited := time.Since(began); waited != time.Minute {
			t.Errorf("the reader waited %v, want a minute", waited)
		}
		if m.TryLock() {
			t.Error("TryLock succeeded beside a reader")
		}
	})
}

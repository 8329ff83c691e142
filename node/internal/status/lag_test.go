package status

import (
	"testing"
	"time"
)

func TestLagLog_KeepsOneHour(t *testing.T) {
	var l lagLog
	l.add(lagSample{staleness: map[string]int64{"removed": 1}})
	for i := range int64(lagSamples - 1) {
		l.add(lagSample{time.Unix(i, 0), map[string]int64{"n1": i}})
	}
	l.add(lagSample{staleness: map[string]int64{"new": 7}})
	h := l.History()
	if len(h.Times) != 360 || len(h.Staleness) != 2 || h.Staleness["n1"][5] != 5 || h.Staleness["new"][0] != -1 || h.Staleness["new"][359] != 7 {
		t.Errorf("%v", h)
	}
}

package workload

import (
	"testing"
	"time"
)

func TestLocksCheck_ExcusesARefusalOnlyAfterARestart(t *testing.T) {
	refused := []string{"refused without cause"}
	for name, c := range map[string]struct {
		held    time.Duration   // the request is sent at 60 s
		starts  []time.Duration // as a voter reports them afterwards, every 10 s
		serving bool            // writes succeed until the request
		kinds   []string
	}{
		"just after a restart":           {3500, []time.Duration{56_000}, true, nil},
		"an outage since the restart":    {3500, []time.Duration{10_000}, false, nil},
		"a restart that may hide one":    {3500, []time.Duration{65_000}, true, nil},
		"not held":                       {3200, []time.Duration{56_000}, true, refused},
		"no start time":                  {3500, nil, false, refused},
		"no restart":                     {3500, []time.Duration{-1000}, false, refused},
		"long service since the restart": {3500, []time.Duration{10_000}, true, refused},
		"only a later restart":           {3500, []time.Duration{-1000, 75_000}, false, refused},
	} {
		for _, r := range []struct{ name, op, key string }{
			{"a free lock", "acquire", "locks/release/1"}, {"its own lock", "acquire", aLock}, {"a release", "release", aLock},
		} {
			t.Run(name+"/"+r.name, func(t *testing.T) {
				var m testHistory
				m.op(0, 1, "session", aSession, CreatedSession{"s1", 1})
				m.op(2, 3, "acquire", aHolding, LockResult{OK: true, Index: 2})
				for at := time.Duration(100); c.serving && at < 60_000; at += 100 {
					m.op(at, at+1, "destroy", "another", uint64(3))
				}
				m.op(60_000, 60_000+c.held, r.op, LockRequest{r.key, "s1", "new"}, LockResult{Index: 3})
				for i, start := range c.starts {
					at := time.Duration(70_000 + 10_000*i)
					m.op(at, at+1, "start time", nil, VoterStart{start * time.Millisecond})
				}
				m.addLogs(changed(2, aLock, "held 1", "s1", 1))
				wantAnomalies(t, NewLocks(), m, c.kinds...)
			})
		}
	}
}

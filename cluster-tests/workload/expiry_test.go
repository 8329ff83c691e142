package workload

import (
	"testing"
	"time"
)

func TestExpiryCheck_FindsEachAnomaly(t *testing.T) {
	k := ExpiringKey{"k", time.Second}
	without := func(revision uint64) ExpiryListing { return ExpiryListing{Revision: revision} }
	with := func(modified uint64) ExpiryListing { return ExpiryListing{9, map[string]uint64{"k": modified}} }
	for _, c := range []struct {
		name  string
		make  func(m *testHistory) // after a put that was called at 100 ms, and got revision 5
		kinds []string
	}{
		{"gone on time", func(m *testHistory) { m.op(900, 1100, "last read", nil, without(6)) }, nil},
		{"late, but gone in the end", func(m *testHistory) { m.op(5000, 5001, "read", nil, with(5)) }, nil},
		{"a stale read from before the put", func(m *testHistory) { m.op(300, 301, "read", nil, without(4)) }, nil},
		{"a renewal of unknown outcome promises nothing", func(m *testHistory) {
			m.unknown(900, "renew", k)
			m.op(1200, 1201, "renew", k, false)
		}, nil},
		{"a read misses it early", func(m *testHistory) { m.op(900, 1099, "read", nil, without(5)) }, []string{"expired early"}},
		{"a renewal misses it early", func(m *testHistory) { m.op(900, 901, "renew", k, false) }, []string{"expired early"}},
		{"a renewal is ignored", func(m *testHistory) {
			m.op(900, 901, "renew", k, true)
			m.op(1800, 1801, "read", nil, without(7))
		}, []string{"expired early"}},
		{"renewed after it was gone", func(m *testHistory) {
			m.op(1200, 1201, "read", nil, without(6))
			m.op(1300, 1301, "renew", k, true)
		}, []string{"expired early"}},
		{"a renewal is a change", func(m *testHistory) { m.op(300, 301, "read", nil, with(6)) }, []string{"modified"}},
		{"it stays", func(m *testHistory) { m.op(9000, 9001, "last read", nil, with(5)) }, []string{"never expired"}},
		{"a malformed response", func(m *testHistory) { m.op(300, 301, "read", nil, Broken{"?"}) }, []string{"broken answer"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var m testHistory
			m.op(100, 200, "put", k, uint64(5))
			c.make(&m)
			wantAnomalies(t, NewExpiry(), m, c.kinds...)
		})
	}
}

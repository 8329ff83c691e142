package workload

import "testing"

func TestIncrementsCheck_FindsEachAnomaly(t *testing.T) {
	by := func(id string, delta int64) Increment { return Increment{ID: id, Key: "k", Delta: delta, Max: 3} }
	for _, c := range []struct {
		name  string
		make  func(m *testHistory) // after the increment "a", which returned 1 at revision 5 and at 20 ms
		kinds []string
	}{
		{"repeated, continued and rejected", func(m *testHistory) {
			m.op(30, 31, "incr", by("b", 1), Incremented{true, 2, 6})
			m.op(32, 33, "incr", by("a", 1), Incremented{true, 1, 5})
			m.op(34, 35, "incr", by("c", 2), Incremented{Revision: 6})
			m.op(36, 37, "last read", nil, CounterValues{"k": 2})
		}, nil},
		{"an earlier attempt took effect", func(m *testHistory) {
			m.unknown(21, "incr", by("b", 1))
			m.op(30, 31, "incr", by("c", 1), Incremented{true, 3, 7})
			m.op(40, 41, "incr", by("b", 1), Incremented{true, 2, 6})
		}, nil},
		{"an open increment explains a gap", func(m *testHistory) {
			m.unknown(21, "incr", by("b", 1))
			m.op(30, 31, "incr", by("c", 1), Incremented{true, 3, 7})
		}, nil},
		{"a repetition counts again", func(m *testHistory) { m.op(30, 31, "incr", by("a", 1), Incremented{true, 2, 6}) }, []string{"another answer"}},
		{"a number is drawn twice", func(m *testHistory) { m.op(30, 31, "incr", by("b", 1), Incremented{true, 1, 6}) }, []string{"not exactly once"}},
		{"a retry counts again", func(m *testHistory) {
			m.unknown(21, "incr", by("b", 1))
			m.op(30, 31, "incr", by("b", 1), Incremented{true, 3, 7})
		}, []string{"not exactly once"}},
		{"a later one comes first", func(m *testHistory) { m.op(30, 31, "incr", by("b", -1), Incremented{Revision: 4}) }, []string{"against real time"}},
		{"a bound is ignored", func(m *testHistory) { m.op(30, 31, "incr", by("b", 3), Incremented{true, 4, 6}) }, []string{"out of bounds"}},
		{"a bound is too tight", func(m *testHistory) { m.op(30, 31, "incr", by("b", 2), Incremented{Revision: 6}) }, []string{"rejected within bounds"}},
		{"the last one is lost", func(m *testHistory) { m.op(30, 31, "last read", nil, CounterValues{}) }, []string{"wrong final value"}},
		{"a malformed response", func(m *testHistory) { m.op(30, 31, "incr", by("b", 1), Broken{"?"}) }, []string{"broken answer"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var m testHistory
			m.op(10, 20, "incr", by("a", 1), Incremented{true, 1, 5})
			c.make(&m)
			wantAnomalies(t, NewIncrements(), m, c.kinds...)
		})
	}
}

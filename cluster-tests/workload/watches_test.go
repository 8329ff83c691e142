package workload

import (
	"fmt"
	"testing"
	"time"
)

const aKey, aDir = "watches/0/0", "watches/0/"

// waited adds a blocking query at n1.
func (m *testHistory) waited(call, ret time.Duration, in Wait, index, applied uint64, entries ...Change) {
	seen := WaitResult{Index: index, Applied: applied}
	for _, c := range entries {
		seen.Entries = append(seen.Entries, c.KV)
	}
	m.op(call, ret, "wait", in, seen)
}

func TestWatchesCheck_FindsEachAnomaly(t *testing.T) {
	local := func(target string, index uint64) Wait { return Wait{target, stale, index, time.Minute} }
	one, two := changed(2, aKey, "0.0", "", 0), changed(4, aKey, "0.1", "", 0)
	// One key is written at indexes 2 and 4, another key under the same prefix at 3, and an
	// unrelated key at 20.
	other := changed(3, "watches/0/1", "0.2", "", 0)
	log := []Change{one, other, two, changed(20, "watches/1/0", "0.3", "", 0)}
	written := func(m *testHistory) {
		m.op(0, 1, "edit", []Edit{{Target: aKey, Value: "0.0"}}, uint64(2))
		m.op(2, 3, "edit", []Edit{{Target: "watches/0/1", Value: "0.2"}}, uint64(3))
		m.op(4, 5, "edit", []Edit{{Target: aKey, Value: "0.1"}}, uint64(4))
		m.op(9_000, 9_001, "edit", []Edit{{Target: "watches/1/0", Value: "0.3"}}, uint64(20))
	}
	for _, c := range []struct {
		name  string
		make  func(m *testHistory)
		kinds []string
	}{
		{"woken with what it waited for", func(m *testHistory) {
			m.waited(1, 2, local(aKey, 0), 2, 2, one)
			m.waited(2, 6, local(aKey, 2), 4, 4, two)
			m.waited(7, 8, local(aDir, 2), 4, 4, two, other)
		}, nil},
		{"a node that lags", func(m *testHistory) { m.waited(9_500, 9_501, local(aDir, 0), 3, 3, one, other) }, nil},
		{"nothing happened in time", func(m *testHistory) { m.waited(6, 8_000, local(aKey, 4), 4, 15, two) }, nil},
		{"the index of now with the value of before", func(m *testHistory) { m.waited(5, 6, local(aKey, 1), 4, 4, one) }, []string{"not the state it says"}},
		{"the value of before with the state of now", func(m *testHistory) { m.waited(5, 6, local(aKey, 1), 2, 4, one) }, []string{"not the state it says"}},
		{"an index above the last change", func(m *testHistory) { m.waited(5, 6, local(aDir, 1), 9, 9, two, other) }, []string{"not the state it says"}},
		{"an index of a missing key is that of all keys", func(m *testHistory) { m.waited(5, 6, local("watches/0/9", 1), 9, 9) }, nil},
		{"a list with a hole", func(m *testHistory) { m.waited(5, 6, local(aDir, 1), 4, 4, two) }, []string{"not the state it says"}},
		{"a node that goes back", func(m *testHistory) {
			m.waited(5, 6, local(aKey, 0), 4, 4, two)
			m.waited(7, 8, local(aKey, 0), 2, 3, one)
		}, []string{"node goes back"}},
		{"answers that crossed", func(m *testHistory) {
			m.waited(5, 8, local(aKey, 0), 4, 4, two)
			m.waited(7, 9, local(aKey, 0), 2, 3, one)
		}, nil},
		{"a consistent read that misses something", func(m *testHistory) {
			m.waited(10, 11, Wait{aKey, consistent, 0, 0}, 2, 3, one)
		}, []string{"read of the past"}},
		{"a default read that misses something", func(m *testHistory) { m.waited(10, 11, Wait{aKey, byDefault, 0, 0}, 2, 3, one) }, []string{"read of the past"}},
		{"asleep while the node tells others", func(m *testHistory) {
			m.waited(3, 9_500, local(aKey, 2), 4, 20, two)
			m.waited(5, 6, local(aDir, 0), 4, 4, two, other)
			m.waited(3_200, 3_201, local(aDir, 0), 4, 4, two, other)
		}, []string{"missed wake-up"}},
		{"a node that stood still", func(m *testHistory) {
			m.waited(3, 9_500, local(aKey, 2), 4, 20, two)
			m.waited(5, 6, local(aDir, 0), 4, 4, two, other)
			m.waited(3_200, 8_800, local(aDir, 0), 4, 4, two, other)
		}, nil},
		{"an answer that was long under way", func(m *testHistory) {
			m.waited(3, 9_500, local(aKey, 2), 4, 4, two)
			m.waited(5, 6, local(aDir, 0), 4, 4, two, other)
			m.waited(3_200, 3_201, local(aDir, 0), 4, 4, two, other)
		}, nil},
		{"a delete of nothing long after, answered with what was last", func(m *testHistory) {
			m.waited(3, 6, local(aKey, 2), 4, 4, two)
			m.waited(5, 6, local(aDir, 0), 4, 4, two, other)
			m.waited(3_200, 3_201, local(aDir, 0), 4, 4, two, other)
			m.op(9_000, 9_001, "edit", []Edit{{Target: watchKey(1, 2), Delete: true}}, uint64(4))
		}, nil},
		{"never woken at all", func(m *testHistory) { m.op(60_000, 120_000, "last", aKey, false) }, []string{"never woken"}},
		{"a write that is lost", func(m *testHistory) { m.op(5, 6, "edit", []Edit{{Target: aKey, Value: "1.0"}}, uint64(5)) }, []string{"lost"}},
		{"a delete that is lost", func(m *testHistory) { m.op(5, 6, "edit", []Edit{{Target: aDir, Delete: true}}, uint64(5)) }, []string{"lost"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var m testHistory
			written(&m)
			c.make(&m)
			m.addLogs(log...)
			wantAnomalies(t, NewWatches(), m, c.kinds...)
		})
	}
}

func longWatchesHistory() testHistory {
	var m testHistory
	var log []Change
	for i := range 10_000 {
		at, index := time.Duration(10*i), uint64(i+2)
		c := changed(index, watchKey(i%watchDirs, i%watchKeys), fmt.Sprint("0.", i), "", 0)
		log = append(log, c)
		m.op(at, at+1, "edit", []Edit{{Target: c.KV.Key, Value: fmt.Sprint("0.", i)}}, index)
		m.waited(at+2, at+3, Wait{c.KV.Key, stale, index - 1, time.Minute}, index, index, c)
	}
	m.addLogs(log...)
	return m
}

func TestWatchesCheck_HandlesLongHistories(t *testing.T) {
	wantAnomalies(t, NewWatches(), longWatchesHistory())
}

func BenchmarkWatchesCheck(b *testing.B) { benchmarkCheck(b, NewWatches(), longWatchesHistory()) }

func TestWatchesCheck_BoundsAHoldBack(t *testing.T) {
	one, two := changed(2, aKey, "0.0", "", 0), changed(4, aKey, "0.1", "", 0)
	missed := []string{"missed wake-up"}
	for name, c := range map[string]struct {
		// The query waits for the second change. Meanwhile another client reads it every second.
		woken, behindUntil time.Duration
		kinds              []string
	}{
		"for the longest hold":      {7_000, 90_000, nil},
		"beyond the longest hold":   {9_000, 90_000, missed},
		"at a node that is in sync": {7_000, 0, missed},
	} {
		t.Run(name, func(t *testing.T) {
			result := func(at time.Duration, applied uint64) WaitResult {
				return WaitResult{4, applied, []Entry{two.KV}, at < c.behindUntil}
			}
			var m testHistory
			m.op(0, 1, "edit", []Edit{{Target: aKey, Value: "0.0"}}, uint64(2))
			m.op(3, c.woken, "wait", Wait{aKey, stale, 2, time.Minute}, result(c.woken, 20))
			m.op(4, 5, "edit", []Edit{{Target: aKey, Value: "0.1"}}, uint64(4))
			for at := time.Duration(10); at < c.woken; at += 1000 {
				m.op(at, at+1, "wait", Wait{aKey, stale, 0, time.Minute}, result(at, 4))
			}
			m.op(c.woken-2, c.woken-1, "edit", []Edit{{Target: "watches/1/0", Value: "0.2"}}, uint64(20))
			m.addLogs(one, two, changed(20, "watches/1/0", "0.2", "", 0))
			wantAnomalies(t, NewWatches(), m, c.kinds...)
		})
	}
}

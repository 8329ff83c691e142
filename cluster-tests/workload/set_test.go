package workload

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestSetCheck_FindsEachAnomaly(t *testing.T) {
	for _, c := range []struct {
		name  string
		make  func(m *testHistory)
		kinds []string
	}{
		{"nothing", func(m *testHistory) {}, nil},
		{"added and read", func(m *testHistory) { m.op(0, 1, "add", 1, uint64(5)); m.op(2, 3, "read", nil, []int{1}) }, nil},
		{"a read beside an add sees either", func(m *testHistory) { m.op(0, 4, "add", 1, uint64(5)); m.op(2, 3, "read", nil, []int(nil)) }, nil},
		{"an add of unknown outcome may be there or not", func(m *testHistory) {
			m.unknown(0, "add", 1)
			m.unknown(0, "add", 2)
			m.op(2, 3, "read", nil, []int{2})
		}, nil},
		{"an acknowledged add is gone", func(m *testHistory) { m.op(0, 1, "add", 1, uint64(5)); m.op(2, 3, "read", nil, []int(nil)) }, []string{"lost"}},
		{"a refused add is there", func(m *testHistory) { m.refused(0, 1, "add", 1); m.op(2, 3, "read", nil, []int{1}) }, []string{"refused but there"}},
		{"nobody added it", func(m *testHistory) { m.op(2, 3, "read", nil, []int{1}) }, []string{"out of nothing"}},
		{"seen before it was added", func(m *testHistory) { m.op(2, 3, "read", nil, []int{1}); m.op(4, 5, "add", 1, uint64(5)) }, []string{"read of the future"}},
		{"an answer that breaks the API", func(m *testHistory) { m.op(0, 1, "add", 1, Broken{"false"}) }, []string{"broken answer"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var m testHistory
			c.make(&m)
			wantAnomalies(t, NewSet(), m, c.kinds...)
		})
	}
}

func TestSetCheck_HandlesLongHistories(t *testing.T) {
	long.Skip(t)
	var m testHistory
	var numbers []int
	for i := range 15_000 {
		at := time.Duration(4 * i)
		m.op(at, at+1, "add", i, uint64(i+1))
		numbers = append(numbers, i)
		if i%10 == 0 {
			m.op(at+2, at+3, "read", nil, numbers[:len(numbers):len(numbers)])
		}
	}
	began := time.Now()
	wantAnomalies(t, NewSet(), m)
	t.Logf("%d operations judged in %v", len(m), time.Since(began))
}

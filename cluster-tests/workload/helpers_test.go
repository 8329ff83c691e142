package workload

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// testHistory is a history built by a test. Each request has its own client, so any two may
// overlap. Its methods take times in milliseconds.
type testHistory []history.Op

func (m *testHistory) op(call, ret time.Duration, name string, in, out any) {
	*m = append(*m, history.Op{ID: len(*m), Client: len(*m), Node: "n1", Name: name, In: in, Out: out,
		Call: call * time.Millisecond, Return: ret * time.Millisecond, Outcome: history.Decided})
}

func (m *testHistory) unknown(call time.Duration, name string, in any) {
	*m = append(*m, history.Op{ID: len(*m), Client: len(*m), Node: "n1", Name: name, In: in,
		Call: call * time.Millisecond, Return: history.Never, Why: "cut off"})
}

func (m *testHistory) refused(call, ret time.Duration, name string, in any) {
	*m = append(*m, history.Op{ID: len(*m), Client: len(*m), Node: "n1", Name: name, In: in,
		Call: call * time.Millisecond, Return: ret * time.Millisecond, Outcome: history.Refused, Why: "409"})
}

// wantAnomalies fails the test unless the workload's checker finds exactly the given kinds of
// anomaly.
func wantAnomalies(t *testing.T, w Workload, ops testHistory, kinds ...string) {
	t.Helper()
	var found []string
	for _, a := range w.Check(ops) {
		if !slices.Contains(found, a.Kind) {
			found = append(found, a.Kind)
		}
	}
	slices.Sort(found)
	slices.Sort(kinds)
	if !slices.Equal(found, kinds) {
		t.Errorf("found %q, not %q, in\n%v", found, kinds, ops)
	}
}

func benchmarkCheck(b *testing.B, w Workload, m testHistory) {
	for b.Loop() {
		w.Check(m)
	}
}

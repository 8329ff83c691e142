package workload

import "testing"

func TestDeploys_CheckFindsEachAnomaly(t *testing.T) {
	read := func(revision, written uint64, keys map[string]int) func(*testHistory) {
		return func(m *testHistory) { m.op(5, 6, "read", "", Deployed{revision, written, keys}) }
	}
	for _, c := range []struct {
		name  string
		add   func(*testHistory)
		kinds []string
	}{
		{"the earlier release at an earlier revision", read(19, 10, map[string]int{"a": 3}), nil},
		{"a release whose outcome is unknown", read(30, 30, map[string]int{"unknown": 2}), nil},
		{"a mix", read(20, 20, map[string]int{"a": 1, "b": 2}), []string{"partial deploy"}},
		{"too few keys", read(10, 10, map[string]int{"a": 2}), []string{"partial deploy"}},
		{"a refused release", read(30, 30, map[string]int{"refused": 2}), []string{"refused but there"}},
		{"the earlier release too late", read(20, 10, map[string]int{"a": 3}), []string{"missed deploy"}},
		{"two deploys on one revision", func(m *testHistory) { m.op(5, 6, "deploy", Release{"c", 2, 10}, uint64(30)) }, []string{"lost update"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var m testHistory
			m.op(1, 2, "deploy", Release{"a", 3, 0}, uint64(10))
			m.op(3, 4, "deploy", Release{"b", 2, 10}, uint64(20))
			m.refused(3, 4, "deploy", Release{"refused", 2, 10})
			m.unknown(3, "deploy", Release{"unknown", 2, 0})
			c.add(&m)
			wantAnomalies(t, NewDeploys(), m, c.kinds...)
		})
	}
}

package workload

import (
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

func TestProxies_CheckFindsEachAnomaly(t *testing.T) {
	add := func(outcome history.Outcome) history.Op {
		return history.Op{Name: "add", Node: "p", In: "k", Out: Proxied{Revision: 5}, Outcome: outcome, Return: 1}
	}
	last := func(value string) history.Op {
		return history.Op{Name: "last read", Out: map[string]string{"k": value}, Outcome: history.Decided}
	}
	read := func(got Proxied) history.Op { return history.Op{Name: "read", Node: "p", Out: got, Call: 2, Return: 3} }
	hold := func(p Promise) history.Op { return history.Op{Name: "hold", Out: p} }
	for i, c := range []struct {
		ops  []history.Op
		want []string
	}{
		{[]history.Op{add(history.Decided), read(Proxied{0, 5}), last("1"), hold(Promise{1, 0, 5}), hold(Promise{2, 5, 6})}, nil},
		{[]history.Op{add(history.Unknown), last("")}, nil},
		{[]history.Op{add(history.Decided), read(Proxied{2, 4})}, nil},
		{[]history.Op{add(history.Decided), last("")}, []string{"lost write"}},
		{[]history.Op{add(history.Refused), last("1")}, []string{"refused write happened"}},
		{[]history.Op{add(history.Unknown), last("2")}, []string{"happened twice"}},
		{[]history.Op{add(history.Decided), read(Proxied{0, 4})}, []string{"read of the past"}},
		{[]history.Op{hold(Promise{1, 0, 5}), hold(Promise{2, 4, 6})}, []string{"two holders"}},
		{[]history.Op{hold(Promise{2, 0, 5}), hold(Promise{1, 5, 6})}, []string{"two holders"}},
	} {
		var kinds []string
		for _, a := range NewProxies(nil).Check(c.ops) {
			kinds = append(kinds, a.Kind)
		}
		if !slices.Equal(kinds, c.want) {
			t.Errorf("case %d: found %q, want %q", i, kinds, c.want)
		}
	}
}

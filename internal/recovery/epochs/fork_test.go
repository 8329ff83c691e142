package epochs

import "testing"

func TestForkHas_ComparesLogsByTermThenIndex(t *testing.T) {
	f := Fork{Index: 10, Term: 3}
	for _, c := range []struct {
		index, term uint64
		has         bool
	}{{10, 3, true}, {9, 3, true}, {11, 3, false}, {99, 2, true}, {1, 4, false}, {0, 0, true}} {
		if got := f.Has(c.index, c.term); got != c.has {
			t.Errorf("entry %d of term %d: %v", c.index, c.term, got)
		}
	}
}

func TestForkHas_DoesNotTrustAnUncommittedTerm(t *testing.T) {
	f := Fork{Index: 10, Term: 6, EarlierTerms: []LogPosition{{7, 3}, {8, 5}}}
	for end, want := range map[LogPosition]bool{{99, 2}: true, {7, 3}: true, {8, 3}: false, {8, 4}: false, {8, 5}: true, {9, 5}: false, {10, 6}: true} {
		if got := f.Has(end.Index, end.Term); got != want {
			t.Errorf("%+v: %v", end, got)
		}
	}
}

func TestForkAfter_FindsTheFirstLaterFork(t *testing.T) {
	forks := []Fork{{Epoch: 4}, {Epoch: 2}, {Epoch: 3}}
	for epoch, want := range map[uint64]uint64{1: 2, 2: 3, 3: 4, 4: 0} {
		if f, ok := ForkAfter(forks, epoch); f.Epoch != want || ok != (want > 0) {
			t.Errorf("behind %d: %d", epoch, f.Epoch)
		}
	}
}

func TestAllForks_PrefersForksFromTheState(t *testing.T) {
	all := AllForks([]Fork{{Epoch: 2, Site: "east"}}, []Fork{{Epoch: 2, Site: "other"}, {Epoch: 3, Site: "west"}})
	if len(all) != 2 || all[0].Site != "east" || all[1].Site != "west" {
		t.Errorf("%+v", all)
	}
}

func TestDivergencePoint_UsesALaterForkThatKeptLess(t *testing.T) {
	forks := []Fork{
		{Epoch: 2, Term: 1, Index: 9, Revision: 8, Committed: 8},
		{Epoch: 3, Term: 1, Index: 5, Revision: 4, Committed: 4},
		{Epoch: 4, Term: 2, Index: 7, Revision: 1 << 33, Committed: 1 << 33},
	}
	if at, ok := DivergencePoint(forks, forks, 1); !ok || !SameFork(at, forks[1]) {
		t.Errorf("got %+v, want the fork of epoch 3", at)
	}
}

package keyrecord

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

func TestNewSubset_SortsAndDropsCoveredPrefixes(t *testing.T) {
	for _, c := range []struct {
		prefixes []string
		want     Subset
		text     string
	}{
		{nil, nil, "no keys"},
		{[]string{"b/", "a/x", "a/", "b/", "a"}, Subset{"a", "b/"}, "a, b/"},
		{[]string{"a/", ""}, AllKeys(), "all keys"},
	} {
		before := slices.Clone(c.prefixes)
		if got := NewSubset(c.prefixes...); !slices.Equal(got, c.want) || got.String() != c.text || !slices.Equal(c.prefixes, before) {
			t.Errorf("NewSubset(%q) = %q, described as %q", before, []string(got), got.String())
		}
	}
}

func TestSubset_MatchesItsDefinition(t *testing.T) {
	r := rand.New(rand.NewPCG(seed.Value(), 2))
	words := func(n int) (list []string) {
		for range n {
			list = append(list, strings.Join([]string{"a"[:r.IntN(2)], "/b"[:r.IntN(3)], "ab\xff"[r.IntN(4):]}, ""))
		}
		return list
	}
	covers := func(prefixes []string, key string) bool {
		return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(key, p) })
	}
	for range 2000 {
		a, b := words(r.IntN(4)), words(r.IntN(4))
		both := NewSubset(a...).Intersect(NewSubset(b...))
		if !slices.Equal(both, NewSubset(both...)) {
			t.Fatalf("the intersection %q of %q and %q is not normalized", []string(both), a, b)
		}
		for _, key := range words(10) {
			if NewSubset(a...).Covers(key) != covers(a, key) || both.Covers(key) != (covers(a, key) && covers(b, key)) {
				t.Fatalf("wrong result for key %q in %q, or in its intersection with %q", key, a, b)
			}
		}
	}
}

func TestVersions_AfterKeepsTheSelection(t *testing.T) {
	sel := Versions{Oldest: 1, Revision: 9, Prefix: "a", From: "a1", To: "a9"}
	got := sel.After(&Change{At: Position{Revision: 5, K: 2}, Record: Record{Key: "a3"}})
	sel.From, sel.Below = "a3", (Position{Revision: 5, K: 2})
	if got != sel {
		t.Errorf("got %+v, want %+v", got, sel)
	}
}

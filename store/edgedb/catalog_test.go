package edgedb

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

func entriesOf(c *Catalog, prefix, after string) (all []Entry) {
	c.Scan(prefix, after, func(e Entry) bool { all = append(all, e); return true })
	return all
}

func TestCatalog_NilIsEmpty(t *testing.T) {
	var c *Catalog
	if _, ok := c.Get("a"); ok || c.Digest() != 0 || c.Subset() != nil || c.Cluster().Members != nil || entriesOf(c, "", "") != nil {
		t.Error("the nil catalog has contents")
	}
}

func TestCatalog_DiffFromReproducesItAndWithChangesNoOriginal(t *testing.T) {
	r := rand.New(rand.NewPCG(seed.Value(), 2))
	catalogs, contents := []*Catalog{nil}, [][]Entry{nil}
	for range 300 {
		var d CatalogDiff
		for range r.IntN(20) {
			d.Put = append(d.Put, Entry{Name: fmt.Sprint("c/", r.IntN(200)), Value: []byte{byte(r.IntN(2))}, ModifyRevision: r.Uint64N(2)})
			d.Delete = append(d.Delete, fmt.Sprint("c/", r.IntN(400)))
		}
		c := catalogs[r.IntN(len(catalogs))].With(d)
		catalogs, contents = append(catalogs, c), append(contents, entriesOf(c, "", ""))
	}
	for i, c := range catalogs {
		j := r.IntN(len(catalogs))
		other := catalogs[j]
		rebuilt := other.With(c.DiffFrom(other))
		if !reflect.DeepEqual(entriesOf(c, "", ""), contents[i]) || !reflect.DeepEqual(entriesOf(rebuilt, "", ""), contents[i]) {
			t.Fatalf("catalog %d has changed, or was not rebuilt from catalog %d", i, j)
		}
		if d := c.DiffFrom(rebuilt); !d.isEmpty() || rebuilt.Digest() != c.Digest() || (other.Digest() == c.Digest()) != reflect.DeepEqual(contents[i], contents[j]) {
			t.Fatalf("the digests of catalogs %d and %d do not reflect their contents", i, j)
		}
	}
}

func TestCatalog_ScansAPrefixAfterAName(t *testing.T) {
	c := (*Catalog)(nil).With(CatalogDiff{Put: []Entry{{Name: "a"}, {Name: "b"}, {Name: "b1"}, {Name: "b2"}, {Name: "c"}}})
	for after, want := range map[string][]string{"": {"b", "b1", "b2"}, "a": {"b", "b1", "b2"}, "b": {"b1", "b2"}, "b11": {"b2"}, "b2": nil, "c": nil} {
		var got []string
		for _, e := range entriesOf(c, "b", after) {
			got = append(got, e.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("after %q: %q, want %q", after, got, want)
		}
	}
}

func TestCatalog_InvalidSubsetGrantsNoKeys(t *testing.T) {
	for value, want := range map[string]command.Subset{`["a/","b/"]`: {"a/", "b/"}, `["a/"`: nil, `["a/",1]`: nil, `{}`: nil} {
		c := (*Catalog)(nil).With(CatalogDiff{Put: []Entry{{Name: EntrySubset, Value: []byte(value)}}})
		if got := c.Subset(); !slices.Equal(got, want) {
			t.Errorf("%s grants %q", value, []string(got))
		}
	}
}

// randomCatalog returns a catalog after some random changes, and the entries that it should have.
// The names that end in an even digit may be in a shared catalog.
func randomCatalog(r *rand.Rand) (*Catalog, []Entry) {
	var own, shared *Catalog
	model, layered := map[string]Entry{}, r.IntN(2) == 0
	for range r.IntN(200) {
		n := r.IntN(100)
		e, layer := Entry{Name: fmt.Sprint("c/", n), Value: []byte{byte(r.IntN(2))}}, &own
		if layered && n%2 == 0 {
			layer = &shared
		}
		if r.IntN(4) == 0 {
			*layer = (*layer).With(CatalogDiff{Delete: []string{e.Name}})
			delete(model, e.Name)
		} else {
			*layer, model[e.Name] = (*layer).With(CatalogDiff{Put: []Entry{{Name: e.Name}, e}}), e
		}
	}
	return own.Over(shared), slices.SortedFunc(maps.Values(model), func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
}

func TestCatalog_AgreesWithASortedList(t *testing.T) {
	r := seed.Rand(t)
	for range 200 {
		c, want := randomCatalog(r)
		if got := entriesOf(c, "", ""); !reflect.DeepEqual(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
		flat := (*Catalog)(nil).With(CatalogDiff{Put: want})
		if d := c.DiffFrom(flat); !d.isEmpty() || flat.Digest() != c.Digest() {
			t.Fatalf("equal catalogs differ by %v", d)
		}
		other, _ := randomCatalog(r)
		if got := entriesOf(other.With(c.DiffFrom(other)), "", ""); !reflect.DeepEqual(got, want) {
			t.Fatalf("the difference leads to %v, want %v", got, want)
		}

		whole := NameRange{fmt.Sprint("c/", r.IntN(5)), []string{"", "c/55", "c/8"}[r.IntN(3)]}
		want = slices.DeleteFunc(want, func(e Entry) bool { return e.Name < whole.From || (whole.To != "" && e.Name >= whole.To) })
		var got []Entry
		for _, part := range c.Divide(whole, 4) {
			sum, before := uint64(0), len(got)
			c.ScanRange(part, func(e Entry, digest uint64) bool { got, sum = append(got, e), sum+digest; return true })
			if digest, n := c.Summarize(part); digest != sum || n != len(got)-before || n > (len(want)+3)/4 {
				t.Fatalf("%q has %d of %d entries, and its summary says %d", part, len(got)-before, len(want), n)
			}
		}
		if len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
			t.Fatalf("the parts of %q have %v, want %v", whole, got, want)
		}
	}
}

func TestCatalog_DiffFromSkipsEqualSubtrees(t *testing.T) {
	var all CatalogDiff
	for i := range 5000 {
		all.Put = append(all.Put, Entry{Name: fmt.Sprint("c/", i)})
	}
	change := CatalogDiff{Put: []Entry{{Name: "c/2500a"}}}
	old, next := (*Catalog)(nil).With(all), (*Catalog)(nil).With(all).With(change)
	// Corrupt the leaves that are far from the change. A comparison that visited them would report them.
	var corrupt func(t *treap)
	corrupt = func(t *treap) {
		if t == nil {
			return
		}
		if !strings.HasPrefix(t.Name, "c/2") && t.count == 1 {
			t.digest++
		}
		corrupt(t.left)
		corrupt(t.right)
	}
	corrupt(next.own)
	if d := next.DiffFrom(old); !reflect.DeepEqual(d, change) {
		t.Errorf("the difference has %d entries", len(d.Put))
	}
}

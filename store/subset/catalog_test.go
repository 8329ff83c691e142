package subset

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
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
	r := rand.New(rand.NewPCG(1, 2))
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

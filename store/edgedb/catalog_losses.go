package edgedb

import (
	"encoding/json"
	"reflect"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// EntryLost names the entry that lists, as JSON, the ranges in which a catalog has lost entries to
// corruption. No upstream has such an entry. It therefore makes the digests differ, and is deleted
// by the update that completes the catalog.
const EntryLost = "~lost"

// errEntryLost is the error of a read that may need a lost entry. Treating the entry as absent
// could grant access, for example if it is a policy that denies.
var errEntryLost = command.ErrCorrupt.With("%s has lost a token, a policy, a session or a setting that this request may need", replicaName)

// withLosses returns c with the entries of spare, which may be nil, and with a record of the gaps.
func withLosses(c *Catalog, missing gaps, spare *spare) *Catalog {
	if spare != nil && spare.hasCommon {
		return withCommonEntries(c, missing, spare)
	} else if spare != nil {
		c = c.With(spare.catalog.DiffFrom(nil))
	}
	missing = slices.DeleteFunc(slices.Clone(missing), func(g gap) bool { return !gaps{g}.touch(tableCatalog) })
	if len(missing) == 0 {
		return c
	}
	if _, ok := c.Get(EntryCluster); !ok && missing.hide(catalogKey(EntryCluster)) {
		// The datacenter decides which policies apply, so no setting can be used without it.
		var kept CatalogDiff
		if subset, ok := c.Get(EntrySubset); ok {
			kept.Put = []Entry{subset}
		}
		c, missing = (*Catalog)(nil).With(kept), gaps{{}}
	}
	return c.withGaps(missing)
}

// withCommonEntries is like withLosses for a spare that has all common entries, so that only tokens
// and sessions can be lost.
func withCommonEntries(c *Catalog, missing gaps, spare *spare) *Catalog {
	c = c.With(spare.catalog.DiffFrom((*Catalog)(nil).With(CatalogDiff{Put: c.commonEntries()})))
	if c.Digest() == spare.digest {
		return c
	}
	if missing = missing.ofIndividuals(); len(missing) == 0 { // some page is out of date
		c, missing = spare.catalog, gaps{{}}.ofIndividuals()
	}
	return c.withGaps(missing)
}

// withTokensLost returns c without any token, and with a record of that loss.
func (c *Catalog) withTokensLost() *Catalog {
	var d CatalogDiff
	c.Scan(tokenEntries.From, "", func(e Entry) bool {
		d.Delete = append(d.Delete, e.Name)
		return true
	})
	missing := gaps{{After: catalogKey(tokenEntries.From), Before: catalogKey(tokenEntries.To)}}
	if earlier := c.losses(); len(earlier) > 0 && !reflect.DeepEqual(earlier, missing) {
		missing = gaps{{}}
	}
	return c.With(d).withGaps(missing)
}

// withGaps returns c with a record of the gaps.
func (c *Catalog) withGaps(missing gaps) *Catalog {
	return c.With(CatalogDiff{Put: []Entry{{Name: EntryLost, Value: bytesutil.MustJSON(missing)}}})
}

// losses returns the ranges of record keys in which the catalog has lost entries.
func (c *Catalog) losses() (missing gaps) {
	if e, ok := c.Get(EntryLost); ok && json.Unmarshal(e.Value, &missing) != nil {
		return gaps{{}}
	}
	return missing
}

// MayHaveLost reports whether corruption may have removed the named entry from the catalog.
func (c *Catalog) MayHaveLost(name string) bool { return c.losses().hide(catalogKey(name)) }

// HasLostEntries reports whether corruption may have removed entries from the catalog.
func (s *State) HasLostEntries() bool { return len(s.decoded.lost) > 0 }

// hasLostSubset reports whether it is unknown which keys the site may have.
func (s *State) hasLostSubset() bool {
	_, _, err := s.entry(EntrySubset)
	return err != nil
}

// entry is like Catalog.Get, but fails if the entry may have been lost.
func (s *State) entry(name string) (e Entry, ok bool, err error) {
	if e, ok = s.Catalog.Get(name); !ok && s.HasLostEntries() && s.decoded.lost.hide(catalogKey(name)) {
		err = errEntryLost
	}
	return e, ok, err
}

// scanEntries is like Catalog.Scan, but fails when it reaches a range in which entries may have been
// lost.
func (s *State) scanEntries(prefix, after string, fn func(Entry) bool) error {
	if !s.HasLostEntries() {
		s.Catalog.Scan(prefix, after, fn)
		return nil
	}
	from, more := catalogKey(max(prefix, after+"\x00")), true
	s.Catalog.Scan(prefix, after, func(e Entry) bool {
		if s.decoded.lost.overlap(from, catalogKey(e.Name)) {
			return false
		}
		from, more = successorOf(catalogKey(e.Name)), fn(e)
		return more
	})
	if more && s.decoded.lost.overlap(from, catalogKey(keyrecord.PrefixEnd(prefix))) {
		return errEntryLost
	}
	return nil
}

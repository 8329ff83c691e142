package subset

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// If an unstored does not fit in its file, a filter of names replaces some of its changes. After a restart, the
// entries with those names count as lost, so that requests fail instead of using a right that was withdrawn.

// encodeWithin is like encode, but omits changes until the result has at most limit bytes. stored is the catalog
// to which they apply.
func (u *unstored) encodeWithin(limit int, stored *Catalog) []byte {
	b := u.encode()
	if len(b) <= limit {
		return b
	}
	changes := withdrawingChanges(u.diff, stored)
	const bytesPerName = 8 // enough to make a false match very rare
	for room := limit; ; room = room * 3 / 4 {
		if b = u.summary(changes, room, min(limit/2, 64+bytesPerName*len(changes))).encode(); len(b) <= limit || room == 0 {
			return b
		}
	}
}

// entryChange is a put or a delete of a CatalogDiff.
type entryChange struct {
	Entry
	deletes bool
}

// withdrawingChanges returns the changes that may take access away, beginning with those that most requests need.
func withdrawingChanges(d CatalogDiff, stored *Catalog) (changes []entryChange) {
	for _, name := range d.Delete {
		if name != EntryLost {
			changes = append(changes, entryChange{Entry{Name: name}, true})
		}
	}
	for _, e := range d.Put {
		changes = append(changes, entryChange{Entry: e})
	}
	changes = slices.DeleteFunc(changes, func(c entryChange) bool {
		return c.Name == EntryPartial || isIndividual(c.Name) && (!isOfOneToken(c.Name) || stored.get(c.Name) == nil)
	})
	slices.SortStableFunc(changes, func(a, b entryChange) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(len(a.Value), len(b.Value)))
	})
	return changes
}

func (c entryChange) rank() int {
	switch {
	case c.Name == EntrySubset, c.Name == EntryLost, c.Name == EntryOfSetting+command.SettingACLMode:
		return 0
	case c.Name != EntryCluster && !isOfOneToken(c.Name):
		return 1
	case !c.deletes:
		return 2
	}
	return 3
}

func isIndividual(name string) bool {
	return slices.ContainsFunc(individual, func(r NameRange) bool { return r.From <= name && name < r.To })
}

// isOfOneToken reports whether an entry holds a token. The other individual entries grant nothing.
func isOfOneToken(name string) bool {
	return strings.HasPrefix(name, EntryOfSetting+command.SettingsOfSecrets) && isIndividual(name)
}

// summary returns u with the changes that fit in about room bytes, and with the names of the others in a filter.
func (u *unstored) summary(changes []entryChange, room, filterSize int) *unstored {
	s := &unstored{commit: u.commit, base: u.base, head: u.head, diff: CatalogDiff{Put: []Entry{{Name: EntryPartial}}}}
	for _, c := range changes {
		switch size := len(c.Name) + len(c.Value); {
		case size <= room && c.deletes:
			s.diff.Delete, room = append(s.diff.Delete, c.Name), room-size
		case size <= room:
			s.diff.Put, room = append(s.diff.Put, c.Entry), room-size
		case c.Name != EntryCluster: // an earlier list of the members grants nothing
			if s.omitted == nil {
				s.omitted = bytesutil.Bloom(nil).Resized(filterSize)
			}
			s.omit(c.Name)
		}
	}
	return s
}

func (u *unstored) omit(name string) {
	u.omitted.Add(name)
	if name == EntryLost { // any entry may be missing
		u.common = NameRange{From: EntryOfSetting, To: EntryLost}
	} else if !isOfOneToken(name) {
		u.common = NameRange{From: min(cmp.Or(u.common.From, name), name), To: max(u.common.To, name+"\x00")}
	}
}

// applyTo returns c with the changes of u, and without the entries whose changes u may have omitted.
func (u *unstored) applyTo(c *Catalog) *Catalog {
	var outdated CatalogDiff
	c.ScanRange(NameRange{}, func(e Entry, _ uint64) bool {
		isCommon := u.common.From <= e.Name && e.Name < u.common.To && e.Name != EntryCluster && !isIndividual(e.Name)
		if (isCommon || isOfOneToken(e.Name)) && u.omitted.MayContain(e.Name) {
			outdated.Delete = append(outdated.Delete, e.Name)
		}
		return len(u.omitted) > 0
	})
	switch c = c.With(outdated).With(u.diff); {
	case u.common.From == "":
		return c
	case len(c.losses()) > 0:
		return c.withGaps(gaps{{}})
	}
	first := catalogKey(u.common.From)
	return c.withGaps(gaps{{After: first[:len(first)-1], Before: catalogKey(u.common.To)}})
}

// HasOmissions reports whether some requests fail, because Open found only the names of the entries that they need.
func (r *Replica) HasOmissions() bool {
	return r.loadedOmissions && r.State().Catalog.get(EntryPartial) != nil
}

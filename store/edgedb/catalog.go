package edgedb

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// The names of a catalog's entries.
const (
	// EntryOfSetting, followed by the name of a cluster setting, holds that setting.
	EntryOfSetting = "c/"
	// EntryOfSession, followed by the ID of a session, holds the command.Session as JSON.
	EntryOfSession = "s/"
	// EntryCluster holds a ClusterInfo as JSON.
	EntryCluster = "cluster"
	// EntrySubset holds the command.Subset that the site should have, as JSON.
	EntrySubset = "subset"
	// EntryPartial exists while an edge has yet to fetch some of the site's tokens and sessions.
	EntryPartial = "partial"
)

// ClusterInfo describes the cluster that an edge follows.
type ClusterInfo struct {
	Cluster command.Cluster
	Members []command.Member
	Forks   []epochs.Fork `json:",omitempty"`
	// Outages lets a relay recognize a sibling's lost history even while the site is cut off.
	Outages command.Outages `json:",omitempty"`
}

// Entry is one named value of a catalog.
type Entry = command.Setting

// Catalog is the part of an edge's state that has no history: the cluster's identity and members,
// the site's subset and sessions, and the settings that the site needs, such as its tokens.
//
// A Catalog is immutable and safe for concurrent use. The nil Catalog is empty. Changing a catalog,
// and comparing two, takes time in proportion to their difference.
type Catalog struct {
	// No name is in both trees. shared is empty unless the catalog is a result of Over.
	own, shared *treap
}

// CatalogDiff turns one catalog into another.
type CatalogDiff struct {
	Put    []Entry
	Delete []string
}

// NameRange is the names that are at least From and less than To. An empty To means no limit.
type NameRange struct{ From, To string }

func (r NameRange) has(name string) bool { return r.From <= name && (r.To == "" || name < r.To) }

// orEmpty returns c, or an empty catalog in place of nil.
func (c *Catalog) orEmpty() Catalog {
	if c == nil {
		return Catalog{}
	}
	return *c
}

// With returns the catalog that results from applying d to c, beginning with its deletes. The two
// share most of their memory.
func (c *Catalog) With(d CatalogDiff) *Catalog {
	next := c.orEmpty()
	for _, name := range d.Delete {
		next.own, next.shared = next.own.without(name), next.shared.without(name)
	}
	items := make([]*item, 0, len(d.Put))
	for _, e := range slices.Backward(d.Put) { // the last entry with a name counts
		items, next.shared = append(items, newItem(e)), next.shared.without(e.Name)
	}
	slices.SortStableFunc(items, func(a, b *item) int { return strings.Compare(a.Name, b.Name) })
	next.own = next.own.union(buildTreap(slices.CompactFunc(items, func(a, b *item) bool { return a.Name == b.Name })))
	return &next
}

// Over returns a catalog with the entries of both c and shared, without copying either. A member
// uses it to store the entries that all sites get only once. The two must have no name in common,
// and neither may be a result of Over.
func (c *Catalog) Over(shared *Catalog) *Catalog {
	return &Catalog{own: c.orEmpty().own, shared: shared.orEmpty().own}
}

// Digest returns a hash of the catalog's entries. It is 0 for an empty catalog.
func (c *Catalog) Digest() uint64 {
	digest, _ := c.Summarize(NameRange{})
	return digest
}

// Summarize returns the digest and the number of the entries in a range. The digest is the sum of the
// entries' own digests.
func (c *Catalog) Summarize(r NameRange) (digest uint64, entries int) {
	s := c.orEmpty().own.within(r).plus(c.orEmpty().shared.within(r))
	return s.sum, s.count
}

// Divide divides a range into at most n adjacent ranges that have about equally many entries.
func (c *Catalog) Divide(r NameRange, n int) (parts []NameRange) {
	t := c.orEmpty().own.union(c.orEmpty().shared)
	first, entries := t.before(r.From).count, t.within(r).count
	n = min(n, entries)
	for i := 1; i < n; i++ {
		rank := first + i*entries/n
		cut := shortestAbove(t.nameAt(rank-1), t.nameAt(rank))
		parts, r.From = append(parts, NameRange{r.From, cut}), cut
	}
	return append(parts, r)
}

// shortestAbove returns the shortest prefix of high that is greater than low.
func shortestAbove(low, high string) string {
	n := 0
	for n < len(low) && low[n] == high[n] {
		n++
	}
	return high[:n+1]
}

// Get returns the entry with the given name.
func (c *Catalog) Get(name string) (e Entry, ok bool) {
	if i := c.get(name); i != nil {
		return i.Entry, true
	}
	return e, false
}

func (c *Catalog) get(name string) *item {
	return cmp.Or(c.orEmpty().own.get(name), c.orEmpty().shared.get(name))
}

// Scan calls fn for each entry whose name begins with prefix and is greater than after, in the
// order of their names, until fn returns false.
func (c *Catalog) Scan(prefix, after string, fn func(Entry) bool) {
	c.ScanRange(NameRange{From: max(prefix, after)}, func(e Entry, _ uint64) bool {
		return strings.HasPrefix(e.Name, prefix) && (e.Name == after || fn(e))
	})
}

// ScanRange calls fn for each entry in a range and its digest, in the order of their names, until fn
// returns false.
func (c *Catalog) ScanRange(r NameRange, fn func(e Entry, digest uint64) bool) {
	var own, shared treapCursor
	own.seek(c.orEmpty().own, r.From)
	shared.seek(c.orEmpty().shared, r.From)
	for len(own)+len(shared) > 0 {
		first := &own
		if len(own) == 0 || (len(shared) > 0 && shared.current().Name < own.current().Name) {
			first = &shared
		}
		if t := first.current(); (r.To != "" && t.Name >= r.To) || !fn(t.Entry, t.digest) {
			return
		}
		first.next()
	}
}

// DiffFrom returns the difference that turns old into c. Both of its lists are ordered by name.
func (c *Catalog) DiffFrom(old *Catalog) (d CatalogDiff) {
	names := appendDiffering(nil, c.orEmpty().own, old.orEmpty().own)
	names = appendDiffering(names, c.orEmpty().shared, old.orEmpty().shared)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		switch is, was := c.get(name), old.get(name); {
		case is == nil:
			d.Delete = append(d.Delete, name)
		case was == nil || was.digest != is.digest: // otherwise it has only moved to the other tree
			d.Put = append(d.Put, is.Entry)
		}
	}
	return d
}

// Subset returns the keys that the site should hold. It is nil for an empty catalog.
func (c *Catalog) Subset() (s command.Subset) {
	e, _ := c.Get(EntrySubset)
	if json.Unmarshal(e.Value, &s) != nil {
		return nil // an invalid entry grants no keys
	}
	return keyrecord.NewSubset(s...)
}

// Cluster returns the description of the cluster. It is zero for an empty catalog.
func (c *Catalog) Cluster() (info ClusterInfo) {
	e, _ := c.Get(EntryCluster)
	_ = json.Unmarshal(e.Value, &info) // an invalid entry describes no cluster
	return info
}

// AppendEntry appends the encoding of e to b.
func AppendEntry(b []byte, e Entry) []byte {
	b = bytesutil.AppendText(bytesutil.AppendText(b, e.Name), e.Value)
	return binary.AppendUvarint(binary.AppendUvarint(b, e.CreateRevision), e.ModifyRevision)
}

// DecodeEntry reads an entry that AppendEntry has encoded. Its value is a copy. The caller must
// check f for failure.
func DecodeEntry(f *bytesutil.Fields) Entry {
	return Entry{Name: string(f.Bytes()), Value: append([]byte(nil), f.Bytes()...), CreateRevision: f.Uvarint(), ModifyRevision: f.Uvarint()}
}

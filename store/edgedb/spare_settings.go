package edgedb

import (
	"bytes"
	"cmp"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// The settings file has a second copy of the catalog, for when that is too large for the spare file. It
// consists of the byte settingsFormat and a log of entries, in which the last one with a name counts.
// An empty name ends the log. The file is created twice as large as its entries, so that commits can append
// their changes even on a full disk. The log is compacted when it reaches the end of the file.
//
// The entries are used only if they have the digest that the spare of the commit names, which rules out
// both a corrupt and an outdated file. In case the file has lost its end, the spare has a second
// digest for the common entries: the policies, the roles and all else on which many clients depend.

const (
	settingsFormat = 1
	// minSettingsSize reserves room for a small catalog to outgrow the spare file.
	minSettingsSize = 4 * maxSpareCatalog
)

// entryDeleted is the name of an entry in the settings file whose value names a deleted entry.
const entryDeleted = "~deleted"

// individual holds the names of the entries that concern one token or one session. All other
// entries are common, including the anonymous token. No entry has the name at which a range begins.
var individual = []NameRange{
	namesUnder(EntryOfSetting + command.SettingsOfAccessors),
	namesUnder(EntryOfSetting + command.SettingsOfLoginTokens),
	namesUnder(EntryOfSetting + command.SettingsOfExpiries),
	{EntryOfSetting + command.SettingsOfSecrets, EntryOfSetting + command.SettingAnonymousToken},
	{EntryOfSetting + command.SettingAnonymousToken + "\x00", keyrecord.PrefixEnd(EntryOfSetting + command.SettingsOfSecrets)},
	namesUnder(EntryOfSetting + command.SettingsOfUses),
	namesUnder(EntryOfSession),
}

func namesUnder(prefix string) NameRange { return NameRange{prefix, keyrecord.PrefixEnd(prefix)} }

func isCommon(name string) bool {
	return !slices.ContainsFunc(individual, func(r NameRange) bool { return r.has(name) })
}

// commonDigest returns the digest of the common entries, without visiting them.
func (c *Catalog) commonDigest() uint64 {
	digest := c.Digest()
	for _, r := range individual {
		part, _ := c.Summarize(r)
		digest -= part
	}
	return digest
}

// commonEntries returns the common entries in the order of their names.
func (c *Catalog) commonEntries() (entries []Entry) {
	add := func(e Entry, _ uint64) bool {
		entries = append(entries, e)
		return true
	}
	from := ""
	for _, r := range individual {
		c.ScanRange(NameRange{from, r.From}, add)
		from = r.To
	}
	c.ScanRange(NameRange{From: from}, add)
	return entries
}

// ofIndividuals returns the parts of the gaps that can hide individual entries.
func (missing gaps) ofIndividuals() (parts gaps) {
	for _, g := range missing {
		for _, r := range individual {
			after, before := catalogKey(r.From), catalogKey(r.To)
			if bytes.Compare(g.After, after) > 0 {
				after = g.After
			}
			if len(g.Before) > 0 && bytes.Compare(g.Before, before) < 0 {
				before = g.Before
			}
			if bytes.Compare(after, before) < 0 {
				parts = append(parts, gap{after, before})
			}
		}
	}
	return parts
}

// settingsFile describes the content of the settings file.
type settingsFile struct {
	path    string
	catalog *Catalog // nil if the file is missing or invalid
	size    int      // the offset of the end of the log
}

// readSettings reads the settings file up to its first invalid entry.
func readSettings(path string) settingsFile {
	file := settingsFile{path: path}
	b, err := os.ReadFile(path)
	if err != nil || len(b) == 0 || b[0] != settingsFormat {
		return file
	}
	entries, f := map[string]Entry{}, &bytesutil.Fields{Left: b[1:]}
	for e := DecodeEntry(f); !f.Failed() && e.Name != ""; e = DecodeEntry(f) {
		file.size = len(b) - len(f.Left)
		if e.Name == entryDeleted {
			delete(entries, string(e.Value))
		} else {
			entries[e.Name] = e
		}
	}
	if len(entries) > 0 {
		file.catalog = (*Catalog)(nil).With(CatalogDiff{Put: slices.Collect(maps.Values(entries))})
	}
	return file
}

// save brings the file up to date with c. If the disk has no room for that, it leaves out the newest
// tokens and sessions.
func (f *settingsFile) save(c *Catalog) error {
	if c.Digest() == f.catalog.Digest() {
		f.catalog = c // DiffFrom is fast only for catalogs that share their memory
		return nil
	}
	file, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE, fileMode)
	if err != nil {
		return err
	}
	defer file.Close() // write has synced it
	room := extend(file, 0)
	if b := appendDiff(nil, c.DiffFrom(f.catalog)); f.catalog != nil && f.size+len(b) < room {
		return f.write(file, f.size, b, c)
	}
	b := encodeSettings(c)
	wanted := max(2*len(b), minSettingsSize)
	if room = extend(file, wanted); room <= len(b) {
		if c = partThatFits(c, room); c.Digest() == f.catalog.Digest() {
			return nil
		}
		b = encodeSettings(c)
	} else if room > 2*wanted {
		_ = file.Truncate(int64(wanted)) // only frees space
	}
	return f.write(file, 0, b, c)
}

// partThatFits drops the newest individual entries of c, until its encoding is shorter than room.
func partThatFits(c *Catalog, room int) *Catalog {
	entries := c.DiffFrom((*Catalog)(nil).With(CatalogDiff{Put: c.commonEntries()})).Put
	slices.SortStableFunc(entries, func(a, b Entry) int { return cmp.Compare(b.CreateRevision, a.CreateRevision) })
	var dropped CatalogDiff
	for size := len(encodeSettings(c)); size >= room && len(entries) > 0; entries = entries[1:] {
		dropped.Delete = append(dropped.Delete, entries[0].Name)
		size -= len(AppendEntry(nil, entries[0]))
	}
	return c.With(dropped)
}

func encodeSettings(c *Catalog) []byte { return appendDiff([]byte{settingsFormat}, c.DiffFrom(nil)) }

// write ends the log with b at an offset, after which it describes c.
func (f *settingsFile) write(file *os.File, offset int, b []byte, c *Catalog) error {
	_, err := file.WriteAt(append(b, 0), int64(offset))
	if err = cmp.Or(err, file.Sync()); err == nil {
		f.catalog, f.size = c, offset+len(b)
	} else if offset == 0 {
		f.catalog = nil
	}
	return err
}

// extend appends zeros to a file that is shorter than size, as far as the disk allows, and returns its length.
func extend(file *os.File, size int) int {
	length, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return 0
	}
	added, _ := file.Write(make([]byte, max(size-int(length), 0)))
	return int(length) + added
}

func appendDiff(b []byte, d CatalogDiff) []byte {
	for _, name := range d.Delete {
		b = AppendEntry(b, Entry{Name: entryDeleted, Value: []byte(name)})
	}
	for _, e := range d.Put {
		b = AppendEntry(b, e)
	}
	return b
}

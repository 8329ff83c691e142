package subset

import (
	"bytes"
	"maps"
	"os"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// A catalog that is too large for the spare file has its second copy in the settings file. That file
// consists of the byte settingsFormat and a log of entries, in which the last one with a name counts.
// A commit appends only its changes, and the file is rewritten once it has doubled.
//
// The entries are used only if they have the digest that the spare of the commit names, which rules out
// both a corrupt and an outdated file. A power cut can lose the end of the file, so the spare has a second
// digest for the common entries: the policies, the roles and all else on which many clients depend.
// Their changes are always synced.

const settingsFormat = 1

// entryDeleted is the name of an entry in the settings file whose value names a deleted entry.
const entryDeleted = "~deleted"

// individual holds the names of the entries that concern one token or one session. All other
// entries are common, including the anonymous token. No entry has the name at which a range begins.
var individual = []NameRange{
	namesUnder(EntryOfSetting + command.SettingsOfAccessors),
	namesUnder(EntryOfSetting + command.SettingsOfLoginTokens),
	namesUnder(EntryOfSetting + command.SettingsOfExpiries),
	{EntryOfSetting + command.SettingsOfSecrets, EntryOfSetting + command.SettingAnonymousToken},
	{EntryOfSetting + command.SettingAnonymousToken + "\x00", command.PrefixEnd(EntryOfSetting + command.SettingsOfSecrets)},
	namesUnder(EntryOfSetting + command.SettingsOfUses),
	namesUnder(EntryOfSession),
}

func namesUnder(prefix string) NameRange { return NameRange{prefix, command.PrefixEnd(prefix)} }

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
	// size is the length of the file's valid part, and limit the length at which it is rewritten.
	size, limit int
	// onlyCommon is set if the disk had no room for the individual entries.
	onlyCommon bool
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
		if file.size = len(b) - len(f.Left); e.Name == entryDeleted {
			delete(entries, string(e.Value))
		} else {
			entries[e.Name] = e
		}
	}
	for _, e := range entries {
		file.limit += 2 * (len(e.Name) + len(e.Value))
	}
	file.catalog = (*Catalog)(nil).With(CatalogDiff{Put: slices.Collect(maps.Values(entries))})
	return file
}

// save brings the file up to date with c.
func (f *settingsFile) save(c *Catalog, sync bool) error {
	sameCommon := f.catalog != nil && c.commonDigest() == f.catalog.commonDigest()
	if c.Digest() == f.catalog.Digest() || f.onlyCommon && sameCommon {
		f.catalog = c // DiffFrom is fast only for catalogs that share their memory
		return nil
	}
	if f.catalog != nil && !f.onlyCommon {
		b := appendDiff(nil, c.DiffFrom(f.catalog))
		if f.size+len(b) <= f.limit && writeInPlace(f.path, f.size, b, sync || !sameCommon) == nil {
			f.catalog, f.size = c, f.size+len(b)
			return nil
		}
	}
	err := f.rewrite(c, c.DiffFrom(nil))
	if f.onlyCommon = err != nil; f.onlyCommon {
		err = f.rewrite(c, CatalogDiff{Put: c.commonEntries()})
	}
	return err
}

// rewrite replaces the file's content with the given entries of c.
func (f *settingsFile) rewrite(c *Catalog, entries CatalogDiff) error {
	b := appendDiff([]byte{settingsFormat}, entries)
	err := writeInPlace(f.path, 0, b, true)
	if f.catalog, f.size, f.limit = c, len(b), 2*len(b); err != nil {
		f.catalog = nil
	}
	return err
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

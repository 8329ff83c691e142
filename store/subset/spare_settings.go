package subset

import (
	"bytes"
	"os"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// A catalog that is too large for the spare file has a second copy of its common entries in the
// settings file. These are the policies, the roles and all else on which many clients depend. They
// rarely change, so a login or a new session does not write the file.
//
// The file consists of the byte settingsFormat and the entries. It is used only if they have the
// digest that the spare of the commit names, which rules out both a corrupt and an outdated file.

const settingsFormat = 1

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

// readSettings returns the entries in the settings file, or nil if that is missing or invalid.
func readSettings(path string) *Catalog {
	b, err := os.ReadFile(path)
	if err != nil || len(b) == 0 || b[0] != settingsFormat {
		return nil
	}
	return decodeEntries(&bytesutil.Fields{Left: b[1:]})
}

// saveSettings writes the settings file for c, unless it is current. The caller holds publishing.
func (r *Replica) saveSettings(c *Catalog) {
	digest := c.commonDigest()
	if digest == r.settingsDigest {
		return
	}
	b := []byte{settingsFormat}
	for _, e := range c.commonEntries() {
		b = AppendEntry(b, e)
	}
	r.settingsDigest = digest
	if err := writeInPlace(r.path(settingsName), b, true); err != nil {
		r.settingsDigest = 0
		r.log.Debug("cannot write the spare copy of the replica's settings", "error", err)
	}
}

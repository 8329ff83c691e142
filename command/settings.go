package command

import (
	"encoding/binary"
)

// SettingsChange changes several of the cluster's settings in one step: all of them, or, when a condition does not
// hold, none.
type SettingsChange struct{ Changes []SettingChange }

// SettingChange sets or deletes one setting. With CAS the setting's revision must be Index, 0 for one that is not
// there.
type SettingChange struct {
	Name   string
	Value  []byte
	Delete bool
	CAS    bool
	Index  uint64
}

// Setting is one of the cluster's settings as it stands.
type Setting struct {
	Name                           string
	Value                          []byte // not to be modified
	CreateRevision, ModifyRevision uint64
}

// Kind implements Command.
func (*SettingsChange) Kind() Kind { return KindSettings }

// What the first byte of an encoded change says.
const (
	settingCAS    = 1 << 0
	settingDelete = 1 << 1
)

func (c *SettingsChange) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(c.Changes)))
	for i := range c.Changes {
		s, what := &c.Changes[i], byte(0)
		if s.CAS {
			what |= settingCAS
		}
		if s.Delete {
			what |= settingDelete
		}
		b = append(b, what)
		b = binary.AppendUvarint(b, s.Index)
		b = appendBytes(b, s.Name)
		b = appendBytes(b, s.Value)
	}
	return b
}

func decodeSettings(body *reader) *SettingsChange {
	n := body.Uvarint()
	if n > uint64(len(body.Left)) {
		body.Fail("a number of settings")
		return nil
	}
	c := &SettingsChange{Changes: make([]SettingChange, 0, n)}
	for range n {
		what := body.Byte()
		c.Changes = append(c.Changes, SettingChange{
			CAS: what&settingCAS != 0, Delete: what&settingDelete != 0, Index: body.Uvarint(), Name: body.string(), Value: body.Bytes(),
		})
	}
	return c
}

// SettingsOfTokens begins the names of the settings about access control, and SettingsOfUses those among them that say
// when a token was used last.
const (
	SettingsOfTokens = "acl/"
	SettingsOfUses   = SettingsOfTokens + "use/"
)

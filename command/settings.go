package command

import (
	"encoding/binary"
	"encoding/json"
	"slices"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// SettingsChange atomically changes several cluster settings. If the condition of any change does
// not hold, it changes none.
type SettingsChange struct{ Changes []SettingChange }

// SettingChange sets or deletes one setting. If CAS is set, the setting's revision must equal
// Index, where 0 means that the setting must not exist.
type SettingChange struct {
	Name   string
	Value  []byte
	Delete bool
	CAS    bool
	Index  uint64
}

// Setting is the current state of a cluster setting.
type Setting struct {
	Name                           string
	Value                          []byte // must not be modified
	CreateRevision, ModifyRevision uint64
}

// Kind implements Command.
func (*SettingsChange) Kind() Kind { return KindSettings }

// OnlyBy reports whether each setting that c changes has one of the given writers.
func (c *SettingsChange) OnlyBy(writers ...SettingWriter) bool {
	return !slices.ContainsFunc(c.Changes, func(s SettingChange) bool { return !slices.Contains(writers, RulesOfSetting(s.Name).Writer) })
}

// The flags in the first byte of an encoded SettingChange.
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
		b = bytesutil.AppendText(b, s.Name)
		b = bytesutil.AppendText(b, s.Value)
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

// SettingsOfTokens is the prefix of the names of all ACL settings. SettingsOfUses is the prefix of
// the ACL settings that record when each token was last used.
const (
	SettingsOfTokens = "acl/"
	SettingsOfUses   = SettingsOfTokens + "use/"
)

// readJSON returns the decoded value of a setting and its revision. A missing setting has the zero value.
func readJSON[T any](r SettingsReader, name string) (decoded T, revision uint64, err error) {
	value, revision, err := r.Setting(name)
	if err == nil && len(value) > 0 {
		err = json.Unmarshal(value, &decoded)
	}
	return decoded, revision, err
}

package command

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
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

// ReadJSONSetting returns the decoded value of a setting and its revision. A missing setting has the zero value.
func ReadJSONSetting[T any](r SettingsReader, name string) (decoded T, revision uint64, err error) {
	value, revision, err := r.Setting(name)
	if err == nil && len(value) > 0 {
		err = json.Unmarshal(value, &decoded)
	}
	return decoded, revision, err
}

// FitSettingName returns prefix followed by name. If that is too long for a setting, its end is
// replaced by "#" and a hash. No site or node has "#" in its name.
func FitSettingName(prefix, name string) string {
	setting := prefix + name
	if len(setting) <= MaxSettingName {
		return setting
	}
	hash := sha256.Sum256([]byte(name))
	end := fmt.Sprintf("#%x", hash[:16])
	return setting[:MaxSettingName-len(end)] + end
}

// ReadJSONSettings returns the decoded values of the settings under a prefix.
func ReadJSONSettings[T any](v View, prefix string) ([]T, error) {
	all := []T{}
	var invalid error
	err := v.Settings(prefix, "", func(s Setting) bool {
		var value T
		if err := json.Unmarshal(s.Value, &value); err != nil {
			invalid = fmt.Errorf("decode setting %s: %w", s.Name, err)
		}
		all = append(all, value)
		return invalid == nil
	})
	if err != nil {
		return nil, err
	}
	return all, invalid
}

// SettingsReader is the part of a View that reads settings.
type SettingsReader interface {
	Setting(name string) (value []byte, modifyRevision uint64, err error)
	Settings(prefix, after string, fn func(Setting) bool) error
}

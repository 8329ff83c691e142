package backup

import (
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/store"
)

// UnsafeCAs holds the settings of a backup that record which CAs were stolen or removed, by name.
type UnsafeCAs map[string][]byte

// Observe records c if it changes such a setting. It never fails.
func (s UnsafeCAs) Observe(c *command.Change) error {
	name, ok := strings.CutPrefix(c.Record.Key, store.SpaceSettings)
	if ok && (name == command.SettingAuthorities || strings.HasPrefix(name, command.SettingsOfLockouts)) {
		s[strings.Clone(name)] = append([]byte(nil), c.Record.Value...)
	}
	return nil
}

// ObserveNewest adds the unsafe CAs from the newest state of the backup r. A corrupt file is not an error here:
// a restore of an earlier time may not need that file, and any other restore reports it.
func (s UnsafeCAs) ObserveNewest(ctx context.Context, r *journal.Reader) error {
	err := r.RetryWithoutCorruptFiles(func() error {
		newest, incomplete := r.Newest()
		if newest.Span == nil {
			return incomplete
		}
		_, err := r.Replay(ctx, newest, newest.Revision, nil, s.Observe)
		return err
	})
	if errors.Is(err, command.ErrJournal) || errors.Is(err, command.ErrNoPointInTime) {
		return nil
	}
	return err
}

// Has reports whether a CA is unsafe.
func (s UnsafeCAs) Has(ca string) bool { return s.Reason(ca) != "" }

// Reason says what has happened to the secret of a CA, or returns "" if it is safe.
func (s UnsafeCAs) Reason(ca string) string {
	for name, value := range s {
		var lockout command.Lockout
		if name != command.SettingAuthorities && json.Unmarshal(value, &lockout) == nil && lockout.Exposes(ca) {
			return "was stolen with " + lockout.Name()
		}
	}
	var record command.Authorities
	if json.Unmarshal(s[command.SettingAuthorities], &record) == nil && record.HasRemoved(ca) {
		return "was removed"
	}
	return ""
}

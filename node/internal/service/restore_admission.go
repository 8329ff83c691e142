package service

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// A restore preserves the records of edges, lockouts and join tokens as they are when the snapshot
// file is spooled. It would undo a later change, and so bring back a removed edge or lose a new
// one. The node that runs the restore therefore records such changes, and repeats them afterward.
// A change of restrictions fails the restore instead; see request/gate_restore_restrictions.go.

// admissionRecord is the last change of such a record, and the index of its entry.
type admissionRecord struct {
	command.SettingChange
	index uint64
}

// observeAdmission records the changes that a command makes before the restore.
func (o *endedLocks) observeAdmission(index uint64, c command.Command) {
	if settings, ok := c.(*command.SettingsChange); ok {
		for _, s := range settings.Changes {
			if strings.HasPrefix(s.Name, command.SettingsOfSites) {
				s.Name, s.Value = strings.Clone(s.Name), bytes.Clone(s.Value)
				o.admission[s.Name] = admissionRecord{s, index}
			}
		}
	}
}

// repeatAdmission repeats the changes that were made after the entry with the index spooled, and
// that the restore at the given revision has undone.
func (rs *Restorer) repeatAdmission(ctx context.Context, o *endedLocks, spooled, revision uint64) error {
	rs.mu.Lock()
	undone := slices.DeleteFunc(slices.Collect(maps.Values(o.admission)), func(r admissionRecord) bool { return r.index <= spooled })
	rs.mu.Unlock()
	slices.SortFunc(undone, func(a, b admissionRecord) int {
		return cmp.Or(cmp.Compare(a.index, b.index), cmp.Compare(a.Name, b.Name))
	})
	var all error
	for _, r := range undone {
		all = cmp.Or(all, rs.repeatChange(ctx, r.SettingChange, revision))
	}
	if all != nil {
		return command.ErrOutcomeUnknown.With("the snapshot file was restored, but changes of edges, lockouts and join tokens during the restore may be lost: %v",
			all)
	}
	return nil
}

// repeatChange commits a change of a setting, unless the setting has changed after the given
// revision.
func (rs *Restorer) repeatChange(ctx context.Context, c command.SettingChange, revision uint64) error {
	view, err := rs.state.View()
	if err != nil {
		return err
	}
	_, modified, err := view.Setting(c.Name)
	view.Close()
	if err != nil || modified > revision {
		return err
	}
	c.CAS, c.Index = true, modified
	_, err = rs.proposeUntilDecided(ctx, &command.SettingsChange{Changes: []command.SettingChange{c}})
	return err
}

package snapfile

import (
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// maxNamedHolders limits the size of a snapshot file's header.
const maxNamedHolders = 4096

// SourceLocks describes the fencing tokens and lock holders that the records of a snapshot file do not show.
// Every rebuild gets them in this form, whatever its source and its target.
type SourceLocks struct {
	// Reached is the highest revision that the source is known to have assigned, if that is above the file's.
	Reached uint64 `json:",omitempty"`
	// Holders lists the locks that have outlasted their keys, and those that were held at the source's end.
	Holders []command.WitnessedLock `json:",omitempty"`
	// Pause covers the holders that are not listed. Its Extension is set if they may hold any lock. Its Keys never end.
	Pause command.LockPause `json:",omitzero"`
	// Elsewhere names, by prefix, the journals that may have acknowledged writes which the source, another journal, lacks.
	Elsewhere map[string][]string `json:"-"`
	// Required lists the prefixes under which writes waited for journals. A file with all settings may omit it.
	Required []string `json:",omitempty"`
	// Unrecovered is as in command.Backup, at the restored point of a journal.
	Unrecovered []command.Loss `json:"-"`
}

// Add records holders, unless they are listed already.
func (s *SourceLocks) Add(holders ...command.WitnessedLock) {
	listed := map[[2]string]bool{}
	for _, l := range s.Holders {
		listed[[2]string{string(l.Key), l.Session.ID}] = true
	}
	holders = slices.DeleteFunc(slices.Clone(holders), func(l command.WitnessedLock) bool { return listed[[2]string{string(l.Key), l.Session.ID}] })
	n := min(len(holders), max(maxNamedHolders-len(s.Holders), 0))
	s.Holders = append(s.Holders, holders[:n]...)
	if n < len(holders) {
		s.Doubt()
	}
}

// AddPause records the part of the source's own pause that remains at its cluster time now. A timed pause of some
// keys becomes one of all keys, because another cluster's time cannot express its end.
func (s *SourceLocks) AddPause(p command.LockPause, now command.Stamp) {
	left := p.Left(now) // Inherit keeps an indefinite pause
	s.Pause.Inherit(p)
	s.Pause.Length, s.Pause.Extension = max(s.Pause.Length, left), max(s.Pause.Extension, left)
}

// Doubt records that any lock may have a holder that s does not name.
func (s *SourceLocks) Doubt() { s.AddPause(command.LockPause{Length: command.MaxLockPause}, 0) }

// InDoubt reports whether any lock may have a holder that s does not name.
func (s *SourceLocks) InDoubt() bool { return s.Pause.Extension > 0 }

// Under returns the part of s that belongs in the file of one prefix, which must not name other keys.
func (s *SourceLocks) Under(prefix string) SourceLocks {
	under := *s
	under.Holders = slices.DeleteFunc(slices.Clone(s.Holders), func(l command.WitnessedLock) bool { return !strings.HasPrefix(string(l.Key), prefix) })
	under.Pause.Keys, under.Elsewhere = nil, maps.Clone(s.Elsewhere)
	overlaps := func(other string) bool { return strings.HasPrefix(other, prefix) || strings.HasPrefix(prefix, other) }
	maps.DeleteFunc(under.Elsewhere, func(other string, _ []string) bool { return !overlaps(other) })
	under.Required = nil
	for _, required := range s.Required {
		if overlaps(required) {
			under.Required = append(under.Required, max(required, prefix))
		}
	}
	inDoubt := len(under.Elsewhere) > 0
	for _, k := range s.Pause.Keys {
		key := string(k.Key)
		if k.IsPrefix {
			inDoubt = inDoubt || overlaps(key)
		} else if strings.HasPrefix(key, prefix) {
			under.Holders = append(under.Holders, command.WitnessedLock{Key: k.Key, Unknown: true})
		}
	}
	if inDoubt {
		under.Doubt()
	}
	return under
}

// Package mirrorscope reads which keys mirrors write now, and which they have released.
package mirrorscope

import (
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// MirroredScope describes the keys of a mirror.
type MirroredScope struct {
	command.Scope
	Copy command.MirrorCopy `json:",omitzero"`
}

// MirroredScopes is the part of command.SettingMirrors that edges and the headers of snapshot files have.
type MirroredScopes []MirroredScope

// ReadMirroredScopes returns the scopes of the mirrors whose target is this cluster.
func ReadMirroredScopes(v command.View) (all MirroredScopes, err error) {
	all, _, err = command.ReadJSONSetting[MirroredScopes](v, command.SettingMirrors)
	return all, err
}

// ReleasedMirror is an element of command.SettingReleasedMirrors.
type ReleasedMirror struct {
	command.Mirror
	// Until is the last revision before the release, and At is its time.
	Until uint64
	At    time.Time
	// Delivered is the last revision of the owner that the keys reflected, or 0 if it is unknown.
	Delivered uint64 `json:",omitempty"`
}

// ReadReleasedMirrors returns the value of command.SettingReleasedMirrors and its revision.
func ReadReleasedMirrors(v command.View) (all []ReleasedMirror, revision uint64, err error) {
	return command.ReadJSONSetting[[]ReleasedMirror](v, command.SettingReleasedMirrors)
}

// ScopesReleasedSince returns the scopes in command.SettingReleasedMirrors that were still mirrored at a past revision.
func ScopesReleasedSince(v command.View, revision uint64) (scopes MirroredScopes, err error) {
	released, _, err := ReadReleasedMirrors(v)
	for _, m := range released {
		if revision < m.Until {
			scopes = append(scopes, MirroredScope{m.Scope, m.Copy})
		}
	}
	return scopes, err
}

// MayEnd reports whether a key may end with a session or lease at the source of its mirror.
func (all MirroredScopes) MayEnd(key string) bool {
	return slices.ContainsFunc(all, func(m MirroredScope) bool { return m.Copy.Ephemeral && m.Contains(key) })
}

// Within combines the facts about all mirrors that overlap s.
func (all MirroredScopes) Within(s command.Scope) (c command.MirrorCopy) {
	for _, m := range all {
		if m.Overlaps(s) {
			c = command.MirrorCopy{Unfinished: c.Unfinished || m.Copy.Unfinished, Ephemeral: c.Ephemeral || m.Copy.Ephemeral}
		}
	}
	return c
}

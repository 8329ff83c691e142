package loop

import (
	"slices"
	"strings"
)

// This file lets a command take over a state that it has stored in an earlier form.

// Convert returns s with other saved data. It calls convert for each version, oldest first.
func Convert[T, U any](s State[T], convert func(saved T, hasSuccessor bool) U) State[U] {
	to := State[U]{Step: s.Step, Previous: s.Previous, Rejected: s.Rejected, Refused: s.Refused, Down: s.Down}
	for i, v := range append(slices.Clip(s.Earlier), s.Current) {
		to.Earlier = append(to.Earlier, Version[U]{
			Digest: v.Digest, ID: v.ID, Index: v.Index, Layers: v.Layers, Empty: v.Empty, RolledBack: v.RolledBack,
			LastResort: v.LastResort, Since: v.Since, WasHealthy: v.WasHealthy, Saved: convert(v.Saved, i < len(s.Earlier)),
		})
	}
	to.Current, to.Earlier = to.Earlier[len(s.Earlier)], to.Earlier[:len(s.Earlier)]
	return to
}

// names returns the digests and the IDs in s.
func (s *State[T]) names() []*string {
	names := []*string{&s.Previous, &s.Rejected.ID, &s.Refused.ID}
	add := func(v *Version[T]) {
		names = append(names, &v.Digest, &v.ID)
		for i := range v.Layers {
			names = append(names, &v.Layers[i])
		}
	}
	add(&s.Current)
	for i := range s.Earlier {
		add(&s.Earlier[i])
	}
	return names
}

// HasName reports whether a digest or an ID in s satisfies match.
func (s *State[T]) HasName(match func(string) bool) bool {
	return slices.ContainsFunc(s.names(), func(name *string) bool { return match(*name) })
}

// Rename applies r to all digests and IDs in s.
func (s *State[T]) Rename(r *strings.Replacer) {
	for _, name := range s.names() {
		*name = r.Replace(*name)
	}
}

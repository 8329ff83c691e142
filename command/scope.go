package command

import (
	"slices"
	"strings"
)

// Scope is the set of keys that begin with Prefix, except those in which Prefix is followed by one
// of the strings in Except.
type Scope struct {
	Prefix string
	Except []string `json:",omitempty"`
}

// Contains reports whether a key is in the scope.
func (s Scope) Contains(key string) bool {
	rest, ok := strings.CutPrefix(key, s.Prefix)
	return ok && !s.Excepts(rest)
}

// Excepts reports whether Except excludes a key. rest is the key without Prefix.
func (s Scope) Excepts(rest string) bool {
	return slices.ContainsFunc(s.Except, func(e string) bool { return strings.HasPrefix(rest, e) })
}

// Intersect returns the scope of the keys that are in both s and o. ok is false if no key can be in
// both.
func (s Scope) Intersect(o Scope) (both Scope, ok bool) {
	if len(s.Prefix) > len(o.Prefix) {
		s, o = o, s
	}
	if !s.Contains(o.Prefix) {
		return Scope{}, false
	}
	both = Scope{Prefix: o.Prefix, Except: slices.Clone(o.Except)}
	for _, e := range s.Except {
		if rest, ok := strings.CutPrefix(s.Prefix+e, o.Prefix); ok && !both.Excepts(rest) {
			both.Except = append(both.Except, rest)
		}
	}
	return both, true
}

// Overlaps reports whether a key can be in both scopes.
func (s Scope) Overlaps(o Scope) bool {
	_, ok := s.Intersect(o)
	return ok
}

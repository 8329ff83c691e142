package feed

import (
	"iter"
	"maps"
	"slices"
)

// prefixSet is an immutable set that finds the prefixes with which a key starts. A lookup takes one
// map access per distinct prefix length. Even ten thousand feeds usually have only a few distinct
// lengths.
type prefixSet struct {
	all     map[string]struct{}
	lengths []int // distinct prefix lengths, ascending
}

func newPrefixSet(prefixes iter.Seq[string]) *prefixSet {
	s := &prefixSet{all: map[string]struct{}{}}
	lengths := map[int]struct{}{}
	for p := range prefixes {
		s.all[p], lengths[len(p)] = struct{}{}, struct{}{}
	}
	s.lengths = slices.Sorted(maps.Keys(lengths))
	return s
}

// of yields the prefixes that a key begins with, the shortest first.
func (s *prefixSet) of(key string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, n := range s.lengths {
			if n > len(key) {
				return
			}
			if _, ok := s.all[key[:n]]; ok && !yield(key[:n]) {
				return
			}
		}
	}
}

// has reports whether key starts with any prefix in the set.
func (s *prefixSet) has(key string) bool {
	for range s.of(key) {
		return true
	}
	return false
}

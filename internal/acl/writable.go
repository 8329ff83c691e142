package acl

import (
	"slices"
	"strings"
)

// Writable records which prefixes a token could write in full, for work that outlasts the token.
type Writable struct {
	// These are the sorted names of the rules that allow writing, and of those that do not.
	Prefixes, ExceptPrefixes, ExceptKeys []string `json:",omitempty"`
}

// WritableUnder returns the right to write the prefixes that begin with root.
func (a *Authorizer) WritableUnder(root string) *Writable {
	w, tree := &Writable{}, &a.trees[Key]
	if allows(a.granted(Key, tree.matchPrefix(root)), Write) {
		w.Prefixes = []string{root}
	}
	for _, r := range tree.under(root) {
		switch writes := allows(r.Access, Write); {
		case r.Prefix && writes:
			w.Prefixes = append(w.Prefixes, r.Name)
		case r.Prefix:
			w.ExceptPrefixes = append(w.ExceptPrefixes, r.Name)
		case !writes:
			w.ExceptKeys = append(w.ExceptKeys, r.Name)
		}
	}
	return w
}

// Covers reports whether Authorizer.DecideTree allowed writing all keys under prefix.
func (w *Writable) Covers(prefix string) bool {
	for _, except := range [][]string{w.ExceptPrefixes, w.ExceptKeys} {
		if i, _ := slices.BinarySearch(except, prefix); i < len(except) && strings.HasPrefix(except[i], prefix) {
			return false
		}
	}
	for n := len(prefix); n >= 0; n-- { // the longest rule decides
		_, allowed := slices.BinarySearch(w.Prefixes, prefix[:n])
		if _, denied := slices.BinarySearch(w.ExceptPrefixes, prefix[:n]); allowed || denied {
			return allowed
		}
	}
	return false
}

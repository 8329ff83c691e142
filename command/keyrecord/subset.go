package keyrecord

import (
	"slices"
	"strings"
)

// Subset is the set of keys that an edge holds: all keys that begin with one of its prefixes. The
// prefixes are sorted, and none begins with another. The nil Subset has no keys.
type Subset []string

// AllKeys returns the subset that has every key.
func AllKeys() Subset { return Subset{""} }

// NewSubset returns the subset of the keys that begin with any of the prefixes.
func NewSubset(prefixes ...string) (s Subset) {
	for _, p := range slices.Sorted(slices.Values(prefixes)) {
		if len(s) == 0 || !strings.HasPrefix(p, s[len(s)-1]) {
			s = append(s, p)
		}
	}
	return s
}

// Covers reports whether the subset has all keys that begin with prefix, which may be a whole key.
func (s Subset) Covers(prefix string) bool {
	i, found := slices.BinarySearch(s, prefix)
	return found || (i > 0 && strings.HasPrefix(prefix, s[i-1]))
}

// Intersect returns the subset of the keys that are in both s and o.
func (s Subset) Intersect(o Subset) Subset {
	var both []string
	for _, p := range slices.Concat(s, o) {
		if s.Covers(p) && o.Covers(p) {
			both = append(both, p)
		}
	}
	return NewSubset(both...)
}

// Includes reports whether s has all keys of o.
func (s Subset) Includes(o Subset) bool {
	return !slices.ContainsFunc(o, func(prefix string) bool { return !s.Covers(prefix) })
}

// Except returns, in ascending order, the ranges of the keys that are in s but not in o. Each range
// has its Prefix, From and To set.
func (s Subset) Except(o Subset) (ranges []Versions) {
	for _, prefix := range s {
		from, end, excluded := prefix, PrefixEnd(prefix), o.Intersect(Subset{prefix})
		for _, inner := range excluded {
			if inner > from {
				ranges = append(ranges, Versions{Prefix: prefix, From: from, To: inner})
			}
			from = PrefixEnd(inner)
		}
		if from != end || len(excluded) == 0 {
			ranges = append(ranges, Versions{Prefix: prefix, From: from, To: end})
		}
	}
	return ranges
}

// String describes the subset for people.
func (s Subset) String() string {
	switch {
	case len(s) == 0:
		return "no keys"
	case s[0] == "":
		return "all keys"
	}
	return strings.Join(s, ", ")
}

// Versions selects the versions of keys that a replica needs in order to serve every revision from
// Oldest to Revision. For each key, these are its changes at those revisions. Unless the key has a
// change at exactly Oldest, they also include its last change before Oldest, if that is not a
// delete.
//
// A scan yields them by ascending key, and the versions of one key from the newest to the oldest.
type Versions struct {
	Oldest, Revision uint64
	// Prefix limits the scan to the keys that begin with it.
	Prefix string
	// From is the first key to consider. To, unless it is empty, is the key before which the scan
	// ends.
	From, To string
	// Below, unless it is zero, is a version of the key From that an earlier scan has yielded. The
	// scan continues after it.
	Below Position
	// Newest limits the scan to the newest selected version of each key, which may be a delete.
	Newest bool
}

// After returns the selection that continues a scan after the version c.
func (s Versions) After(c *Change) Versions {
	s.From, s.Below = c.Record.Key, c.At
	return s
}

// Overlaps reports whether the keys of two selections have any in common.
func (s Versions) Overlaps(o Versions) bool {
	from := max(s.Prefix, s.From, o.Prefix, o.From)
	return !slices.ContainsFunc([]string{s.To, o.To, PrefixEnd(s.Prefix), PrefixEnd(o.Prefix)}, func(end string) bool {
		return end != "" && end <= from
	})
}

// PrefixEnd returns the lowest string that is greater than all keys with the prefix, or "" if there
// is none.
func PrefixEnd(prefix string) string {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] < 0xff {
			return prefix[:i] + string([]byte{prefix[i] + 1})
		}
	}
	return ""
}

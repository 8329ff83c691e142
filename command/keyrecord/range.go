package keyrecord

import "strings"

// Range selects the keys of a listing, and their order.
type Range struct {
	Prefix string
	// After and Before are exclusive bounds in byte order, also with Reverse. An empty bound is no limit.
	After, Before string
	// Reverse lists the keys in descending order.
	Reverse bool
}

// Contains reports whether key is in the range.
func (r Range) Contains(key string) bool {
	return strings.HasPrefix(key, r.Prefix) && key > r.After && (r.Before == "" || key < r.Before)
}

// End returns a string that is above all keys in the range. It relies on keys being UTF-8, which never has the byte 0xff.
func (r Range) End() string {
	if r.Before == "" {
		return r.Prefix + "\xff"
	}
	return min(r.Before, r.Prefix+"\xff")
}

// Past returns the rest of the range for a listing that has reached key. An empty key changes nothing.
func (r Range) Past(key string) Range {
	switch {
	case key == "":
	case r.Reverse:
		r.Before = min(r.End(), key)
	default:
		r.After = max(r.After, key)
	}
	return r
}

// PastPrefix returns the rest of the range for a listing that skips all keys with the prefix.
func (r Range) PastPrefix(prefix string) Range {
	if r.Reverse {
		return r.Past(prefix)
	}
	return r.Past(prefix + "\xff")
}

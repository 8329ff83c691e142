package foreign

import (
	"fmt"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/transfer"
)

// Names turns the keys of another system into those of a job, and back.
//
// Holdfast takes no control characters, no bytes that are not UTF-8, no segments "." and "..", and no leading slash. In
// a key that has any, these bytes and all percent signs are written as %XX. Other keys stay as they are, unless they
// look like such an escaped one: then they are escaped, too. So no two keys become one, and each comes back as it was.
type Names struct {
	// Scope is the keys in the other system.
	command.Scope
	// Under is the prefix that they have in Holdfast.
	Under string
	// MayBeOurs leaves keys alone that only look escaped: an export may be Consul's or Holdfast's.
	MayBeOurs bool
}

// Adding returns a function that passes on the items of the scope, under the job's names.
func (n Names) Adding(add func(transfer.Item) error) func(transfer.Item) error {
	return func(it transfer.Item) error {
		var ok bool
		if it.Key, ok = n.toLocal(it.Key); !ok {
			return nil
		}
		return add(it)
	}
}

// toLocal is the job's name of a key; ok is false for one outside the scope.
func (n Names) toLocal(theirs string) (key string, ok bool) {
	if key, ok = strings.CutPrefix(theirs, n.Prefix); !ok || n.Excepts(key) {
		return "", false
	}
	if n.needsEscape(key) {
		key, _ = n.escape(key)
	}
	return key, !n.Excepts(key)
}

// toForeign is the inverse of ours.
func (n Names) toForeign(key string) string {
	if plain, ok := n.unescape(key); ok {
		key = plain
	}
	return n.Prefix + key
}

func (n Names) needsEscape(key string) bool {
	if _, odd := n.escape(key); odd || n.MayBeOurs {
		return odd
	}
	_, escaped := n.unescape(key)
	return escaped
}

// unescape returns the key that escaping has made this one of, if there is any.
func (n Names) unescape(key string) (plain string, ok bool) {
	plain, err := url.PathUnescape(key)
	if err != nil || plain == key || len(key) > command.MaxKey { // which no escape helps
		return "", false
	}
	again, _ := n.escape(plain)
	return plain, again == key && n.needsEscape(plain)
}

// escape also reports whether the key has anything that Holdfast does not take.
func (n Names) escape(key string) (escaped string, odd bool) {
	var b strings.Builder
	b.Grow(len(key))
	full := n.Under + key
	for i := len(n.Under); i < len(full); {
		r, size := utf8.DecodeRuneInString(full[i:])
		invalid := r == utf8.RuneError && size == 1 || unicode.IsControl(r) || r == '/' && i == 0 || r == '.' && inDotSegment(full, i)
		if odd = odd || invalid; invalid || r == '%' {
			for _, c := range []byte(full[i : i+size]) {
				fmt.Fprintf(&b, "%%%02X", c)
			}
		} else {
			b.WriteRune(r)
		}
		i += size
	}
	return b.String(), odd
}

func inDotSegment(key string, at int) bool {
	before, after := key[max(at-2, 0):at], key[at:min(at+3, len(key))]
	segment, _, _ := strings.Cut(before[strings.LastIndexByte(before, '/')+1:]+after, "/")
	return segment == "." || segment == ".."
}

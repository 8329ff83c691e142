package foreign

import (
	"fmt"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

// Names converts between the keys of Consul or etcd and the relative, escaped keys that a job uses.
//
// Holdfast does not accept keys with control characters, invalid UTF-8, the segments "." and "..",
// or a leading slash. In such a key, the offending bytes and all percent signs are escaped as %XX.
// Other keys are unchanged, unless they look like the result of this escaping, in which case they
// are escaped too. The mapping is therefore one-to-one, and every key survives a round trip.
type Names struct {
	// Scope selects the keys in the other system.
	command.Scope
	// Under is the prefix of those keys in Holdfast.
	Under string
	// MayBeOurs leaves keys unchanged if they merely look escaped. It is set for export files,
	// which may come from either Consul or Holdfast.
	MayBeOurs bool
}

// Adding wraps add so that it skips items outside the scope, and converts the keys of all other
// items.
func (n Names) Adding(add func(remotecopy.Item) error) func(remotecopy.Item) error {
	return func(it remotecopy.Item) error {
		var ok bool
		if it.Key, ok = n.toLocal(it.Key); !ok {
			return nil
		}
		return add(it)
	}
}

// toLocal converts a key of the other system to the job's key. ok is false if the key is outside
// the scope.
func (n Names) toLocal(theirs string) (key string, ok bool) {
	if key, ok = strings.CutPrefix(theirs, n.Prefix); !ok || n.Excepts(key) {
		return "", false
	}
	if n.needsEscape(key) {
		key, _ = n.escape(key)
	}
	return key, !n.Excepts(key)
}

// toForeign is the inverse of toLocal.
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

// unescape returns the original key if key is the result of escaping. Otherwise ok is false.
func (n Names) unescape(key string) (plain string, ok bool) {
	plain, err := url.PathUnescape(key)
	if err != nil || plain == key || len(key) > command.MaxKey { // escaping cannot make an overlong key valid
		return "", false
	}
	again, _ := n.escape(plain)
	return plain, again == key && n.needsEscape(plain)
}

// escape returns the escaped form of key. odd reports whether the key contains anything that
// Holdfast does not accept.
func (n Names) escape(key string) (escaped string, odd bool) {
	var b strings.Builder
	b.Grow(len(key))
	full := n.Under + key
	for i := len(n.Under); i < len(full); {
		r, size := utf8.DecodeRuneInString(full[i:])
		unprintable := (r == utf8.RuneError && size == 1) || unicode.IsControl(r)
		breaksPath := (r == '/' && i == 0) || (r == '.' && inDotSegment(full, i))
		invalid := unprintable || breaksPath
		odd = odd || invalid
		if invalid || r == '%' {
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

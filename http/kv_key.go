package http

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
)

// ErrMissingKey is the response to a request that names no key.
var ErrMissingKey = BadRequest("Missing key name").Advise("add a key to the path, as in /v1/kv/app/colour, or list everything with ?keys or ?recurse")

// PathArg returns the decoded part of the path after the route's fixed prefix, without leading
// slashes. It is a key, a name or an ID, depending on the route.
func (x *Exchange) PathArg() string {
	return strings.TrimLeft(x.Request.URL.Path[len(x.base):], "/")
}

// pathKey returns the key in the path or, if many is set, the key prefix.
func (x *Exchange) pathKey(many bool) string {
	if many {
		return x.PathArg()
	}
	return x.KeyOf(strings.TrimPrefix(x.Request.URL.Path[len(x.base):], "/"))
}

// KeyOf returns the key that name refers to, which is normally name without leading slashes. The
// first release allowed transactions and imports to create keys with a leading slash. While such a
// key exists, its exact name still refers to it.
func (x *Exchange) KeyOf(name string) string {
	key := strings.TrimLeft(name, "/")
	if key == name {
		return key
	}
	var there bool
	_, err := x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		_, err := v.Get(name)
		there = err == nil
		return nil
	})
	if err == nil && there {
		return name
	}
	return key
}

// CheckKey returns an error if key is not a valid key or key prefix. It accepts the empty string,
// which the caller must check separately.
func CheckKey(key string) error {
	if len(key) > command.MaxKey {
		return BadRequest("Key is too long (" + strconv.Itoa(len(key)) + " > " + strconv.Itoa(command.MaxKey) + " bytes)").
			Advise("shorten the key, or put part of it into the value")
	}
	segment := 0 // where the current segment starts
	for i := 0; i <= len(key); i++ {
		if i == len(key) || key[i] == '/' {
			if s := key[segment:i]; s == "." || s == ".." {
				return BadRequest("Invalid key: the segment " + strconv.Quote(s) + " is not allowed, because HTTP clients and proxies rewrite it")
			}
			segment = i + 1
			continue
		}
		if c := key[i]; c < ' ' || c == 0x7f {
			return errControl
		} else if c >= utf8.RuneSelf {
			r, n := utf8.DecodeRuneInString(key[i:])
			if r == utf8.RuneError && n == 1 {
				return BadRequest("Invalid key: it is not valid UTF-8").Advise("percent-encode the key's UTF-8 form")
			}
			if unicode.IsControl(r) {
				return errControl
			}
			i += n - 1
		}
	}
	return nil
}

var errControl = BadRequest("Invalid key: control characters are not allowed")

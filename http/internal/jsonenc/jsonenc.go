// Package jsonenc appends JSON values to a buffer without reflection or allocation, and indents JSON
// that arrives in pieces.
package jsonenc

import (
	"strconv"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/internal/httpwire/splice"
)

// AppendUint appends n as a JSON number.
func AppendUint(b []byte, n uint64) []byte { return strconv.AppendUint(b, n, 10) }

// AppendBase64 appends value as a JSON string in standard base64.
func AppendBase64(b, value []byte, values *splice.List) []byte {
	return append(values.AppendBase64(append(b, '"'), value), '"')
}

const hex = "0123456789abcdef"

func safeInJSON(c byte) bool { return c >= ' ' && c != '"' && c != '\\' }
func safeInHTML(c byte) bool { return c != '<' && c != '>' && c != '&' }

// AppendString appends s as a JSON string that is also safe inside HTML. Invalid UTF-8 becomes U+FFFD.
func AppendString(b []byte, s string) []byte {
	b = append(b, '"')
	start := 0 // the first byte that has not been copied yet
	for i := 0; i < len(s); {
		c := s[i]
		if c < utf8.RuneSelf {
			if safeInJSON(c) && safeInHTML(c) {
				i++
				continue
			}
			b = append(b, s[start:i]...)
			switch c {
			case '"', '\\':
				b = append(b, '\\', c)
			case '\n':
				b = append(b, '\\', 'n')
			case '\t':
				b = append(b, '\\', 't')
			default:
				b = append(b, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
			}
			i++
			start = i
			continue
		}

		r, n := utf8.DecodeRuneInString(s[i:])
		switch {
		case r == utf8.RuneError && n == 1:
			b = append(b, s[start:i]...)
			b = append(b, `\ufffd`...)
			start = i + n
		case r == '\u2028' || r == '\u2029': // older JavaScript treats these as line breaks
			b = append(b, s[start:i]...)
			b = append(b, `\u202`...)
			b = append(b, hex[r&15])
			start = i + n
		}
		i += n
	}

	b = append(b, s[start:]...)
	return append(b, '"')
}

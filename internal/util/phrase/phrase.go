// Package phrase puts names and other untrusted text into messages and printed commands.
package phrase

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/holdfast-db/holdfast/internal/util/termsafe"
)

// Some joins up to limit names with commas, and counts the rest, as in "a, b and 7 more".
func Some(names []string, limit int) string {
	if len(names) <= limit {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
}

// Printable replaces control characters with escapes such as \n and \u001b, so that s stays on one
// line and cannot control the terminal. Invalid UTF-8 becomes U+FFFD.
func Printable(s string) string {
	var b strings.Builder
	for _, r := range s {
		switch {
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\r':
			b.WriteString(`\r`)
		case r == '\t':
			b.WriteString(`\t`)
		case termsafe.IsControl(r):
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

// QuotePrefix quotes a prefix for a printed command. It uses double quotes unless a shell would change their contents.
func QuotePrefix(prefix string) string {
	if quoted := fmt.Sprintf("%q", prefix); !strings.ContainsAny(quoted, "$`!\\") {
		return quoted
	}
	return ShellQuote(prefix)
}

// ShellQuote returns word in a form that a POSIX shell reads as one word.
func ShellQuote(word string) string {
	if !strings.ContainsFunc(word, SpecialToShells) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// SpecialToShells reports whether a shell may interpret r. Words with such characters are not
// offered, because other users choose the key names and completion scripts expand the words that
// they get.
func SpecialToShells(r rune) bool {
	return !unicode.In(r, unicode.Letter, unicode.Mark, unicode.Digit) && !strings.ContainsRune("/._-:@+=,%", r)
}

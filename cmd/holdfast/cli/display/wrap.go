package display

import (
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/holdfast-db/holdfast/internal/util/termsafe"
)

// TerminalWidth returns the number of columns of the terminal w, or 0 if w is not a terminal.
func TerminalWidth(w io.Writer) int {
	if f, ok := termsafe.Unwrap(w).(*os.File); ok {
		if width, _, err := term.GetSize(int(f.Fd())); err == nil {
			return width
		}
	}
	return 0
}

// Wrap fills lines with words. The first line begins with first and the others with indent. Each
// line but the last ends with continued. A word that is too long for a line is not broken. An empty
// word stands for an additional space, which is dropped at the end of a line.
func Wrap(words []string, first, indent, continued string, width int) string {
	var b strings.Builder
	line := first
	for i, word := range words {
		room := width
		if i < len(words)-1 {
			room -= len(continued)
		}
		switch {
		case i == 0:
			line += word
		case word != "" && utf8.RuneCountInString(line+" "+word) > room:
			b.WriteString(strings.TrimRight(line, " ") + continued + "\n")
			line = indent + word
		default:
			line += " " + word
		}
	}
	return b.String() + line + "\n"
}

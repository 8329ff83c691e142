package command

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// Quote returns text in quotes, as strconv.Quote does in Go 1.27. That function follows each new version of Unicode, so
// members would store different results.
func Quote(text string) string {
	const escaped, letters = "\a\b\f\n\r\t\v\"\\", `abfnrtv"\`
	b := append(make([]byte, 0, len(text)+2), '"')
	for text != "" {
		var r rune // The determinism test cannot infer the type of a library's result.
		r, size := utf8.DecodeRuneInString(text)
		bounds, _ := slices.BinarySearch(printableBounds[:], r+1)
		switch i := strings.IndexByte(escaped, text[0]); {
		case i >= 0:
			b = append(b, '\\', letters[i])
		case bounds%2 == 1 && (size > 1 || r < utf8.RuneSelf):
			b = append(b, text[:size]...)
		case size == 1:
			b = fmt.Appendf(b, `\x%02x`, text[0])
		case r < 0x10000:
			b = fmt.Appendf(b, `\u%04x`, r)
		default:
			b = fmt.Appendf(b, `\U%08x`, r)
		}
		text = text[size:]
	}
	return string(append(b, '"'))
}

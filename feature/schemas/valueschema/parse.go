package valueschema

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
)

// The limits on a value that has a format. Elements are counted after YAML's aliases are expanded.
const maxValue, maxElements, maxDepth = 1 << 20, 100_000, 64

const topLevel = "the top level"

// parser converts text to documents, which consist of the types of package json, int64 and uint64. Only
// YAML can have several documents.
type parser func(text []byte, l *limits) ([]any, *command.Violation)

var parsers = map[string]parser{"json": parseJSON, "yaml": parseYAML, "toml": parseTOML, "int": parseInt}

// parse makes the checks that all formats share, and calls p.
func parse(p parser, text []byte, elements int) ([]any, *command.Violation) {
	switch {
	case len(bytes.TrimSpace(text)) == 0:
		return nil, violation("", "the value is empty")
	case len(text) > maxValue:
		return nil, violation("", "a value with a format is limited to %d bytes", maxValue)
	case bytes.HasPrefix(text, []byte("\xff\xfe")), bytes.HasPrefix(text, []byte("\xfe\xff")):
		return nil, violation(position(text, 0), "the text is UTF-16; save it as UTF-8")
	}
	for at, valid := 0, utf8.Valid(text); !valid; {
		c, size := utf8.DecodeRune(text[at:])
		if c == utf8.RuneError && size == 1 {
			return nil, violation(position(text, at), "the text is not valid UTF-8")
		}
		at += size
	}
	documents, v := p(text, &limits{maxElements: elements})
	if rest, marked := bytes.CutPrefix(text, []byte("\ufeff")); marked && v != nil {
		if _, v = p(rest, &limits{maxElements: elements}); v == nil {
			v = violation(position(text, 0), "the text begins with a byte order mark; save it as UTF-8 without one")
		}
	}
	return documents, v
}

// limits bounds the size of the parsed form of one value.
type limits struct{ elements, maxElements int }

// add counts n elements at the given depth.
func (l *limits) add(n, depth int) *command.Violation {
	switch l.elements += n; {
	case depth > maxDepth:
		return violation("", "the value is nested more than %d levels deep", maxDepth)
	case l.elements > l.maxElements:
		return violation("", "the value has more than %d elements", l.maxElements)
	}
	return nil
}

// parseInt accepts the same values as an increment does.
func parseInt(text []byte, _ *limits) ([]any, *command.Violation) {
	n, err := strconv.ParseInt(string(bytes.Trim(text, " \t\r\n")), 10, 64)
	if err != nil {
		return nil, violation("", "the value is not a 64-bit decimal integer")
	}
	return []any{n}, nil
}

// nonFinite is an infinity or NaN. The library rejects this unknown type, but would panic on the float.
type nonFinite float64

// fromFloat returns the parsed form of f.
func fromFloat(f float64) any {
	switch {
	case math.IsNaN(f) || math.IsInf(f, 0):
		return nonFinite(f)
	case f == 0: // -0 must equal 0
		return int64(0)
	}
	return f
}

// position returns the line and the column of an offset in text.
func position(text []byte, offset int) string {
	before := text[:max(0, min(offset, len(text)))]
	return lineAndColumn(1+bytes.Count(before, []byte("\n")), 1+utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:]))
}

func lineAndColumn(line, column int) string { return fmt.Sprintf("line %d, column %d", line, column) }

// pointer returns the JSON pointer of a path.
func pointer(path []string) string {
	if len(path) == 0 {
		return topLevel
	}
	var b strings.Builder
	escape := strings.NewReplacer("~", "~0", "/", "~1")
	for _, name := range path {
		b.WriteString("/" + escape.Replace(name))
	}
	return b.String()
}

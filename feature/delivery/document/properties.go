package document

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/magiconair/properties"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// namePad precedes each name that the properties package sees, because that package has no empty names.
const namePad = "_"

// surrogateEscapes matches one or two escaped surrogates. It matches \\ too, which begins no escape.
var surrogateEscapes = regexp.MustCompile(`\\\\|\\u(?i:d[89ab][\da-f]{2})\\u(?i:d[c-f][\da-f]{2})|\\u(?i:d[89a-f][\da-f]{2})`)

// parseProperties reads what java.util.Properties reads, from a file that Spring Boot reads as one document.
func parseProperties(source string, warn func(string)) (*node, error) {
	root := &node{kind: kindMap}
	count := 0
	for range propertyEntries(source) { // Counting is much faster than parsing.
		count++
	}
	if count > maxKeys {
		return nil, errTooLarge
	}
	for entry := range propertyEntries(source) {
		if entry.document > 1 {
			return nil, problem.New(chooseDocument, "line %d: a second document begins", entry.separator)
		}
		m, err := parseProperty(entry.text, entry.first)
		if err != nil {
			return nil, err
		}
		if entry.separator > 0 && strings.HasPrefix(m.name, "spring.config.activate.") {
			warn(fmt.Sprintf("line %d: %q also applies to the entries above line %d, because Spring Boot ignores a separator "+
				"that is indented or next to a comment", entry.first, m.name, entry.separator))
		}
		if i, ok := root.positions[m.name]; ok {
			warn(fmt.Sprintf("line %d: %q replaces the value from line %d", entry.first, m.name, root.members[i].line))
			root.members[i] = m
			continue
		}
		root.push(m)
	}
	return root, nil
}

// parseProperty parses one entry. It combines surrogate pairs, which the properties package would corrupt.
func parseProperty(entry []byte, line int) (member, error) {
	paired := true
	entry = surrogateEscapes.ReplaceAllFunc(entry, func(escapes []byte) []byte {
		paired = paired && len(escapes) != len(`\ud83d`)
		if len(escapes) != len(`\ud83d\ude00`) {
			return escapes
		}
		high, _ := strconv.ParseInt(string(escapes[2:6]), 16, 32)
		low, _ := strconv.ParseInt(string(escapes[8:]), 16, 32)
		return []byte(string(utf16.DecodeRune(rune(high), rune(low))))
	})
	p, err := (&properties.Loader{DisableExpansion: true}).LoadBytes(append([]byte(namePad), entry...))
	if err != nil || !paired {
		return member{}, problem.New(`correct it, or write \\ for a backslash`, `line %d: a \u escape is not a character`, line)
	}
	name := p.Keys()[0]
	value, _ := p.Get(name)
	return member{name: name[len(namePad):], node: &node{text: value, line: line}}, nil
}

// writeProperty writes an entry in ASCII, which Java reads alike as ISO 8859-1 and as UTF-8.
func writeProperty(out *bytes.Buffer, name, value string) {
	entry := []rune(encodeProperty(name, ""))
	for chunk := range slices.Chunk([]rune(value), 256) { // The properties package takes quadratic time.
		entry = append(entry, []rune(encodeProperty("", string(chunk))[len("="):])...)
	}
	for _, unit := range utf16.Encode(entry) {
		if ' ' <= unit && unit <= '~' {
			out.WriteByte(byte(unit))
		} else {
			fmt.Fprintf(out, `\u%04X`, unit)
		}
	}
	out.WriteByte('\n')
}

// encodeProperty returns name=value in UTF-8. The properties package would lose characters in ISO 8859-1.
func encodeProperty(name, value string) string {
	var line strings.Builder
	p := properties.NewProperties()
	p.DisableExpansion, p.WriteSeparator = true, "="
	p.MustSet(namePad+name, value) // Only expansion can fail.
	_, _ = p.Write(&line, properties.UTF8)
	return line.String()[len(namePad) : line.Len()-1]
}

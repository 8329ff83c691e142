package document

import (
	"regexp"
	"strings"
)

var (
	separatorLine = regexp.MustCompile(`^---(\s|$)`)
	// contentLine matches a line that is not blank, a comment, a directive or a bare marker.
	contentLine = regexp.MustCompile(`^(---[ \t]+[^\s#]|[ \t]+[^\s#]|[^\s#%.-]|-($|[^-])|--($|[^-])|---\S|\.($|[^.]))`)
)

// selectYAML implements Select, and also returns the number of documents.
func selectYAML(source string, number int) (selected []byte, count int) {
	counted := false
	for line := range strings.Lines(source) {
		counted = counted && !separatorLine.MatchString(line)
		if !counted && contentLine.MatchString(line) {
			count, counted = count+1, true
		}
		if !counted || count != number {
			line = "\n"
		}
		selected = append(selected, line...)
	}
	return selected, count
}

// countYAMLEntries estimates the number of list elements and map members in source. The yaml package
// builds its whole tree at once, which takes gigabytes for a file of millions of short values. Text in
// quotes, comments and block scalars does not count.
func countYAMLEntries(source string) (entries int) {
	var (
		quote       byte
		depth       int  // of brackets
		atValue     bool // a quote or a bracket here is syntax, not text
		blockIndent = -1 // lines that are indented further belong to a block scalar
	)
	for line := range strings.Lines(source) {
		indent := len(line) - len(strings.TrimLeft(line, " "))
		if blockIndent >= 0 && (indent > blockIndent || strings.TrimSpace(line) == "") {
			continue
		}

		blockIndent, atValue = -1, true
		for i := indent; i < len(line); i++ {
			c, spaceFollows := line[i], i+1 == len(line) || line[i+1] <= ' '
			marksEntry := c == ':' || (c == '-' && atValue)
			switch {
			case quote == '"' && c == '\\':
				i++
			case quote != 0:
				if c == quote {
					quote = 0
				}
			case c <= ' ':
			case c == '#' && (i == 0 || line[i-1] <= ' '):
				i = len(line)
			case atValue && (c == '"' || c == '\''):
				quote = c
			case atValue && (c == '&' || c == '!'): // an anchor or a tag precedes the value
				for i+1 < len(line) && line[i+1] > ' ' {
					i++
				}
			case atValue && depth == 0 && (c == '|' || c == '>'):
				blockIndent, i = indent, len(line)
			case atValue && (c == '[' || c == '{'):
				depth++
			case depth > 0 && (c == ']' || c == '}'):
				depth--
			case depth > 0 && c == ',', depth == 0 && spaceFollows && marksEntry:
				entries, atValue = entries+1, true
			default:
				atValue = depth > 0 && c == ':' && (spaceFollows || atValue)
			}
		}
	}
	return entries
}

package document

import (
	"iter"
	"strings"
)

// propertySpace is the white space of a .properties file.
const propertySpace = " \t\f"

// propertyEntry is a name and its value, with continued lines joined.
type propertyEntry struct {
	text        []byte
	first, last int // line numbers
	document    int // counted from 1; documents without entries do not count
	separator   int // the latest line after the file's first entry that looks like a separator, or 0
}

// propertyEntries returns the entries of source. It joins continued lines itself, because the properties package
// does so only within values.
//
// Documents are those of Spring Boot's OriginTrackedPropertiesLoader. The separator is "#---" or "!---" at the start
// of a line. It has no effect directly below a comment with the same prefix, or if any comment precedes the next entry.
func propertyEntries(source string) iter.Seq[propertyEntry] {
	return func(yield func(propertyEntry) bool) {
		var (
			entry     propertyEntry
			separated bool // the next entry begins a document
			comment   byte // the prefix of the previous line, if that is a comment
		)
		for line := range strings.SplitSeq(source+"\n", "\n") {
			entry.last++
			text := strings.TrimLeft(line, propertySpace)
			if len(entry.text) == 0 {
				entry.first = entry.last
				if text == "" {
					comment = 0
					continue
				}
				if text[0] == '#' || text[0] == '!' {
					hyphens := strings.TrimRight(text[1:], propertySpace) == "---"
					if hyphens && entry.document > 0 {
						entry.separator = entry.last
					}
					separated = hyphens && text == line && text[0] != comment
					if !separated {
						comment = text[0]
					}
					continue
				}
			}

			entry.text = append(entry.text, text...)
			if backslashes := len(text) - len(strings.TrimRight(text, `\`)); backslashes%2 == 1 {
				entry.text = entry.text[:len(entry.text)-1]
				continue
			}

			if separated || entry.document == 0 {
				entry.document++
			}
			if !yield(entry) {
				return
			}
			entry.text, separated, comment = nil, false, 0
		}
	}
}

// selectProperties implements Select, and also returns the number of documents.
func selectProperties(source string, number int) (selected []byte, count int) {
	var first, last int
	for entry := range propertyEntries(source) {
		count = entry.document
		if count != number {
			continue
		}
		if first == 0 {
			first = entry.first
		}
		last = entry.last
	}
	n := 0
	for line := range strings.Lines(source) {
		n++
		if n < first || n > last {
			line = "\n"
		}
		selected = append(selected, line...)
	}
	return selected, count
}

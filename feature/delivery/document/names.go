package document

import (
	"net/url"
	"regexp"
	"strings"
	"unicode/utf8"
)

var (
	// needsEscape matches what a segment of a key cannot contain, and text that looks like an escape.
	needsEscape = regexp.MustCompile(`[/\p{Cc}]|%[0-9A-F]{2}`)
	escaped     = regexp.MustCompile(`%[0-9A-F]{2}`)
)

// emptyName is the segment for the name "", because a key that ends in a slash is a marker.
const emptyName = "%"

// escapeName returns the segment of a key for a name in a document. It percent-encodes as little as
// possible, so that nearly all names are unchanged.
func escapeName(name string) string {
	switch name {
	case "":
		return emptyName
	case emptyName:
		return "%25"
	case ".", "..":
		return strings.Repeat("%2E", len(name))
	}
	return needsEscape.ReplaceAllStringFunc(name, url.PathEscape)
}

// unescapeName is the inverse of escapeName. A segment that escapeName cannot have produced comes
// from another writer, and is returned unchanged.
func unescapeName(segment string) string {
	if segment == emptyName {
		return ""
	}
	name := escaped.ReplaceAllStringFunc(segment, func(s string) string {
		b, _ := url.PathUnescape(s) // the pattern matches only valid escapes
		return b
	})
	if !utf8.ValidString(name) || escapeName(name) != segment {
		return segment
	}
	return name
}

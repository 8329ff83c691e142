package document

import (
	"bytes"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// HasValue reports whether a key holds more than a marker, a null or white space.
func HasValue(r command.Record) bool {
	k, _ := decodeFlags(r.Flags)
	return len(bytes.TrimSpace(r.Value)) > 0 && (k != kindPlain || plainTag(string(r.Value)) != "!!null")
}

// Emptied returns the loaded keys that have no value, and would replace a stored map or list that has
// values. An empty list may replace a list, unless it is the whole document.
func Emptied(loaded, stored []command.Record, prefix string) (keys []string) {
	before := shapesOf(stored, prefix)
	had, has := pathsWithValues(stored, prefix), pathsWithValues(loaded, prefix)
	for _, r := range loaded {
		paths := pathsTo(strings.TrimPrefix(r.Key, prefix))
		path := paths[len(paths)-1]
		k, _ := decodeFlags(r.Flags)
		merged, shortened := k == kindMap && before[path] == kindMap, k == kindList && before[path] == kindList && path != ""
		emptied := had[path] && !has[path] && before[path].isContainer()
		if emptied && !merged && !shortened {
			keys = append(keys, r.Key)
		}
	}
	return keys
}

// pathsWithValues returns the paths, as from pathsTo, at or below which a key has a value.
func pathsWithValues(records []command.Record, prefix string) map[string]bool {
	paths := map[string]bool{}
	for _, r := range records {
		if HasValue(r) {
			for _, path := range pathsTo(strings.TrimPrefix(r.Key, prefix)) {
				paths[path] = true
			}
		}
	}
	return paths
}

// ReplacesAll reports whether the document is a list and the stored keys are a map, or the reverse.
func ReplacesAll(loaded, stored []command.Record, prefix string) bool {
	before, after := shapesOf(stored, prefix)[""], shapesOf(loaded, prefix)[""]
	return before.isContainer() && after.isContainer() && before != after
}

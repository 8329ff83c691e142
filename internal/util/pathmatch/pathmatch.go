// Package pathmatch matches the names of keys and files against the patterns of --exclude.
package pathmatch

import (
	"path"
	"strings"
)

// Patterns holds patterns for path.Match. A pattern with a slash is matched from the start of a name, and any
// other against each segment. The state machine uses these rules, so they must not change.
type Patterns []string

// Match returns the shortest leading part of a slash-separated name that matches a pattern.
func (ps Patterns) Match(name string) (matched string, ok bool) {
	if len(ps) == 0 {
		return "", false
	}
	end := -1 // of the segment in name
	for segment := range strings.SplitSeq(strings.TrimSuffix(name, "/"), "/") {
		end += 1 + len(segment)
		for _, pattern := range ps {
			pattern, subject := strings.TrimSuffix(pattern, "/"), segment
			if strings.Contains(pattern, "/") {
				pattern, subject = strings.TrimPrefix(path.Clean(pattern), "/"), name[:end]
			}
			if ok, _ := path.Match(pattern, subject); ok { // An invalid pattern matches nothing.
				return name[:end], true
			}
		}
	}
	return "", false
}

// Matches reports whether a pattern matches the name, or one of the folders above it.
func (ps Patterns) Matches(name string) bool {
	_, ok := ps.Match(name)
	return ok
}

// FirstInvalid returns the first malformed pattern, or "".
func (ps Patterns) FirstInvalid() string {
	for _, pattern := range ps {
		if _, err := path.Match(pattern, ""); err != nil || strings.Contains(pattern, "**") {
			return pattern
		}
	}
	return ""
}

// Package keydir reads a directory as keys, and writes keys to a directory. All access goes through
// an os.Root, so that no name or symbolic link leads outside the directory.
package keydir

import (
	"path"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// Filter selects the names that take part in a transfer. A name that it skips is neither written nor
// deleted, in either direction.
type Filter struct {
	Hidden bool // include names that begin with a dot
	// Exclude holds patterns for path.Match. A pattern with a slash is matched from the top of the
	// directory, and any other against each segment of a name.
	Exclude []string
}

// These names belong to editors and desktops, to the internals of Kubernetes volumes, and to this package's temporary files.
var (
	skippedNames    = []string{".DS_Store", "Thumbs.db", "desktop.ini"}
	skippedPrefixes = []string{".#", "._", atomicfile.TemporaryPrefix}
	skippedSuffixes = []string{"~", ".swp", ".swo", ".bak", ".orig"}
)

// neverTransferred reports whether a segment of a name is one of those, or has the form #*# or ..?*.
func neverTransferred(segment string) bool {
	autosave := len(segment) > 1 && segment[0] == '#' && strings.HasSuffix(segment, "#")
	inVolume := len(segment) > 2 && strings.HasPrefix(segment, "..")
	hasPrefix := slices.ContainsFunc(skippedPrefixes, func(prefix string) bool { return strings.HasPrefix(segment, prefix) })
	hasSuffix := slices.ContainsFunc(skippedSuffixes, func(suffix string) bool { return strings.HasSuffix(segment, suffix) })
	listed := hasPrefix || hasSuffix || slices.Contains(skippedNames, segment)
	return listed || autosave || inVolume
}

// Skips reports whether the filter skips a slash-separated name or one of the directories above it.
func (f Filter) Skips(name string) bool {
	end := -1 // of the segment in name
	for segment := range strings.SplitSeq(strings.TrimSuffix(name, "/"), "/") {
		end += 1 + len(segment)
		matches := func(pattern string) bool {
			pattern, subject := strings.TrimSuffix(pattern, "/"), segment
			if strings.Contains(pattern, "/") {
				pattern, subject = strings.TrimPrefix(path.Clean(pattern), "/"), name[:end]
			}
			ok, _ := path.Match(pattern, subject) // the caller has validated the patterns
			return ok
		}
		hidden := strings.HasPrefix(segment, ".") && (!f.Hidden || inRepository(segment))
		if hidden || neverTransferred(segment) || slices.ContainsFunc(f.Exclude, matches) {
			return true
		}
	}
	return false
}

// inRepository reports whether name belongs to a version control system. Such files can hold
// credentials and hooks that run as programs. Case is ignored, as some file systems ignore it.
func inRepository(name string) bool {
	return slices.ContainsFunc(strings.Split(strings.ToLower(name), "/"), func(s string) bool {
		return s == ".git" || s == ".hg" || s == ".svn" || s == ".jj"
	})
}

// Validate rejects invalid patterns.
func (f Filter) Validate() error {
	for _, pattern := range f.Exclude {
		if _, err := path.Match(pattern, ""); err != nil || strings.Contains(pattern, "**") {
			return problem.New("use *, ? and [a-z]; a pattern without a slash matches at any depth", "--exclude %q is not a valid pattern", pattern)
		}
	}
	return nil
}

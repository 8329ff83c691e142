// Package keydir reads a directory as keys, and writes keys to a directory. All reads of values, writes and
// deletions go through an os.Root, so that no name or symbolic link leads outside the directory.
package keydir

import (
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/pathmatch"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// Filter selects the names that take part in a transfer. A name that it skips is neither written nor
// deleted, in either direction.
type Filter struct {
	Hidden  bool     // include names that begin with a dot
	Exclude []string // see pathmatch.Patterns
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
	for segment := range strings.SplitSeq(name, "/") {
		hidden := strings.HasPrefix(segment, ".") && (!f.Hidden || inRepository(segment))
		if hidden || neverTransferred(segment) {
			return true
		}
	}
	return pathmatch.Patterns(f.Exclude).Matches(name)
}

// Excludes reports whether the user has excluded the name, so that its key does not matter.
func (f Filter) Excludes(name string) bool {
	return name != "" && pathmatch.Patterns(f.Exclude).Matches(name)
}

// Patterns returns patterns for the excluded and the hidden names, as many as fit into a request.
func (f Filter) Patterns() (patterns []string) {
	if !f.Hidden {
		patterns = []string{".*"}
	}
	for _, pattern := range f.Exclude {
		fits := len(strings.Join(patterns, "\n"))+len(pattern) < command.MaxIgnoredPatterns
		if fits && !strings.Contains(pattern, "\n") {
			patterns = append(patterns, pattern)
		}
	}
	return patterns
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
	if pattern := pathmatch.Patterns(f.Exclude).FirstInvalid(); pattern != "" {
		return problem.New("use *, ? and [a-z]; a pattern without a slash matches at any depth", "--exclude %q is not a valid pattern", pattern)
	}
	return nil
}

// Package keydir reads a directory as keys, and writes keys to a directory. All access goes through
// an os.Root, so that no name or symbolic link leads outside the directory.
package keydir

import (
	"path"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// Filter selects the names that take part in a transfer. A name that it skips is neither written nor
// deleted, in either direction.
type Filter struct {
	Hidden bool // include names that begin with a dot
	// Exclude holds patterns for path.Match. A pattern with a slash is matched from the top of the
	// directory, and any other against each segment of a name.
	Exclude []string
}

// OriginFile names the file that describes a pulled directory. It matches neverTransferred in earlier releases too.
const OriginFile = "..holdfast-origin"

// neverTransferred matches the files of editors and desktops, the internals of Kubernetes volumes,
// and this package's temporary files.
var neverTransferred = []string{
	"*~", "#*#", ".#*", "*.swp", "*.swo", "*.bak", "*.orig", ".DS_Store", "._*", "Thumbs.db", "desktop.ini", "..?*", atomicfile.TemporaryPrefix + "*",
}

// Skips reports whether the filter skips a slash-separated name or one of the directories above it.
func (f Filter) Skips(name string) bool {
	if inRepository(name) {
		return true
	}
	segments := strings.Split(strings.TrimSuffix(name, "/"), "/")
	for i, segment := range segments {
		matches := func(pattern string) bool {
			pattern, subject := strings.TrimSuffix(pattern, "/"), segment
			if strings.Contains(pattern, "/") {
				pattern, subject = strings.TrimPrefix(path.Clean(pattern), "/"), strings.Join(segments[:i+1], "/")
			}
			ok, _ := path.Match(pattern, subject) // the caller has validated the patterns
			return ok
		}
		if (!f.Hidden && strings.HasPrefix(segment, ".")) || slices.ContainsFunc(neverTransferred, matches) || slices.ContainsFunc(f.Exclude, matches) {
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

package origin

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// entryAttribute, followed by a file's name, holds a second copy of a rendered document's origin on its directory.
// Most editors save by renaming a new file, which has no attributes.
const entryAttribute = "user.holdfast.entry."

// maxDirectoryNotes leaves room for access lists in the 4 KiB that ext4 has for all attributes of a directory.
const maxDirectoryNotes = 3 << 10

// OfDocument returns the origin of a document, even if an editor has replaced the file. The file may be nil.
func OfDocument(f *os.File) Record {
	o := Of(f)
	if path, err := filepath.EvalSymlinks(PathOf(f)); err == nil && o.Revision == 0 {
		_ = json.Unmarshal([]byte(FileNote(filepath.Dir(path), entryAttribute+filepath.Base(path))), &o)
	}
	return o
}

// writeEntry records the origin of the file at path on its directory, if the file is a rendered document.
func (o Record) writeEntry(path string) {
	path, _ = filepath.EvalSymlinks(path)
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && o.Document {
		dir, attribute, text := filepath.Dir(path), entryAttribute+filepath.Base(path), string(o.encode())
		trimEntries(dir, attribute, len(attribute)+len(text)+len(FileNote(dir, Attribute)))
		SetFileNote(dir, attribute, text)
	}
}

// trimEntries removes the entries of missing files from dir, and those of the oldest files until the reserved number
// of bytes is free. It ignores the attribute keep.
func trimEntries(dir, keep string, reserved int) {
	notes, modified := FileNotes(dir), map[string]time.Time{}
	for attribute := range notes {
		if name, ok := strings.CutPrefix(attribute, entryAttribute); ok && attribute != keep {
			if info, err := os.Stat(filepath.Join(dir, name)); err == nil {
				modified[attribute] = info.ModTime()
			} else {
				_ = unix.Removexattr(dir, attribute)
			}
		}
	}

	newestFirst := func(a, b string) int { return modified[b].Compare(modified[a]) }
	for _, attribute := range slices.SortedFunc(maps.Keys(modified), newestFirst) {
		reserved += len(attribute) + len(notes[attribute])
		if reserved > maxDirectoryNotes {
			_ = unix.Removexattr(dir, attribute)
		}
	}
}

package origin

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// entryAttribute, followed by a file's name, holds a second copy of a commented document's origin on its directory.
// Most editors save by renaming a new file, which would otherwise fall back to the revision in its comment.
const entryAttribute = "user.holdfast.entry."

// maxDirectoryNotes leaves room for access lists in the 4 KiB that ext4 has for all attributes of a directory.
const maxDirectoryNotes = 3 << 10

// entryOf returns the record that writeEntry has left for path. It counts only if the file's comment matches it.
func entryOf(path string) (o Record) {
	path, _ = filepath.EvalSymlinks(path)
	_ = json.Unmarshal([]byte(FileNote(filepath.Dir(path), entryAttribute+filepath.Base(path))), &o)
	return o
}

// writeEntry records the origin of the file at path on its directory, if the file has it in a comment.
func (o Record) writeEntry(path string) {
	path, _ = filepath.EvalSymlinks(path)
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && o.Newest != 0 {
		dir, attribute, text := filepath.Dir(path), entryAttribute+filepath.Base(path), string(o.encode())
		trimEntries(dir, attribute, len(attribute)+len(text)+len(FileNote(dir, Attribute)))
		SetFileNote(dir, attribute, text)
	}
}

// trimEntries removes the entries of missing files from dir, and others until the reserved number of bytes is free.
// It ignores the attribute keep.
func trimEntries(dir, keep string, reserved int) {
	for attribute, text := range FileNotes(dir) {
		if name, ok := strings.CutPrefix(attribute, entryAttribute); ok && attribute != keep {
			size := len(attribute) + len(text)
			if _, err := os.Stat(filepath.Join(dir, name)); err != nil || reserved+size > maxDirectoryNotes {
				_ = unix.Removexattr(dir, attribute)
			} else {
				reserved += size
			}
		}
	}
}

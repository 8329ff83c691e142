package cli

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// Commands note in extended attributes where a file or directory came from, because its contents belong to
// other programs. A file system without such attributes, or a copy of the file, has no notes.
const (
	// hiddenKeysAttribute is "true" if the token could not read all keys, and "false" if it could.
	hiddenKeysAttribute = "user.holdfast.hidden-keys"
	// pulledAttribute holds the headDigest of a protected file that kv pull has written, and so may delete.
	pulledAttribute = "user.holdfast.pulled"
)

// fileNote returns an extended attribute of path, or "".
func fileNote(path, attribute string) string {
	var text [128]byte
	n, err := unix.Getxattr(path, attribute, text[:])
	if err != nil {
		return ""
	}
	return string(text[:n])
}

// setFileNote sets an extended attribute if possible. It does not touch a file that has the value already.
func setFileNote(path, attribute, value string) {
	if fileNote(path, attribute) != value {
		_ = unix.Setxattr(path, attribute, []byte(value), 0)
	}
}

// headDigest returns a digest of the start of a file.
func headDigest(path string) string { return fmt.Sprintf("%x", sha256.Sum256(cliutil.FileHead(path))) }

// partialSource returns the pulled directory or rendered file nearest above path, if keys were hidden when
// it was written. Otherwise it returns "".
func partialSource(path string) string {
	for path, _ = filepath.Abs(path); path != filepath.Dir(path); path = filepath.Dir(path) {
		switch fileNote(path, hiddenKeysAttribute) {
		case "true":
			return path
		case "false":
			return ""
		}
	}
	return ""
}

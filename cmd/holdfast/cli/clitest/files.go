package clitest

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
	"unicode/utf16"

	"golang.org/x/sys/unix"
)

// DirWith creates a directory with the given files.
func DirWith(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, value := range files {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(value), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// ContentsOf returns the contents of a file, or nil if it cannot be read.
func ContentsOf(path string) []byte {
	contents, _ := os.ReadFile(path)
	return contents
}

// FileEquals reports whether a file exists and has exactly these contents.
func FileEquals(path string, contents []byte) bool {
	current, err := os.ReadFile(path)
	return err == nil && bytes.Equal(current, contents)
}

// FileHasMode reports whether a file has exactly these permissions.
func FileHasMode(path string, mode os.FileMode) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().Perm() == mode
}

// SaveByRename replaces a file as most editors do.
func SaveByRename(t *testing.T, path, text string) {
	t.Helper()
	EditFile(t, path+"~", text)
	if err := os.Rename(path+"~", path); err != nil {
		t.Fatal(err)
	}
}

// EditFile writes a file in place, or removes it if text is empty.
func EditFile(t *testing.T, path, text string) {
	t.Helper()
	if os.WriteFile(path, []byte(text), 0o600) != nil || (text == "" && os.Remove(path) != nil) {
		t.Fatal("cannot edit", path)
	}
}

// NeedExtendedAttributes skips the test unless temporary files can have extended attributes.
func NeedExtendedAttributes(t *testing.T) {
	t.Helper()
	if err := unix.Setxattr(t.TempDir(), "user.holdfast.test", []byte("1"), 0); err != nil {
		t.Skip("the file system has no extended attributes:", err)
	}
}

// AsUTF16 encodes text as UTF-16.
func AsUTF16(order binary.AppendByteOrder, text string) (b []byte) {
	for _, u := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, u)
	}
	return b
}

// Package storetest has helpers for the tests of package store and the packages below it.
package storetest

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Tree describes all files under path, including their contents and modification times. Two results
// are equal only if nothing was touched in between.
func Tree(t testing.TB, path string) string {
	t.Helper()
	var b strings.Builder
	err := filepath.WalkDir(path, func(p string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		fi, err := e.Info()
		if err != nil {
			return err
		}
		fmt.Fprintf(&b, "%s %v %d %v", p, fi.Mode(), fi.Size(), fi.ModTime().UnixNano())
		if fi.Mode().IsRegular() {
			data, err := os.ReadFile(p)
			if err != nil {
				return err
			}
			fmt.Fprintf(&b, " %x", sha256.Sum256(data))
		}
		b.WriteByte('\n')
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// WantOneLine checks that err is a single line with the given cause and a remedy.
func WantOneLine(t testing.TB, err error, cause string) {
	t.Helper()
	if err == nil {
		t.Fatalf("no error; want one about %q", cause)
	}
	s := err.Error()
	before, remedy, ok := strings.Cut(s, "; ")
	if strings.Contains(s, "\n") || !ok || len(remedy) < 10 || !strings.Contains(before, cause) {
		t.Errorf("error %q: want one line with %q before the semicolon and a remedy after it", s, cause)
	}
}

// Write creates or replaces a file, and fails the test on error.
func Write(t testing.TB, path string, data []byte) {
	t.Helper()
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// Remove removes a file or directory tree, and fails the test on error.
func Remove(t testing.TB, path string) {
	t.Helper()
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}

package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestWrite_ReplacesTheFileOrLeavesItUnchanged(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	for _, contents := range []string{"a long first version", "second"} {
		if err := Write(path, path+".new", []byte(contents), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := Write(path, filepath.Join(dir, "missing", "file.new"), []byte("third"), 0o600); err == nil {
		t.Error("Write succeeded although it could not create its temporary file")
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "second" {
		t.Errorf("the file holds %q (%v), want %q", got, err, "second")
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("the directory holds %v (%v), want only the file", entries, err)
	}
}

func TestWriteSteps_LeavesOldContentsUntilRename(t *testing.T) {
	crash := errors.New("crash")
	for stop, want := range map[string]string{"create": "old", "write": "old", "rename": "new"} {
		path := filepath.Join(t.TempDir(), "file")
		if err := Write(path, path+".new", []byte("old"), 0o600); err != nil {
			t.Fatal(err)
		}
		err := WriteSteps(path, path+".new", []byte("new"), 0o600, func(step string) error {
			if step == stop {
				return crash
			}
			return nil
		})
		if got, _ := os.ReadFile(path); err != crash || string(got) != want {
			t.Errorf("after a crash at %s the file holds %q (%v), want %q", stop, got, err, want)
		}
	}
}

package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestEmpty_KeepsTheFilesOfOthers(t *testing.T) {
	dir := t.TempDir()
	files := map[string]bool{"backups/daily/manifest.json": true, "before.snap": true, "backup.key": true, LockFile: true, IdentityFile: false, StateFile: false, ScratchDir + "/a.snap": false}
	for _, name := range []string{"export.json", "cluster-secret", "certs/node.pem", ".ssh/authorized_keys", StateFile + ".bak"} {
		files[name] = true
	}
	for _, name := range []string{"log/wal-meta.db", "state.db.spare.new", CorruptStatePrefix + "3", "replica.db", ".clock.spare", ".job-key-1", ".revocations"} {
		files[name] = false
	}
	for name := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), DirMode), os.WriteFile(path, nil, FileMode)); err != nil {
			t.Fatal(err)
		}
	}
	if err := empty(dir); err != nil {
		t.Fatal(err)
	}
	for name, kept := range files {
		if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != kept {
			t.Errorf("%s should be kept: %v, got %v", name, kept, err)
		}
	}
	if _, _, err := Inspect(dir); err != nil {
		t.Errorf("a node cannot start in the emptied directory: %v", err)
	}
}

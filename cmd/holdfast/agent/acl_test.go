package agent

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestAuditLog_FollowsRotationByAnotherProgram(t *testing.T) {
	for name, rotate := range map[string]func(path string) error{
		"create":       func(path string) error { return cmp.Or(os.Rename(path, path+".1"), os.WriteFile(path, nil, 0o600)) },
		"nocreate":     func(path string) error { return os.Rename(path, path+".1") },
		"delete":       os.Remove,
		"copytruncate": func(path string) error { return os.Truncate(path, 0) },
	} {
		path := filepath.Join(t.TempDir(), "audit.log")
		log := auditLog(path)
		for _, entry := range []string{"first\n", "second\n", "third\n"} {
			_, writeErr := io.WriteString(log, entry)
			got, readErr := os.ReadFile(path)
			if err := cmp.Or(writeErr, readErr, rotate(path)); err != nil || string(got) != entry {
				t.Errorf("%s: the log has %q, want %q: %v", name, got, entry, err)
			}
		}
	}
}

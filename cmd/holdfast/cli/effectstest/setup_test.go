package effectstest

import (
	"io"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

// stubReads starts a node that responds to the given paths with fixed bodies.
func stubReads(t *testing.T, bodies map[string]string) {
	clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		body, ok := bodies[r.URL.Path]
		if ok = ok && (r.Method == http.MethodGet || r.URL.Query().Has("dry_run")); ok {
			_, _ = io.WriteString(w, body)
		}
		return ok
	})
}

func TestIdentityFile_NeedsRecipientForWriting(t *testing.T) {
	clitest.StartBootstrapped(t)
	key := filepath.Join(t.TempDir(), "missing")
	clitest.WantOnStderr(t, 1, "weaken-backup", "backup", "set", "--to", t.TempDir(), "--identity-file", key, "--wait=0")
	clitest.WantOnStderr(t, 1, "only decrypts", "backup", "journal", "--name=j", "--to", t.TempDir(), "--identity-file", key)
}

func TestBackupSet_FailsWithoutWriter(t *testing.T) {
	stubReads(t, map[string]string{"/v1/backup": `{"Settings":{"To":"/b"},"Journal":{"State":"level"}}`})
	clitest.WantOnStderr(t, 1, "no node has confirmed", "backup", "set", "--wait=1ms")
}

package cli

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestRedirect_KeepsChosenPermissions(t *testing.T) {
	clitest.StartInDirWithACLs(t, "app/a")
	defer syscall.Umask(syscall.Umask(0o022))
	for line, fromPublic := range map[string]os.FileMode{"kv export app/": 0o600, "snapshot save -": 0o600, "kv render app/": 0o644, "kv get app/a": 0o644} {
		for mode, want := range map[os.FileMode]os.FileMode{0o644: fromPublic, 0o640: 0o640} {
			f, err := os.OpenFile(filepath.Join(t.TempDir(), "f"), os.O_CREATE|os.O_WRONLY|os.O_TRUNC, mode)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			if status := clitest.Execute(t.Context(), strings.Fields(line), nil, f, io.Discard, nil); status != 0 || !clitest.FileHasMode(f.Name(), want) {
				t.Errorf("%s: status %d, want mode %v", line, status, want)
			}
		}
	}
}

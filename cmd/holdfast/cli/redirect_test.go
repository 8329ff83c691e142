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
	clitest.StartStrictWithACLs(t, "app/a")
	defer syscall.Umask(syscall.Umask(0o022))
	t.Chdir(clitest.DirWith(t, map[string]string{"txn": `[{"KV":{"Verb":"get","Key":"app/a"}}]`, "d/a.yaml": "a: 2\n"}))
	clitest.SucceedLines(t, "snapshot save s")
	for _, line := range []string{
		"kv export app/", "snapshot save -", "kv render app/", "kv get app/a", "kv history app/a", "kv list --long --json app/",
		"txn txn", "kv tree --values", "kv load d/a.yaml app/ --diff --dry-run", "kv sync d app/ --diff --dry-run",
		"undo app/ --rev 1 --dry-run", "restore --from s --prefix app/ --dry-run", "snapshot restore s --dry-run",
	} {
		for mode, want := range map[os.FileMode]os.FileMode{0o644: 0o600, 0o640: 0o640} {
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

package kvcmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKVImport_ReadsADirectoryAsKVSyncDoes(t *testing.T) {
	clitest.StartInDirWithACLs(t)
	dir := clitest.DirWith(t, map[string]string{"a": "1\r\n", "sub/b": "\xff", "empty": "", ".hidden": "x", "c.md": "x"})
	clitest.WantLine(t, "kv import "+dir, 1, "needs a prefix")
	clitest.WantLine(t, "kv import --prefix app/ --exclude * "+dir, 1, "no records")
	clitest.WantLine(t, "kv import --prefix app/ --exclude *.md "+dir, 0, "imported 3 records")
	clitest.WantLine(t, "kv sync --prune --exclude *.md "+dir+" app/", 0, "no changes, 3 unchanged")
}

package kvcmd

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKVImport_PrintsHowToUndo(t *testing.T) {
	clitest.StartInDirWithKeys(t, "app/a app/b")
	clitest.SucceedLines(t, "kv export app/ -o f", "kv put app/a later")
	_, undo, _ := strings.Cut(clitest.WantLine(t, "kv import f", 0, `undo "app/"`).Err, "run holdfast ")
	clitest.WantLine(t, undo+" --yes", 0, "")
	clitest.WantLine(t, "kv get app/a", 0, "later")
}

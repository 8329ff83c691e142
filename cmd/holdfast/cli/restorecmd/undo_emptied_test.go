package restorecmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestUndo_RefusesToEmptyAPrefixByAccident(t *testing.T) {
	clitest.StartInDirWithACLs(t)
	dir := clitest.DirWith(t, map[string]string{"a": "1", "b": "1", "c": "1"})
	clitest.SucceedLines(t, "kv sync --reason deploy "+dir+" app/", "kv put --reason deploy app/a bad")
	clitest.WantLine(t, "undo app/ --author reason:deploy --yes", 1, "--allow mass-delete")
	clitest.WantLine(t, "undo app/ --rev 1 --yes", 1, "--allow mass-delete")
	clitest.SucceedLines(t, "kv put app/own 1")
	clitest.WantLine(t, "undo app/ --author reason:deploy --yes", 1, "--allow mass-delete")
	clitest.WantLine(t, "kv list --count app/", 0, "4")

	// A rollback may delete more keys than it leaves, and revisions that are named may empty the prefix.
	clitest.SucceedLines(t, "kv put web/kept 1", "kv sync --reason more "+dir+" web/")
	clitest.WantLine(t, "undo web/ --author reason:more --yes", 0, "changed 3 keys")
	clitest.WantLine(t, "undo app/ --first-rev 2 --yes", 0, "changed 4 keys")
}

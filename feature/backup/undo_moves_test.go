package backup_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestUndo_KeepsTheOnlyCopyOfMovedKeys(t *testing.T) {
	clitest.StartInDirWithKeys(t, "app/a/k app/b/x app/b/y app/c/k")
	clitest.SucceedLines(t, "snapshot save s.snap")
	var moved display.WriteReport
	_ = json.Unmarshal([]byte(clitest.SucceedLines(t, "kv mv --recurse app/a/ app/b/ --json")), &moved)
	clitest.SucceedLines(t, "copy send app/c/ --to here/app/d/ --mode move --yes --reason tidying")
	undo := fmt.Sprintf("undo --yes --first-rev %d ", moved.Index)
	clitest.WantLine(t, undo+"app/b/", 1, "only copy")
	clitest.WantLine(t, undo+"app/d/", 1, "only copy")
	clitest.WantLine(t, "restore --from s.snap --yes --prefix app/b/", 1, "only copy")
	clitest.WantNoWarning(t, undo+"app/")
}

func TestUndo_FindsAMoveAmongManyOtherChanges(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithKeys(t, "old/k app/a")
	var moved display.WriteReport
	_ = json.Unmarshal([]byte(clitest.SucceedLines(t, "kv mv old/k app/z --json")), &moved)
	for i := range cliutil.StepsShown + 20 {
		clitest.SucceedLines(t, fmt.Sprintf("kv put app/k%d v", i))
	}
	clitest.WantLine(t, fmt.Sprintf("undo --yes --first-rev %d app/", moved.Index), 1, "only copy")
}

func TestUndo_KeepsKeysThatAnotherClusterHasMovedHere(t *testing.T) {
	b := "http://" + clitest.StartMirrorPair(t, "m/a c/a")
	var before display.WriteReport
	_ = json.Unmarshal([]byte(clitest.SucceedLines(t, "kv put other 1 --json --http-addr "+b)), &before)
	clitest.SucceedLines(t, "copy send m/ --mode move --yes --reason tidying --to "+b, "copy send c/ --to "+b)
	undo := fmt.Sprintf("undo --yes --http-addr %s --first-rev %d ", b, before.Index)
	clitest.WantLine(t, undo+"m/", 1, "only copy")
	clitest.SucceedLines(t, undo+"c/")
}

func TestUndo_OfAMovesSourceAndThenItsTargetLosesNothing(t *testing.T) {
	clitest.StartInDirWithKeys(t, "k")
	for _, move := range []string{"kv mv --recurse from/ to/", "copy send from/ --to here/to/ --mode move --yes"} {
		var before display.WriteReport
		_ = json.Unmarshal([]byte(clitest.SucceedLines(t, "kv put from/a 1 --json")), &before)
		clitest.SucceedLines(t, move)
		undo := fmt.Sprintf("undo --yes --first-rev %d ", before.Index+1)
		clitest.WantLine(t, undo+"to/", 1, "--allow overwrite")
		clitest.WantNoWarning(t, undo+"from/", undo+"to/")
	}
}

package cli

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/display"
)

func TestUndo_KeepsTheOnlyCopyOfMovedKeys(t *testing.T) {
	startStrictWithKeys(t, "app/a/k app/b/x app/b/y app/c/k")
	succeedLines(t, "snapshot save s.snap")
	var moved display.WriteReport
	_ = json.Unmarshal([]byte(succeedLines(t, "kv mv --recurse app/a/ app/b/ --json")), &moved)
	succeedLines(t, "send app/c/ --to here/app/d/ --mode move --yes")
	undo := fmt.Sprintf("undo --yes --first-rev %d ", moved.Index)
	wantLine(t, undo+"app/b/", 1, "only copy")
	wantLine(t, undo+"app/d/", 1, "only copy")
	wantLine(t, "restore --from s.snap --yes --prefix app/b/", 1, "only copy")
	wantNoWarning(t, undo+"app/")
}

func TestUndo_FindsAMoveAmongManyOtherChanges(t *testing.T) {
	startStrictWithKeys(t, "old/k app/a")
	var moved display.WriteReport
	_ = json.Unmarshal([]byte(succeedLines(t, "kv mv old/k app/z --json")), &moved)
	for i := range cliutil.StepsShown + 20 {
		succeedLines(t, fmt.Sprintf("kv put app/k%d v", i))
	}
	wantLine(t, fmt.Sprintf("undo --yes --first-rev %d app/", moved.Index), 1, "only copy")
}

func TestUndo_KeepsKeysThatAnotherClusterHasMovedHere(t *testing.T) {
	b := "http://" + startMirrorPair(t, "m/a c/a")
	var before display.WriteReport
	_ = json.Unmarshal([]byte(succeedLines(t, "kv put other 1 --json --http-addr "+b)), &before)
	succeedLines(t, "send m/ --mode move --yes --to "+b, "send c/ --to "+b)
	undo := fmt.Sprintf("undo --yes --http-addr %s --first-rev %d ", b, before.Index)
	wantLine(t, undo+"m/", 1, "only copy")
	succeedLines(t, undo+"c/")
}

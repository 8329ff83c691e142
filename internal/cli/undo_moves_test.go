package cli

import (
	"encoding/json"
	"fmt"
	"testing"
)

func TestUndo_KeepsTheOnlyCopyOfMovedKeys(t *testing.T) {
	startStrictWithKeys(t, "app/a/k app/b/x app/b/y app/c/k")
	succeedLines(t, "snapshot save s.snap")
	var moved writeReport
	_ = json.Unmarshal([]byte(succeedLines(t, "kv mv --recurse app/a/ app/b/ --json")), &moved)
	succeedLines(t, "send app/c/ --to here/app/d/ --mode move --yes")
	undo := fmt.Sprintf("undo --yes --first-rev %d ", moved.Index)
	wantLine(t, undo+"app/b/", 1, "only copy")
	wantLine(t, undo+"app/d/", 1, "only copy")
	wantLine(t, "restore --from s.snap --yes --prefix app/b/", 1, "only copy")
	wantNoWarning(t, undo+"app/")
}

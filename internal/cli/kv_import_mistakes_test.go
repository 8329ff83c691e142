package cli

import (
	"strings"
	"testing"
)

func TestKVImport_GuardsAPrefixWithoutASlash(t *testing.T) {
	startStrictWithKeys(t, "app/a")
	succeedLines(t, "kv export app/ -o f")
	wantLine(t, "kv import f --prefix st", 1, "slash")
	wantNoWarning(t, "kv import f --prefix st --force", "kv import f --prefix st/")
}

func TestKVImport_PrintsHowToUndo(t *testing.T) {
	startStrictWithKeys(t, "app/a app/b")
	succeedLines(t, "kv export app/ -o f", "kv put app/a later")
	_, undo, _ := strings.Cut(wantLine(t, "kv import f", 0, `undo "app/"`).err, "run holdfast ")
	wantLine(t, undo+" --yes", 0, "")
	wantLine(t, "kv get app/a", 0, "later")
}

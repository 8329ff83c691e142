package cli

import (
	"encoding/base64"
	"strings"
	"testing"
)

func TestKVImport_OfAnEditedExportRevertsNoLaterWrite(t *testing.T) {
	startStrictWithACLs(t, "app/a", "app/b")
	succeedLines(t, "kv export app/ -o f.json", "kv export app/ -o backup.json")
	encode := func(value string) string { return base64.StdEncoding.EncodeToString([]byte(value)) }
	exported := string(contentsOf("f.json"))
	for _, value := range []string{"edited", "edited again"} {
		saveByRename(t, "f.json", strings.Replace(exported, encode("app/a"), encode(value), 1))
		wantNoWarning(t, "kv import f.json")
	}
	for _, later := range []string{"kv put app/b later", "kv delete app/b"} {
		succeedLines(t, later)
		wantLine(t, "kv import f.json", 1, `later change of "app/b"`)
		wantNoWarning(t, "kv import f.json --force", later, "kv import backup.json")
	}
}

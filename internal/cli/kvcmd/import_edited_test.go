package kvcmd

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
)

func TestKVImport_OfAnEditedExportRevertsNoLaterWrite(t *testing.T) {
	clitest.StartStrictWithACLs(t, "app/a", "app/b")
	clitest.SucceedLines(t, "kv export app/ -o f.json", "kv export app/ -o backup.json")
	encode := func(value string) string { return base64.StdEncoding.EncodeToString([]byte(value)) }
	exported := string(clitest.ContentsOf("f.json"))
	for _, value := range []string{"edited", "edited again"} {
		clitest.SaveByRename(t, "f.json", strings.Replace(exported, encode("app/a"), encode(value), 1))
		clitest.WantNoWarning(t, "kv import f.json")
	}
	for _, later := range []string{"kv put app/b later", "kv delete app/b"} {
		clitest.SucceedLines(t, later)
		clitest.WantLine(t, "kv import f.json", 1, `later change of "app/b"`)
		clitest.WantNoWarning(t, "kv import f.json --force", later, "kv import backup.json")
	}
}

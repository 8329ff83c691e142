package recovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestJournalRecover_PrefersTheLaterSourceInEitherOrder(t *testing.T) {
	file := func(changes ...string) string {
		path, lines := filepath.Join(t.TempDir(), "aside"), []byte{}
		for i, change := range changes {
			op, key, _ := strings.Cut(change, " ")
			lines = fmt.Appendf(lines, `{"revision":%d,"op":%q,"key":%q,"value":"eA==","after":1}`+"\n", 100+i, op, key)
		}
		if err := os.WriteFile(path, lines, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	early, late := file("put a/job", "put b/own"), file("put a/job", "put a/new", "delete a/job")
	for status, order := range [][]string{{early, late}, {late, early}} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			clitest.StartNodeWithKeys(t, clitest.NewNode(t), "k")
			clitest.SucceedLines(t, "operator advance-revision --yes")
			clitest.Succeed(t, "backup", "journal", "recover", order[0], "--yes")
			clitest.WantOnStderr(t, status, "", "backup", "journal", "recover", order[1], "--yes")
			clitest.Succeed(t, "kv", "list").WantOutput(t, "a/new\nb/own\nk\n")
		})
	}
}

package filescmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
)

func TestKVSync_HonoursEarlierExclusionsAtAnyLevel(t *testing.T) {
	clitest.NeedExtendedAttributes(t)
	clitest.StartStrictWithKeys(t, "p/sub/a q/sub/a r/sub/a")
	clitest.SucceedLines(t, "kv pull p/ p --exclude *.secret", "kv pull q/ q", "kv pull r/ r")
	for _, dir := range []string{"p", "q", "r"} {
		clitest.EditFile(t, dir+"/sub/k.secret", "x")
	}
	clitest.SucceedLines(t, "kv sync q q/ --exclude *.secret", "kv sync r/sub r/sub/ --exclude *.secret")
	for _, dir := range []string{"p", "q/sub", "r"} {
		clitest.WantLine(t, "kv sync "+dir+" "+dir+"/", 1, "excluded")
	}
}

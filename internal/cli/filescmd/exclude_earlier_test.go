package filescmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
)

func TestKVSync_RemembersItsExcludes(t *testing.T) {
	clitest.StartStrictWithACLs(t)
	clitest.EditFile(t, "public", "1")
	clitest.EditFile(t, "private", "2")
	clitest.SucceedLines(t, "kv sync . app/ --exclude private", "kv sync . app/ --exclude priv*")
	clitest.WantLine(t, "kv sync . app/", 1, "--exclude 'priv*'")
	clitest.SucceedLines(t, "kv sync . app/ --force")
	clitest.EditFile(t, "private", "3")
	clitest.SucceedLines(t, "kv sync . app/")
}

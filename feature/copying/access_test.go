package copying_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestJobs_ExposeKeysOnlyWithConfirmation(t *testing.T) {
	open := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, open)
	clitest.StartInDirWithACLs(t, "a/k")
	target := "http://" + open.Config.HTTP
	for _, line := range []string{
		"copy send a/ --to ", "copy send a/ --yes --detach --to ", "copy mirror a/ --to ", "copy send a/ --to ", "copy mirror a/ --to ",
		"copy compare --prefix a/ --repair a-to-b --yes here ",
	} {
		clitest.WantLine(t, line+target, 1, "--allow expose")
	}
	clitest.WantLine(t, "copy send a/ --dry-run --to "+target, 1, "expose:")
	clitest.Run(t, "", "kv", "get", "a/k", "--http-addr", target).WantResult(t, 1)
	clitest.SucceedLines(t, "copy send a/ --allow expose --to "+target, "kv get a/k --http-addr "+target)
}

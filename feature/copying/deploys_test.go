package copying_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestCopies_KeepTheLargestDeployInOneRevision(t *testing.T) {
	long.Skip(t)
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "app/00000")
	c, err := client.New(client.Config{Addresses: []string{l.Config.HTTP}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	clitest.SucceedLines(t, "copy mirror app/ --to here/followed/")

	var deploy command.DeployRequest
	value := []byte(strings.Repeat("x", command.MaxDeployBytes/command.MaxDeployKeys-len("app/00000")))
	for i := range command.MaxDeployKeys {
		deploy.Keys = append(deploy.Keys, command.DeployKey{Key: fmt.Sprintf("%05d", i), Value: value})
	}
	if _, err := c.Deploy(t.Context(), "app/", deploy); err != nil {
		t.Fatal(err)
	}
	clitest.SucceedLines(t, "kv cp --recurse app/ copied/", "copy send app/ --to here/sent/ -q", "copy mirror app/ --to here/first/ -q")
	for _, prefix := range []string{"followed/", "copied/", "sent/", "first/"} {
		var records []command.Record
		clitest.Eventually(t, prefix+" is complete", func() bool {
			records, _, _ = c.List(t.Context(), prefix)
			return len(records) == command.MaxDeployKeys
		})
		if first, last := records[0].ModifyRevision, records[len(records)-1].ModifyRevision; first != last {
			t.Errorf("%s has the revisions %d to %d", prefix, first, last)
		}
	}
}

func TestCopies_FailWithoutKeys(t *testing.T) {
	clitest.StartInDirWithACLs(t, "renamed/k")
	clitest.EditFile(t, "empty.json", "[]")
	for _, line := range []string{
		"kv export old/ -o out.json", "kv export old/", "kv import empty.json", "copy send old/ --to here/new/", "copy send old/ --to here/new/ --detach",
		"copy send old/ --file empty.json --to here/new/", "copy compare here/old/ here/new/",
	} {
		clitest.WantLine(t, line, 1, "--allow-empty")
		clitest.WantNoWarning(t, line+" --allow-empty")
	}
}

package operatorcmd

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestCompact_RemovesASecretFromHistory(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	pasted := clitest.Put(t, "db", "hunter2")
	clitest.SucceedLines(t, "kv delete db", "operator compact --dry-run")
	clitest.Succeed(t, "kv", "get", "db", "--rev", pasted).WantOutput(t, "hunter2\n")
	clitest.WantLine(t, "operator compact --rev 999", 1, "only at revision")

	clitest.WantNoWarning(t, "operator compact", "operator compact", "operator compact --rev 1")
	clitest.WantLine(t, "kv get db --rev "+pasted, 1, "compacted")
	if r := clitest.Run(t, "", "kv", "history", "db"); strings.Contains(r.Out, "hunter2") {
		t.Errorf("history still has the password: %s", r.Out)
	}
}

func TestCompact_IsAnEffectOnlyIfAJournalIsBehind(t *testing.T) {
	long.Skip(t)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	clitest.Succeed(t, "backup", "set", "--to", t.TempDir())
	stop := clitest.FollowWithJournal(t, "offsite", t.TempDir())
	clitest.WantNoWarning(t, "kv put a 2", "operator compact", "operator compact")
	stop()
	clitest.Succeed(t, "kv", "put", "a", "3")
	clitest.WantParts(t, clitest.Run(t, "", "operator", "compact"), 1, "offsite", "--allow weaken-backup")
	clitest.WantNoWarning(t, "operator compact --allow weaken-backup")
}

package doctor_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestDoctor_AdaptsItsRemedyForLostWritesToARestore(t *testing.T) {
	long.Skip(t)
	l, dir := clitest.NewNode(t), t.TempDir()
	clitest.StartNodeWithKeys(t, l, "k")
	clitest.FollowWithJournal(t, "vault", dir)()
	revertDisk := clitest.SaveDisk(clitest.NewKeyStager(t, l.Config.HTTP), l)
	clitest.FollowWithJournal(t, "vault", dir)()
	revertDisk()
	clitest.Succeed(t, "operator", "advance-revision", "--yes")
	clitest.FollowWithJournal(t, "vault", dir)()
	check := func(status int, remedy string) {
		t.Helper()
		clitest.WantOnStderr(t, status, "timeline 1", "backup", "journal", "recover", dir, "--timeline=1", "--dry-run")
		clitest.WantParts(t, clitest.Run(t, "", "doctor"), 1, "writes_unrecovered", "--timeline 1", remedy)
	}
	check(0, "!--after-rev")
	clitest.Succeed(t, "restore", "--from", dir, "--timeline=1", "--yes")
	check(1, "--after-rev")
	clitest.Succeed(t, "backup", "journal", "recover", dir, "--timeline=1", "--after-rev=8", "--dry-run")
}

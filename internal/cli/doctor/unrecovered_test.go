package doctor_test

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestDoctor_AdaptsItsRemedyForLostWritesToARestore(t *testing.T) {
	long.Skip(t)
	l, dir := clitest.NewNode(t), t.TempDir()
	clitest.StartNodeWithKeys(t, l, "k")
	clitest.FollowWithJournal(t, "vault", dir)()
	rollBack := clitest.SaveDisk(clitest.NewKeyStager(t, l.Config.HTTP), l)
	clitest.FollowWithJournal(t, "vault", dir)()
	rollBack()
	clitest.Succeed(t, "operator", "advance-revision", "--yes")
	clitest.FollowWithJournal(t, "vault", dir)()
	check := func(status int, remedy string) {
		t.Helper()
		clitest.WantOnStderr(t, status, "timeline 1", "journal", "recover", dir, "--timeline=1", "--dry-run")
		if out := clitest.Run(t, "", "doctor").Out; !strings.Contains(strings.Join(strings.Fields(out), " "), remedy) {
			t.Errorf("no %q in %s", remedy, out)
		}
	}
	check(0, "recover LOCATION --timeline 1, and")
	clitest.Succeed(t, "restore", "--from", dir, "--timeline=1", "--yes")
	check(1, "if you have restored that timeline")
	clitest.Succeed(t, "journal", "recover", dir, "--timeline=1", "--after-rev=8", "--dry-run")
}

package cli

import (
	"strings"
	"testing"
)

func TestDoctor_AdaptsItsRemedyForLostWritesToARestore(t *testing.T) {
	l, dir := newSingleNode(t), t.TempDir()
	startNodeWithKeys(t, l, "k")
	followWithJournal(t, "vault", dir)()
	rollBack := saveDisk(newKeyStager(t, l.cfg.HTTP), l)
	followWithJournal(t, "vault", dir)()
	rollBack()
	succeed(t, "operator", "advance-revision", "--yes")
	followWithJournal(t, "vault", dir)()
	check := func(status int, remedy string) {
		t.Helper()
		wantOnStderr(t, status, "timeline 1", "journal", "recover", dir, "--timeline=1", "--dry-run")
		if out := cli(t, "", "doctor").out; !strings.Contains(strings.Join(strings.Fields(out), " "), remedy) {
			t.Errorf("no %q in %s", remedy, out)
		}
	}
	check(0, "recover LOCATION --timeline 1, and")
	succeed(t, "restore", "--from", dir, "--timeline=1", "--yes")
	check(1, "if you have restored that timeline")
	succeed(t, "journal", "recover", dir, "--timeline=1", "--after-rev=8", "--dry-run")
}

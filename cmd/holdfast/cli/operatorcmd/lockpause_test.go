package operatorcmd

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestRecovery_KeepsLocksPausedUntilAnOperatorEndsThePause(t *testing.T) {
	long.Skip(t)
	foreign, _ := clitest.NewSnapshotFile(t)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	own := filepath.Join(t.TempDir(), "own.snap")
	clitest.Succeed(t, "snapshot", "save", own)
	if r := clitest.Succeed(t, "restore", "--from", own, "--yes"); strings.Contains(r.Err, "paused") {
		t.Errorf("the cluster's own past needs no pause: %+v", r)
	}
	clitest.Succeed(t, "lock", "--try", "job", "--", "true")
	for _, args := range [][]string{
		{"operator", "advance-revision"}, {"restore", "--from", foreign, "--all", "--allow=mismatch"}, {"snapshot", "restore", foreign, "--allow=mismatch,mass-delete"},
	} {
		if r := clitest.Succeed(t, append(args, "--yes")...); !strings.Contains(r.Out+r.Err, command.LocksStayPaused) {
			t.Errorf("%q does not name the step: %+v", args, r)
		}
		if r := clitest.Run(t, "", "lock", "--try", "job", "--", "true"); r.Status != 1 || !strings.Contains(r.Err, "until an operator ends") {
			t.Errorf("%q: %+v", args, r)
		}
		clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
		clitest.Succeed(t, "lock", "--try", "job", "--", "true")
	}
	wantIndefinitePause(t, foreign)
}

func wantIndefinitePause(t *testing.T, file string) {
	t.Helper()
	r := clitest.Succeed(t, "restore", "--from", file, "--data-dir", filepath.Join(t.TempDir(), "new"), "--node", "n1", "--site", "home")
	if !strings.Contains(r.Out, "locks stay paused until") {
		t.Errorf("%+v", r)
	}
}

package operatorcmd

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestAdvanceRevision_IsPassedByARestoreOfAnEarlierPoint(t *testing.T) {
	run := func(args ...string) (out struct{ Revision, Index uint64 }) {
		t.Helper()
		r := clitest.Run(t, "", append(args, "--yes", "--json")...)
		if err := json.Unmarshal([]byte(r.Out), &out); err != nil || r.Status != 0 {
			t.Fatalf("%+v: %v", r, err)
		}
		return out
	}
	old := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, old, "a")
	if r := clitest.Run(t, "", "operator", "advance-revision"); r.Status == 0 {
		t.Errorf("no confirmation was needed: %+v", r)
	}
	backup := filepath.Join(filepath.Dir(old.Config.DataDir), "backup")
	clitest.Succeed(t, "backup", "set", "--to", backup)
	clitest.PutNow(old, "a", "early")
	late := run("operator", "advance-revision", "--after-rev", fmt.Sprint(uint64(1<<40))).Revision
	clitest.PutNow(old, "a", "late")
	if err := old.Stop(); err != nil {
		t.Fatal(err)
	}
	old.Stop = func() error { return nil } // for the cleanup
	clitest.Succeed(t, "check", old.Config.DataDir)
	clitest.Succeed(t, "backup", "journal", "verify", backup)

	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	if now := run("restore", "--from", backup, "--timeline", "1", "--allow", "mismatch").Index; late < 1<<40 || now <= late+1 {
		t.Errorf("the old cluster jumped to revision %d, and the new one is at %d", late, now)
	}
}

func TestLockPause_EndsOnlyWithConfirmation(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	clitest.Succeed(t, "operator", "lock-pause", "1h", "--yes")
	for _, args := range [][]string{{"end"}, {"10", "--yes"}, {"100h", "--yes"}} {
		if r := clitest.Run(t, "", append([]string{"operator", "lock-pause"}, args...)...); r.Status == 0 {
			t.Errorf("%q was accepted: %+v", args, r)
		}
	}
	clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
	clitest.Succeed(t, "lock", "job", "--", "true")
}

func TestLockPause_IsShortenedOnlyOnRequest(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	clitest.SucceedLines(t, "operator lock-pause 1h --yes", "operator lock-pause 1ns --yes")
	if r := clitest.Run(t, "", "lock", "--try", "job", "--", "true"); r.Status == 0 {
		t.Errorf("the pause has ended: %+v", r)
	}
	clitest.SucceedLines(t, "operator lock-pause 1ns --shorten --yes", "lock job -- true")
}

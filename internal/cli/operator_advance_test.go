package cli

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"
)

func TestAdvanceRevision_IsPassedByARestoreOfAnEarlierPoint(t *testing.T) {
	run := func(args ...string) (out struct{ Revision, Index uint64 }) {
		t.Helper()
		r := cli(t, "", append(args, "--yes", "--json")...)
		if err := json.Unmarshal([]byte(r.out), &out); err != nil || r.status != 0 {
			t.Fatalf("%+v: %v", r, err)
		}
		return out
	}
	old := newSingleNode(t)
	startNodeWithKeys(t, old, "a")
	if r := cli(t, "", "operator", "advance-revision"); r.status == 0 {
		t.Errorf("no confirmation was needed: %+v", r)
	}
	backup := filepath.Join(filepath.Dir(old.cfg.DataDir), "backup")
	succeed(t, "backup", "set", "--to", backup)
	putNow(old, "a", "early")
	late := run("operator", "advance-revision", "--after-rev", fmt.Sprint(uint64(1<<40))).Revision
	putNow(old, "a", "late")
	if err := old.stop(); err != nil {
		t.Fatal(err)
	}
	old.stop = func() error { return nil } // for the cleanup
	succeed(t, "check", old.cfg.DataDir)
	succeed(t, "journal", "verify", backup, "--strict")

	startNodeWithKeys(t, newSingleNode(t), "a")
	if now := run("restore", "--from", backup, "--timeline", "1").Index; late < 1<<40 || now <= late+1 {
		t.Errorf("the old cluster jumped to revision %d, and the new one is at %d", late, now)
	}
}

func TestLockPause_EndsOnlyWithConfirmation(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "a")
	succeed(t, "operator", "lock-pause", "1h", "--yes")
	for _, args := range [][]string{{"end"}, {"10", "--yes"}, {"100h", "--yes"}} {
		if r := cli(t, "", append([]string{"operator", "lock-pause"}, args...)...); r.status == 0 {
			t.Errorf("%q was accepted: %+v", args, r)
		}
	}
	succeed(t, "operator", "lock-pause", "end", "--yes")
	succeed(t, "lock", "job", "--", "true")
}

func TestLockPause_IsShortenedOnlyOnRequest(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "a")
	succeedLines(t, "operator lock-pause 1h --yes", "operator lock-pause 1ns --yes")
	if r := cli(t, "", "lock", "--try", "job", "--", "true"); r.status == 0 {
		t.Errorf("the pause has ended: %+v", r)
	}
	succeedLines(t, "operator lock-pause 1ns --shorten --yes", "lock job -- true")
}

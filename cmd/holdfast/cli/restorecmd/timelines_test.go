package restorecmd

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// loseWrites rolls a new node back over the given writes, and returns the directory of a journal that has them.
func loseWrites(t *testing.T, writes func()) (s clitest.KeyStager, dir string) {
	l, dir := clitest.NewNode(t), t.TempDir()
	clitest.StartNodeWithKeys(t, l, "k")
	s = clitest.NewKeyStager(t, l.Config.HTTP)
	clitest.FollowWithJournal(t, "vault", dir)()
	revertDisk := clitest.SaveDisk(s, l)
	stop := clitest.FollowWithJournal(t, "vault", dir)
	writes()
	stop()
	revertDisk()
	clitest.Succeed(t, "operator", "advance-revision", "--yes")
	clitest.FollowWithJournal(t, "vault", dir)()
	return s, dir
}

func TestJournalRecover_RejectsLostWritesThatIncludeARestore(t *testing.T) {
	long.Skip(t)
	s, dir := loseWrites(t, func() {
		file := filepath.Join(t.TempDir(), "file")
		clitest.Succeed(t, "snapshot", "save", file)
		clitest.Succeed(t, "kv", "put", "a/bad", "1", "--journaled", "vault")
		clitest.Succeed(t, "snapshot", "restore", file, "--yes")
		clitest.Succeed(t, "kv", "put", "a/after", "1")
	})
	for _, timeline := range []string{"1", "2"} {
		clitest.WantOnStderr(t, 1, "restore --timeline 2", "backup", "journal", "recover", dir, "--timeline", timeline, "--yes")
	}
	_, later, _ := strings.Cut(clitest.Run(t, "", "backup", "journal", "recover", dir, "--timeline=1").Err, "later writes, give ")
	clitest.Succeed(t, append([]string{"backup", "journal", "recover", dir, "--prefix=a/", "--yes"}, strings.Fields(later)...)...)
	if s.State("a/bad") != clitest.AbsentKey || s.State("a/after") == clitest.AbsentKey {
		t.Error("the wrong keys were recovered")
	}
	clitest.WantOnStderr(t, 1, "--timeline 2", "restore", "--from", dir, "--timeline=1", "--yes")
}

func TestJournalRecover_FollowsLostWritesAcrossAJumpOnce(t *testing.T) {
	s, dir := loseWrites(t, func() {
		clitest.Succeed(t, "kv", "put", "a/before", "1", "--journaled", "vault")
		clitest.Succeed(t, "operator", "advance-revision", "--yes")
		clitest.Succeed(t, "kv", "put", "a/after", "1")
	})
	args := []string{"backup", "journal", "recover", dir, "--timeline=1", "--prefix=a/", "--yes"}
	clitest.Succeed(t, args...)
	if s.State("a/before") == clitest.AbsentKey || s.State("a/after") == clitest.AbsentKey {
		t.Error("a key is missing")
	}
	clitest.Succeed(t, "kv", "delete", "a/before")
	clitest.WantOnStderr(t, 1, "need no action", args...)
	if s.State("a/before") != clitest.AbsentKey {
		t.Error("a deleted key was recovered again")
	}
}

func TestRestore_ObjectsToARebuildWithoutUnrecoveredWrites(t *testing.T) {
	long.Skip(t)
	_, dir := loseWrites(t, func() { clitest.Succeed(t, "kv", "put", "lost", "1") })
	rebuild := []string{"restore", "--from", dir, "--data-dir", t.TempDir(), "--node", "n1", "--site", "home"}
	clitest.WantOnStderr(t, 1, "not recovered", rebuild...)
	clitest.Succeed(t, "backup", "acknowledge", "vault")
	clitest.FollowWithJournal(t, "vault", dir)()
	clitest.Succeed(t, rebuild...)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "k")
	clitest.Succeed(t, "backup", "journal", "print", dir, "--timeline=1")
	clitest.Succeed(t, "restore", "--from", dir, "--timeline=1", "--allow=mismatch", "--key=lost", "--yes")
	clitest.Succeed(t, "kv", "get", "lost")
}

func TestRestore_KeepsTheSiblingsOfAKey(t *testing.T) {
	l, file := clitest.NewNode(t), filepath.Join(t.TempDir(), "file")
	clitest.StartNodeWithKeys(t, l, "job1", "job10")
	s := clitest.NewKeyStager(t, l.Config.HTTP)
	want := s.State("job1")
	clitest.Succeed(t, "snapshot", "save", file)
	s.Move("job1", clitest.AbsentKey, clitest.KeyState{Kind: "release", Value: "new"})
	s.Move("job2", clitest.AbsentKey, clitest.KeyState{Kind: "release", Value: "new"})
	message := clitest.Run(t, "", "restore", "--from", file, "--yes").Err
	clitest.WantOnStderr(t, 1, "locked", "restore", "--from", file, "--key=job1", "--yes")
	s.Move("job1", clitest.KeyState{Kind: "release", Value: "new"}, clitest.KeyState{Kind: "permanent", Value: "new"})
	s.Move("job2", clitest.KeyState{Kind: "release", Value: "new"}, clitest.KeyState{Kind: "permanent", Value: "new"})
	clitest.Succeed(t, "kv", "put", "job10", "new")
	clitest.Succeed(t, "kv", "put", "job11", "new")
	clitest.WantOnStderr(t, 1, "--key", "restore", "--from", file, "--key=", "--yes")
	clitest.Succeed(t, "restore", "--from", file, "--key=job2", "--yes", "--allow=mass-delete")
	runRemedy(t, message)
	clitest.WantOnStderr(t, 1, `also matches "job10"`, "restore", "--from", file, "--prefix=job1", "--yes")
	clitest.WantOnStderr(t, 1, `also matches "job10"`, "undo", "job1", "--from", file, "--force", "--yes")
	clitest.WantOnStderr(t, 1, "--allow mass-delete", "kv", "mv", "--recurse", "job1", "done", "--yes")
	clitest.WantOnStderr(t, 1, "--allow mass-delete", "kv", "delete", "--recurse", "job1", "--yes")
	if s.State("job1") != want || s.State("job2") != clitest.AbsentKey || s.State("job10").Value != "new" || s.State("job11").Value != "new" {
		t.Errorf("wrong keys after %q", message)
	}
}

func TestDoctor_NamesALostLockThatWasGrantedAgain(t *testing.T) {
	l, dir := clitest.NewNode(t), t.TempDir()
	clitest.StartNodeWithKeys(t, l, "k")
	s := clitest.NewKeyStager(t, l.Config.HTTP)
	revertDisk := clitest.SaveDisk(s, l)
	acquire := func() {
		l.Request("PUT", "/v1/kv/held?acquire="+strings.TrimSpace(clitest.Succeed(t, "session", "create", "--ttl", "1h").Out), "")
	}
	acquire()
	clitest.FollowWithJournal(t, "vault", dir)()
	revertDisk()
	clitest.Succeed(t, "operator", "advance-revision", "--yes")
	clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
	acquire()
	clitest.FollowWithJournal(t, "vault", dir)()
	if out := clitest.Run(t, "", "doctor").Out; !strings.Contains(out, "locks_unprotected") || !strings.Contains(out, `"held"`) {
		t.Error(out)
	}
}

package cli

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// loseWrites rolls a new node back over the given writes, and returns the directory of a journal that has them.
func loseWrites(t *testing.T, writes func()) (s keyStager, dir string) {
	l, dir := newSingleNode(t), t.TempDir()
	startNodeWithKeys(t, l, "k")
	s = newKeyStager(t, l.cfg.HTTP)
	followWithJournal(t, "vault", dir)()
	rollBack := saveDisk(s, l)
	stop := followWithJournal(t, "vault", dir)
	writes()
	stop()
	rollBack()
	succeed(t, "operator", "advance-revision", "--yes")
	followWithJournal(t, "vault", dir)()
	return s, dir
}

func TestJournalRecover_RejectsLostWritesThatIncludeARestore(t *testing.T) {
	s, dir := loseWrites(t, func() {
		file := filepath.Join(t.TempDir(), "file")
		succeed(t, "snapshot", "save", file)
		succeed(t, "kv", "put", "a/bad", "1", "--journaled", "vault")
		succeed(t, "snapshot", "restore", file, "--yes")
		succeed(t, "kv", "put", "a/after", "1")
	})
	for _, timeline := range []string{"1", "2"} {
		wantOnStderr(t, 1, "restore --timeline 2", "journal", "recover", dir, "--timeline", timeline, "--yes")
	}
	_, later, _ := strings.Cut(cli(t, "", "journal", "recover", dir, "--timeline=1").err, "later writes, give ")
	succeed(t, append([]string{"journal", "recover", dir, "--prefix=a/", "--yes"}, strings.Fields(later)...)...)
	if s.state("a/bad") != absentKey || s.state("a/after") == absentKey {
		t.Error("the wrong keys were recovered")
	}
	t.Setenv(cliutil.StrictVariable, "1")
	wantOnStderr(t, 1, "--timeline 2", "restore", "--from", dir, "--timeline=1", "--yes")
}

func TestJournalRecover_FollowsLostWritesAcrossAJumpOnce(t *testing.T) {
	s, dir := loseWrites(t, func() {
		succeed(t, "kv", "put", "a/before", "1", "--journaled", "vault")
		succeed(t, "operator", "advance-revision", "--yes")
		succeed(t, "kv", "put", "a/after", "1")
	})
	args := []string{"journal", "recover", dir, "--timeline=1", "--prefix=a/", "--yes"}
	if succeed(t, args...); s.state("a/before") == absentKey || s.state("a/after") == absentKey {
		t.Error("a key is missing")
	}
	succeed(t, "kv", "delete", "a/before")
	if wantOnStderr(t, 1, "need no action", args...); s.state("a/before") != absentKey {
		t.Error("a deleted key was recovered again")
	}
}

func TestRestore_ObjectsToARebuildWithoutUnrecoveredWrites(t *testing.T) {
	_, dir := loseWrites(t, func() { succeed(t, "kv", "put", "lost", "1") })
	t.Setenv(cliutil.StrictVariable, "1")
	rebuild := []string{"restore", "--from", dir, "--data-dir", t.TempDir(), "--node", "n1", "--site", "home"}
	wantOnStderr(t, 1, "not recovered", rebuild...)
	succeed(t, "backup", "acknowledge", "vault")
	followWithJournal(t, "vault", dir)()
	succeed(t, rebuild...)
	startNodeWithKeys(t, newSingleNode(t), "k")
	succeed(t, "journal", "print", dir, "--timeline=1")
	succeed(t, "restore", "--from", dir, "--timeline=1", "--allow-foreign", "--key=lost", "--yes")
	succeed(t, "kv", "get", "lost")
}

func TestRestore_KeepsTheSiblingsOfAKey(t *testing.T) {
	l, file := newSingleNode(t), filepath.Join(t.TempDir(), "file")
	startNodeWithKeys(t, l, "job1", "job10")
	s := newKeyStager(t, l.cfg.HTTP)
	want := s.state("job1")
	succeed(t, "snapshot", "save", file)
	s.move("job1", absentKey, keyState{"release", "new"})
	s.move("job2", absentKey, keyState{"release", "new"})
	message := succeed(t, "restore", "--from", file, "--yes").err
	wantOnStderr(t, 1, "locked", "restore", "--from", file, "--key=job1", "--yes")
	s.move("job1", keyState{"release", "new"}, keyState{"permanent", "new"})
	s.move("job2", keyState{"release", "new"}, keyState{"permanent", "new"})
	succeed(t, "kv", "put", "job10", "new")
	succeed(t, "kv", "put", "job11", "new")
	wantOnStderr(t, 1, "--key", "restore", "--from", file, "--key=", "--yes")
	succeed(t, "restore", "--from", file, "--key=job2", "--yes", "--allow-empty")
	t.Setenv(cliutil.StrictVariable, "1")
	runRemedy(t, message)
	wantOnStderr(t, 1, `also matches "job10"`, "restore", "--from", file, "--prefix=job1", "--yes")
	wantOnStderr(t, 1, `also matches "job10"`, "undo", "job1", "--from", file, "--force", "--yes")
	wantOnStderr(t, 1, `also matches "job10"`, "kv", "mv", "--recurse", "job1", "done", "--yes")
	wantOnStderr(t, 1, `also matches "job10"`, "kv", "delete", "--recurse", "job1", "--yes")
	if s.state("job1") != want || s.state("job2") != absentKey || s.state("job10").value != "new" || s.state("job11").value != "new" {
		t.Errorf("wrong keys after %q", message)
	}
}

func TestRestore_PausesLocksThatOnlyARequiredJournalMayKnow(t *testing.T) {
	l, file := newSingleNode(t), filepath.Join(t.TempDir(), "file")
	startNodeWithKeys(t, l, "k", "l/a")
	stop := followWithJournal(t, "vault", t.TempDir())
	succeed(t, "backup", "require", "l/", "--journaled", "vault")
	succeed(t, "snapshot", "save", file)
	stop()
	succeed(t, "operator", "advance-revision", "--yes")
	if _, p := savedState(t, l); !slices.Contains(p.Awaited, "vault") {
		t.Errorf("after a rollback, the pause is %+v", p)
	}
	if out := succeed(t, "restore", "--from", file, "--data-dir", t.TempDir(), "--node", "n1", "--site", "home").out; !strings.Contains(out, " 5m") {
		t.Errorf("a rebuild prints %s", out)
	}
	l = newSingleNode(t)
	startNodeWithKeys(t, l, "k")
	succeed(t, "snapshot", "restore", file, "--yes", "--allow-foreign")
	if _, p := savedState(t, l); max(p.Length, p.Extension) < command.UnknownLocksPause*4/5 {
		t.Errorf("after a restore, the pause is %+v", p)
	}
}

func TestDoctor_NamesALostLockThatWasGrantedAgain(t *testing.T) {
	l, dir := newSingleNode(t), t.TempDir()
	startNodeWithKeys(t, l, "k")
	s := newKeyStager(t, l.cfg.HTTP)
	rollBack := saveDisk(s, l)
	acquire := func() {
		l.request("PUT", "/v1/kv/held?acquire="+strings.TrimSpace(succeed(t, "session", "create", "--ttl", "1h").out), "")
	}
	acquire()
	followWithJournal(t, "vault", dir)()
	rollBack()
	succeed(t, "operator", "advance-revision", "--yes")
	succeed(t, "operator", "lock-pause", "end", "--yes")
	acquire()
	followWithJournal(t, "vault", dir)()
	if out := cli(t, "", "doctor").out; !strings.Contains(out, `two holders: "held"`) {
		t.Error(out)
	}
}

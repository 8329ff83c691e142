package restorecmd

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestRestore_ProtectsTheLocksAndLifetimesOfALostTimeline(t *testing.T) {
	long.Skip(t)
	l, dir, file := clitest.NewNode(t), t.TempDir(), filepath.Join(t.TempDir(), "file")
	clitest.StartNodeWithKeys(t, l, "k", "l/a", "l/member")
	s := clitest.NewKeyStager(t, l.Config.HTTP)
	revertDisk := clitest.SaveDisk(s, l)
	stop := clitest.FollowWithJournal(t, "vault", dir)
	s.Move("l/member", clitest.AbsentKey, clitest.KeyState{Kind: "delete", Value: "new"})
	l.Request("PUT", "/v1/kv/l/timed?acquire="+strings.TrimSpace(clitest.Succeed(t, "session", "create", "--ttl", "1h").Out), "")
	stop()
	clitest.Succeed(t, "snapshot", "save", file)
	for _, reused := range []int{0, 20} { // the revisions that are assigned again before the jump
		for _, from := range []string{dir, file} {
			for _, scope := range []string{"--all", "--prefix=l/"} {
				revertDisk()
				for i := range reused {
					l.Request("PUT", "/v1/kv/k", fmt.Sprint(i))
				}
				clitest.Succeed(t, "operator", "advance-revision", "--yes")
				clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
				plan := clitest.Succeed(t, "restore", "--from", from, scope, "--dry-run").Out
				clitest.Succeed(t, "restore", "--from", from, scope, "--yes")
				if _, p := savedState(t, l); p.End("l/member") < command.Never || p.End("l/timed") < command.Never {
					t.Errorf("%d %s %s: the pause is %+v", reused, from, scope, p)
				}
				if is := s.State("l/member"); is != clitest.AbsentKey || !strings.Contains(plan, "delete   l/member") {
					t.Errorf("%d %s %s: the ephemeral key is %v after the plan %q", reused, from, scope, is, plan)
				}
			}
		}
	}
}

func TestRestore_NamesTheLockedKeysThatItKeeps(t *testing.T) {
	l, file := clitest.NewNode(t), filepath.Join(t.TempDir(), "file")
	clitest.StartNodeWithKeys(t, l, "k", "held")
	s := clitest.NewKeyStager(t, l.Config.HTTP)
	s.Move("equal", clitest.AbsentKey, clitest.KeyState{Kind: "release", Value: "a"})
	l.Request("PUT", "/v1/kv/k?cas=0", "") // an entry without a revision
	clitest.Succeed(t, "snapshot", "save", file)
	s.Move("held", clitest.AbsentKey, clitest.KeyState{Kind: "release", Value: "new"})
	clitest.WantOnStderr(t, 1, `the source: "held";`, "restore", "--from", file, "--yes", "--all")
	clitest.WantOnStderr(t, 1, `the source: "held";`, "snapshot", "restore", file, "--yes")
	clitest.Succeed(t, "lock", "--try", "free", "--", "true") // the cluster's own past needs no pause
	s.Move("held", clitest.KeyState{Kind: "release", Value: "new"}, clitest.KeyState{Kind: "permanent", Value: "new"})
	for i := range 2 * cliutil.StepsShown { // the source has no value that these locks could hide
		s.Move(fmt.Sprint("later/", i), clitest.AbsentKey, clitest.KeyState{Kind: "release", Value: "new"})
	}
	clitest.WantOnStderr(t, 0, "that the source lacks", "restore", "--from", file, "--yes", "--all")
}

// runRemedy runs the restore command at the end of a line of message.
func runRemedy(t *testing.T, message string) {
	t.Helper()
	_, line, found := strings.Cut(message, "with holdfast restore ")
	if !found {
		t.Fatalf("no command in %q", message)
	}
	line, _, _ = strings.Cut(line, "\n")
	clitest.Succeed(t, strings.Fields("restore --yes "+strings.ReplaceAll(line, "'", ""))...)
}

func TestRestore_PrintsACommandThatRestoresAKeptKey(t *testing.T) {
	long.Skip(t)
	l, dir := clitest.NewNode(t), t.TempDir()
	clitest.StartNodeWithKeys(t, l, "k", "held")
	s := clitest.NewKeyStager(t, l.Config.HTTP)
	want := s.State("held")
	clitest.FollowWithJournal(t, "vault", dir)()
	s.Move("held", clitest.AbsentKey, clitest.KeyState{Kind: "release", Value: "new"})
	message := clitest.Run(t, "", "restore", "--from", dir, "--yes").Err
	s.Move("held", clitest.KeyState{Kind: "release", Value: "new"}, clitest.KeyState{Kind: "permanent", Value: "new"})
	clitest.FollowWithJournal(t, "vault", dir)()
	runRemedy(t, message)
	if s.State("held") != want {
		t.Errorf("got %v after %q", s.State("held"), message)
	}
}

func TestRestore_ObjectsToARebuildFromAFileIfJournalsWereRequired(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "k", "l/a", "m/a")
	stop := clitest.FollowWithJournal(t, "vault", t.TempDir())
	clitest.Succeed(t, "backup", "require", "l/", "--journaled", "vault")
	clitest.Succeed(t, "snapshot", "save", file)
	rebuild := func(more ...string) []string {
		return append([]string{"restore", "--from", file, "--data-dir", t.TempDir(), "--node", "n1", "--site", "home"}, more...)
	}
	clitest.Succeed(t, "restore", "--from", file, "--prefix=l/", "--yes") // its own cluster
	stop()
	clitest.WantOnStderr(t, 1, "only in vault", rebuild()...)
	clitest.WantOnStderr(t, 1, "single point in time", rebuild("--rev=1")...)
	_, accept, _ := strings.Cut(clitest.Run(t, "", rebuild()...).Err, "accept this file with ")
	clitest.Succeed(t, rebuild(strings.Fields(accept)[:2]...)...)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "k")
	for _, route := range []string{"restore --from", "restore --prefix=l/ --from", "undo l/ --from", "snapshot restore"} {
		clitest.WantOnStderr(t, 1, "only in vault", append(strings.Fields(route), file, "--yes", "--allow=mismatch")...)
	}
	clitest.Succeed(t, "restore", "--from", file, "--prefix=m/", "--yes")
	runRemedy(t, clitest.Run(t, "", "snapshot", "restore", file, "--yes", "--allow=mismatch").Err)
}

func TestRestore_DoesNotRepeatAPauseThatTheClusterHasEnded(t *testing.T) {
	long.Skip(t)
	l, dir := clitest.NewNode(t), t.TempDir()
	clitest.StartNodeWithKeys(t, l, "k", "l/a")
	revertDisk := clitest.SaveDisk(clitest.NewKeyStager(t, l.Config.HTTP), l)
	l.Request("PUT", "/v1/kv/l/timed?acquire="+strings.TrimSpace(clitest.Succeed(t, "session", "create", "--ttl", "1h").Out), "")
	clitest.FollowWithJournal(t, "vault", dir)()
	revertDisk()
	clitest.Succeed(t, "operator", "advance-revision", "--yes")
	clitest.Succeed(t, "operator", "lock-pause", "indefinite", "--yes")
	clitest.FollowWithJournal(t, "vault", dir)()
	for _, scope := range []string{"--prefix=l/", "--all"} {
		clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
		clitest.WantOnStderr(t, 0, command.LocksStayPaused, "restore", "--from", dir, "--timeline=1", scope, "--dry-run")
		clitest.Succeed(t, "lock", "--try", "free", "--", "true")
		clitest.Succeed(t, "restore", "--from", dir, "--timeline=1", scope, "--yes")
		if _, p := savedState(t, l); p.End("l/timed") < command.Never || (p.End("l/free") >= command.Never) != (scope == "--all") {
			t.Errorf("%s: the pause is %+v", scope, p)
		}
	}
}

func TestJournalRecover_ContinuesFromAJournalWithLaterWrites(t *testing.T) {
	long.Skip(t)
	l, vault, off := clitest.NewNode(t), t.TempDir(), t.TempDir()
	clitest.StartNodeWithKeys(t, l, "k", "two/a")
	s := clitest.NewKeyStager(t, l.Config.HTTP)
	clitest.FollowWithJournal(t, "vault", vault)()
	clitest.FollowWithJournal(t, "off", off)()
	revertDisk := clitest.SaveDisk(s, l)
	stopVault, stopOff := clitest.FollowWithJournal(t, "vault", vault), clitest.FollowWithJournal(t, "off", off)
	clitest.Succeed(t, "backup", "require", "two/", "--journaled", "1:vault,off")
	clitest.Succeed(t, "kv", "put", "two/a", "last")
	clitest.Succeed(t, "kv", "put", "two/a", "lagging")
	stopVault()
	clitest.Succeed(t, "kv", "put", "two/a", "last")
	stopOff()
	revertDisk()
	clitest.Succeed(t, "operator", "advance-revision", "--yes")
	clitest.FollowWithJournal(t, "vault", vault)
	recoverFrom := func(dir string, status int, message, value string) {
		t.Helper()
		clitest.WantOnStderr(t, status, message, "backup", "journal", "recover", dir, "--timeline", "1", "--prefix", "two/", "--yes")
		if is := s.State("two/a"); is.Value != value {
			t.Errorf("got %v, want %s", is, value)
		}
	}
	recoverFrom(vault, 1, "only in off", "lagging")
	recoverFrom(off, 0, "", "last")
	recoverFrom(vault, 1, "conflict", "last")
}

func TestRestore_ObjectsToLocksThatBothClustersHold(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	start := func() {
		l := clitest.NewNode(t)
		clitest.StartNodeWithKeys(t, l, "k")
		clitest.NewKeyStager(t, l.Config.HTTP).Move("held", clitest.AbsentKey, clitest.KeyState{Kind: "delete", Value: "a"})
	}
	start()
	clitest.Succeed(t, "snapshot", "save", file)
	start()
	clitest.WantOnStderr(t, 1, `two holders (held)`, "restore", "--from", file, "--yes", "--allow=mismatch")
}

func TestRestore_ObjectsToARebuildFromAFileIfTheClusterHadABackup(t *testing.T) {
	clitest.StartInDirWithKeys(t, "k")
	backup := t.TempDir()
	clitest.SucceedLines(t, "backup set --wait 1m --to "+backup, "snapshot save file")
	clitest.WantLine(t, "restore --from file --data-dir new --node n1 --site home", 1, backup)
}

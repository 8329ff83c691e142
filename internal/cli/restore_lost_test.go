package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// saveDisk copies the node's data directory, and returns a function that rolls the node back to that copy.
func saveDisk(s keyStager, l *singleNode) (rollBack func()) {
	saved := s.TempDir()
	replace := func(to, from string) {
		s.must(l.stop(), os.RemoveAll(to), os.CopyFS(to, os.DirFS(from)))
		l.start()
		l.request("GET", "/v1/kv/k?consistent", "")
	}
	replace(saved, l.cfg.DataDir)
	return func() { replace(l.cfg.DataDir, saved) }
}

// followWithJournal runs a journal until stop is called, which first waits for it to catch up.
func followWithJournal(t *testing.T, name, dir string) (stop func()) {
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(running.Wait)
	running.Go(func() {
		execute(ctx, []string{"journal", "--name", name, "--to", dir}, strings.NewReader(""), io.Discard, io.Discard, nil)
	})
	flush := func(value string) {
		eventually(t, "the journal confirms a write", func() bool { return cli(t, "", "kv", "put", "k", name+value, "--journaled", name).status == 0 })
	}
	flush("started")
	return func() { flush("stopped"); cancel(); running.Wait() }
}

func TestRestore_ProtectsTheLocksAndLifetimesOfALostTimeline(t *testing.T) {
	l, dir, file := newSingleNode(t), t.TempDir(), filepath.Join(t.TempDir(), "file")
	startNodeWithKeys(t, l, "k", "l/a", "l/member")
	s := newKeyStager(t, l.cfg.HTTP)
	rollBack := saveDisk(s, l)
	stop := followWithJournal(t, "vault", dir)
	s.move("l/member", absentKey, keyState{"delete", "new"})
	l.request("PUT", "/v1/kv/l/timed?acquire="+strings.TrimSpace(succeed(t, "session", "create", "--ttl", "1h").out), "")
	stop()
	succeed(t, "snapshot", "save", file)
	for _, reused := range []int{0, 20} { // the revisions that are assigned again before the jump
		for _, from := range []string{dir, file} {
			for _, scope := range []string{"--all", "--prefix=l/"} {
				rollBack()
				for i := range reused {
					l.request("PUT", "/v1/kv/k", fmt.Sprint(i))
				}
				succeed(t, "operator", "advance-revision", "--yes")
				plan := succeed(t, "restore", "--from", from, scope, "--dry-run").out
				succeed(t, "restore", "--from", from, scope, "--yes")
				if _, p := savedState(t, l); max(p.Length, p.Extension) < time.Hour || p.End("l/member") < command.Never || p.End("l/timed") >= command.Never {
					t.Errorf("%d %s %s: the pause is %+v", reused, from, scope, p)
				}
				if is := s.state("l/member"); is != absentKey || !strings.Contains(plan, "delete   l/member") {
					t.Errorf("%d %s %s: the ephemeral key is %v after the plan %q", reused, from, scope, is, plan)
				}
			}
		}
	}
}

func TestRestore_NamesTheLockedKeysThatItKeeps(t *testing.T) {
	l, file := newSingleNode(t), filepath.Join(t.TempDir(), "file")
	startNodeWithKeys(t, l, "k", "held")
	s := newKeyStager(t, l.cfg.HTTP)
	s.move("equal", absentKey, keyState{"release", "a"})
	l.request("PUT", "/v1/kv/k?cas=0", "") // an entry without a revision
	succeed(t, "snapshot", "save", file)
	s.move("held", absentKey, keyState{"release", "new"})
	for strict := range 2 {
		t.Setenv(cliutil.StrictVariable, fmt.Sprint(strict))
		wantOnStderr(t, strict, `the source: "held";`, "restore", "--from", file, "--yes", "--all")
		wantOnStderr(t, strict, `the source: "held";`, "snapshot", "restore", file, "--yes")
	}
	succeed(t, "lock", "--try", "free", "--", "true") // the cluster's own past needs no pause
	s.move("held", keyState{"release", "new"}, keyState{"permanent", "new"})
	succeed(t, "restore", "--from", file, "--yes", "--all")
}

// runRemedy runs the restore command at the end of a line of message.
func runRemedy(t *testing.T, message string) {
	t.Helper()
	_, line, found := strings.Cut(message, "with holdfast restore ")
	if !found {
		t.Fatalf("no command in %q", message)
	}
	line, _, _ = strings.Cut(line, "\n")
	succeed(t, strings.Fields("restore --yes "+strings.ReplaceAll(line, "'", ""))...)
}

func TestRestore_PrintsACommandThatRestoresAKeptKey(t *testing.T) {
	l, dir := newSingleNode(t), t.TempDir()
	startNodeWithKeys(t, l, "k", "held")
	s := newKeyStager(t, l.cfg.HTTP)
	want := s.state("held")
	followWithJournal(t, "vault", dir)()
	s.move("held", absentKey, keyState{"release", "new"})
	message := succeed(t, "restore", "--from", dir, "--yes").err
	s.move("held", keyState{"release", "new"}, keyState{"permanent", "new"})
	followWithJournal(t, "vault", dir)()
	if runRemedy(t, message); s.state("held") != want {
		t.Errorf("got %v after %q", s.state("held"), message)
	}
}

func TestRestore_ObjectsToARebuildFromAFileIfJournalsWereRequired(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	startNodeWithKeys(t, newSingleNode(t), "k", "l/a", "m/a")
	stop := followWithJournal(t, "vault", t.TempDir())
	succeed(t, "backup", "require", "l/", "--journaled", "vault")
	succeed(t, "snapshot", "save", file)
	rebuild := func(more ...string) []string {
		return append([]string{"restore", "--from", file, "--data-dir", t.TempDir(), "--node", "n1", "--site", "home"}, more...)
	}
	wantOnStderr(t, 0, "only in vault", rebuild()...)
	t.Setenv(cliutil.StrictVariable, "1")
	succeed(t, "restore", "--from", file, "--prefix=l/", "--yes") // its own cluster
	stop()
	wantOnStderr(t, 1, "only in vault", rebuild()...)
	wantOnStderr(t, 1, "single point in time", rebuild("--rev=1")...)
	_, accept, _ := strings.Cut(cli(t, "", rebuild()...).err, "accept this file with ")
	succeed(t, rebuild(strings.Fields(accept)...)...)
	startNodeWithKeys(t, newSingleNode(t), "k")
	for _, route := range []string{"restore --from", "restore --prefix=l/ --from", "undo l/ --from", "snapshot restore"} {
		wantOnStderr(t, 1, "only in vault", append(strings.Fields(route), file, "--yes", "--allow-foreign")...)
	}
	succeed(t, "restore", "--from", file, "--prefix=m/", "--yes")
	runRemedy(t, cli(t, "", "snapshot", "restore", file, "--yes", "--allow-foreign").err)
}

func TestRestore_DoesNotRepeatAPauseThatTheClusterHasEnded(t *testing.T) {
	l, dir := newSingleNode(t), t.TempDir()
	startNodeWithKeys(t, l, "k", "l/a")
	rollBack := saveDisk(newKeyStager(t, l.cfg.HTTP), l)
	l.request("PUT", "/v1/kv/l/timed?acquire="+strings.TrimSpace(succeed(t, "session", "create", "--ttl", "1h").out), "")
	followWithJournal(t, "vault", dir)()
	rollBack()
	succeed(t, "operator", "advance-revision", "--yes")
	succeed(t, "operator", "lock-pause", "indefinite", "--yes")
	followWithJournal(t, "vault", dir)()
	for _, scope := range []string{"--prefix=l/", "--all"} {
		succeed(t, "operator", "lock-pause", "end", "--yes")
		wantOnStderr(t, 0, "all locks", "restore", "--from", dir, "--timeline=1", scope, "--dry-run")
		succeed(t, "lock", "--try", "free", "--", "true")
		succeed(t, "restore", "--from", dir, "--timeline=1", scope, "--yes")
		if _, p := savedState(t, l); max(p.Length, p.Extension).Truncate(time.Hour) != time.Hour {
			t.Errorf("%s: the pause is %+v", scope, p)
		}
	}
}

func TestJournalRecover_ContinuesFromAJournalWithLaterWrites(t *testing.T) {
	l, vault, off := newSingleNode(t), t.TempDir(), t.TempDir()
	startNodeWithKeys(t, l, "k", "two/a")
	s := newKeyStager(t, l.cfg.HTTP)
	followWithJournal(t, "vault", vault)()
	followWithJournal(t, "off", off)()
	rollBack := saveDisk(s, l)
	stopVault, stopOff := followWithJournal(t, "vault", vault), followWithJournal(t, "off", off)
	succeed(t, "backup", "require", "two/", "--journaled", "1:vault,off")
	succeed(t, "kv", "put", "two/a", "last")
	succeed(t, "kv", "put", "two/a", "lagging")
	stopVault()
	succeed(t, "kv", "put", "two/a", "last")
	stopOff()
	rollBack()
	succeed(t, "operator", "advance-revision", "--yes")
	followWithJournal(t, "vault", vault)
	recoverFrom := func(dir string, status int, message, value string) {
		t.Helper()
		wantOnStderr(t, status, message, "journal", "recover", dir, "--timeline", "1", "--prefix", "two/", "--yes")
		if is := s.state("two/a"); is.value != value {
			t.Errorf("got %v, want %s", is, value)
		}
	}
	recoverFrom(vault, 0, "only in off", "lagging")
	t.Setenv(cliutil.StrictVariable, "1")
	recoverFrom(vault, 1, "only in off", "lagging")
	recoverFrom(off, 0, "", "last")
	recoverFrom(vault, 1, "conflict", "last")
}

func TestRestore_ObjectsToLocksThatBothClustersHold(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	start := func() {
		l := newSingleNode(t)
		startNodeWithKeys(t, l, "k")
		newKeyStager(t, l.cfg.HTTP).move("held", absentKey, keyState{"delete", "a"})
	}
	start()
	succeed(t, "snapshot", "save", file)
	start()
	for _, strict := range []int{1, 0} {
		t.Setenv(cliutil.StrictVariable, fmt.Sprint(strict))
		wantOnStderr(t, strict, `two holders: "held"`, "restore", "--from", file, "--yes", "--allow-foreign")
	}
}

func TestRestore_ObjectsToARebuildFromAFileIfTheClusterHadABackup(t *testing.T) {
	startStrictWithKeys(t, "k")
	backup := t.TempDir()
	succeedLines(t, "backup set --wait 1m --to "+backup, "snapshot save file")
	wantLine(t, "restore --from file --data-dir new --node n1 --site home", 1, backup)
}

package execcmd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// startWithHealth runs a program that logs its value of V. It is unhealthy while a file down-VALUE exists.
// Its last argument differs at each start.
func startWithHealth(t *testing.T, flags ...string) *clitest.Process {
	const health = `cd "$WORK"; until kill -0 $(cat pid); do test -d "$WORK" || exit 1; sleep 0.01; done; ! test -e down-$(tail -n 1 started)`
	const program = `cd "$WORK"; echo $V >>started; [ $V = crash ] && exit 3; echo $$ >pid
		[ $V = quits ] || exec sleep 600; until [ -e quit ]; do sleep 0.01; done`
	line := strings.Fields("exec --prefix app/ --restart --debounce=0 --health-grace=0 --health-interval=20ms")
	return clitest.StartProcess(t, slices.Concat(line, flags, []string{"--health", health, "--", "sh", "-c", program, t.TempDir()})...)
}

func awaitStarts(t *testing.T, work, want string) {
	t.Helper()
	clitest.Eventually(t, "the program has started with "+want, func() bool {
		return slices.Equal(strings.Fields(string(clitest.ContentsOf(work+"/started"))), strings.Fields(want))
	})
}

func TestExec_GoesBackToTheLastGoodVariables(t *testing.T) {
	long.Skip(t)
	s, work := clitest.StartSite(t)
	index := s.Put("app/v", "1")
	p := startWithHealth(t)
	s.AwaitReport("app/", index, "")
	s.AwaitReport("app/", s.Put("app/v", "crash"), "exited with status 3")
	awaitStarts(t, work, "1 crash 1")
	index = s.Put("app/v", "2")
	s.AwaitReport("app/", index, "")
	s.CutOff.Store(true)
	if err := os.WriteFile(work+"/down-2", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s.AwaitReport("app/", index, "--health failed")
	s.Put("app/v", "replayed")
	p.Await("until the leader confirms")
	index = s.Put("app/v", "1")
	s.CutOff.Store(false)
	s.AwaitReport("app/", index, "")
	s.AwaitReport("app/", s.Put("app/path", "x"), "protected variable")
	awaitStarts(t, work, "1 crash 1 2 1")
}

func TestExec_KeepsTheLastGoodVariablesAcrossRestarts(t *testing.T) {
	long.Skip(t)
	s, work := clitest.StartSite(t)
	for _, step := range []struct{ value, reason, starts string }{
		{"1", "", "1"}, {"crash", "status 3", "1 crash 1"}, {"crash", "status 3", "1 crash 1 1"}, {"2", "", "1 crash 1 1 2"},
	} {
		index := s.Put("app/v", step.value)
		p := startWithHealth(t, "--pass-token")
		s.AwaitReport("app/", index, step.reason)
		awaitStarts(t, work, step.starts)
		_ = p.Cmd.Process.Signal(syscall.SIGTERM)
		p.WantExit(128+int(syscall.SIGTERM), "")
	}
	if saved, _ := filepath.Glob(os.Getenv("STATE_DIRECTORY") + "/*/state"); len(saved) != 1 || bytes.Contains(clitest.ContentsOf(saved[0]), []byte("HOLDFAST_TOKEN")) {
		t.Errorf("the state %q is missing or has the token", saved)
	}
}

func TestExec_ReportsWithoutHooks(t *testing.T) {
	s, _ := clitest.StartSite(t)
	index := s.Put("app/v", "1")
	clitest.StartExec(t, "--prefix app/ --restart --debounce=0", "sleep", "600")
	s.AwaitReport("app/", index, "")
	s.AwaitReport("app/", s.Put("app/v", "2"), "")
}

func TestExec_TriesAChangeAgainAfterAnOutage(t *testing.T) {
	long.Skip(t)
	s, work := clitest.StartSite(t)
	index := s.Put("app/v", "1")
	p := startWithHealth(t)
	s.AwaitReport("app/", index, "")
	if err := errors.Join(os.WriteFile(work+"/down-1", nil, 0o600), os.WriteFile(work+"/down-2", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	s.AwaitReport("app/", index, "--health failed")
	index = s.Put("app/v", "2")
	s.AwaitReport("app/", 0, "fails too")
	s.CutOff.Store(true)
	if err := errors.Join(os.Remove(work+"/down-2"), os.Remove(work+"/down-1")); err != nil {
		t.Fatal(err)
	}
	p.Await("until the leader confirms")
	awaitStarts(t, work, "1 2 1")
	s.CutOff.Store(false)
	s.AwaitReport("app/", index, "")
	awaitStarts(t, work, "1 2 1 2")
}

func TestExec_SharesSavedVariablesOnlyWithinACluster(t *testing.T) {
	long.Skip(t)
	s, work := clitest.StartSite(t)
	dir := t.TempDir()
	index := s.Put("app/v", "1")
	startWithHealth(t, "--state-dir", dir)
	s.AwaitReport("app/", index, "")
	s.Put("app/v", "crash")
	awaitStarts(t, work, "1 crash 1")
	startWithHealth(t, "--state-dir", dir)
	awaitStarts(t, work, "1 crash 1 1")
	other, _ := clitest.StartSite(t)
	other.Put("app/v", "crash")
	startWithHealth(t, "--state-dir", dir).WantExit(3, "")
}

func TestExec_ObjectsIfItCannotKeepState(t *testing.T) {
	s, _ := clitest.StartSite(t)
	s.Put("app/v", "1")
	for _, name := range []string{"STATE_DIRECTORY", "XDG_STATE_HOME", "HOME"} {
		t.Setenv(name, os.DevNull)
	}
	startWithHealth(t).WantExit(execFailed, "--state-dir")
}

func TestExec_NeverGoesBackToARolledBackVersion(t *testing.T) {
	long.Skip(t)
	s, work := clitest.StartSite(t)
	index := s.Put("app/v", "1")
	startWithHealth(t)
	s.AwaitReport("app/", index, "")
	clitest.Succeed(t, "kv", "put", "app/v", "2", "--reason=rollout r")
	s.AwaitReport("app/", s.Put("app/v", "2"), "")
	clitest.Succeed(t, "kv", "put", "app/v", "crash", "--reason=rollback of rollout r")
	awaitStarts(t, work, "1 2 crash 1")
}

func TestExec_AppliesARollbackThatEmptiesALayer(t *testing.T) {
	long.Skip(t)
	s, work := clitest.StartSite(t)
	s.Put("app/v", "1")
	index := s.Put("own/v", "2")
	startWithHealth(t, "--prefix=own/")
	s.AwaitReport("own/", index, "")
	clitest.Succeed(t, "kv", "delete", "own/v", "--reason=rollback of rollout r")
	awaitStarts(t, work, "2 1")
}

func TestExec_GoesBackIfAHealthyCommandExitsWithStatusZero(t *testing.T) {
	long.Skip(t)
	s, work := clitest.StartSite(t)
	index := s.Put("app/v", "1")
	startWithHealth(t)
	s.AwaitReport("app/", index, "")
	index = s.Put("app/v", "quits")
	s.AwaitReport("app/", index, "")
	if err := os.WriteFile(work+"/quit", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s.AwaitReport("app/", index, "exited with status 0")
	awaitStarts(t, work, "1 quits 1")
}

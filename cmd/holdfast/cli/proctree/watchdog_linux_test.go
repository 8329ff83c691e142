package proctree_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestWatchdog_KillsTheProcessesOfTheCommand(t *testing.T) {
	long.Skip(t)
	clitest.StartBootstrapped(t)
	const work = `sh -c 'trap "" TERM; echo "$$ started"; exec sleep 600'`
	for name, args := range map[string][]string{
		"command": {"lock", "a", "--", "sh", "-c", "exec " + work},
		"script":  {"lock", "b", "--", "sh", "-c", work + "; true"},
		"orphan":  {"lock", "c", "--", "sh", "-c", "(" + work + " &); sleep 600"},
	} {
		t.Run(name, func(t *testing.T) {
			p := clitest.StartProcess(t, args...)
			p.Await("started")
			var child int
			if _, err := fmt.Sscan(p.Printed(), &child); err != nil {
				t.Fatal(err)
			}
			if err := p.Cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			clitest.Eventually(t, "the work has ended", func() bool {
				return !proctree.IsRunning(child)
			})
		})
	}
}

func TestLock_StopsTheProcessesThatOutliveTheCommand(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	clitest.StartBootstrapped(t)
	for _, c := range []struct {
		flag, end string
		status    int
		survives  bool
	}{
		{"--try", "exit 0", 1, false}, {"--try", "exit 1", 1, false},
		{"--leave-running", "exit 0", 0, true}, {"--leave-running", "kill -9 $$", 137, false},
	} {
		p := clitest.StartProcess(t, "lock", c.flag, "k", "--", "sh", "-c", "sleep 600 & echo $!; "+c.end)
		p.WantExit(c.status, map[bool]string{true: "has left processes running"}[c.end == "exit 0" && !c.survives])
		var child int
		if _, err := fmt.Sscan(p.Printed(), &child); err != nil {
			t.Fatal(err)
		}
		survives := proctree.IsRunning(child)
		if survives {
			_ = syscall.Kill(child, syscall.SIGKILL)
		}
		if survives != c.survives {
			t.Errorf("%+v: survives is %v", c, survives)
		}
	}
}

func TestLock_KillsTheCommandWithinTheLockDelay(t *testing.T) {
	clitest.StartBootstrapped(t)
	p := clitest.StartProcess(t, "lock", "--lock-delay", "0s", "k", "--", "sh", "-c",
		`trap "" TERM; echo $HOLDFAST_LOCK_SESSION; sleep 4; echo late`)
	clitest.Eventually(t, "the command runs", func() bool { return strings.HasSuffix(p.Printed(), "\n") })
	clitest.Succeed(t, "session", "destroy", "--force", strings.TrimSpace(p.Printed()))
	p.WantExit(cliutil.ExitLockLost, "was lost")
	if strings.Contains(p.Printed(), "late") {
		t.Error("the command has outlasted the lock delay")
	}
}

func TestLock_LeavesADaemonRunning(t *testing.T) {
	long.Skip(t)
	clitest.StartBootstrapped(t)
	const start = `sh -c 'echo "$$ started"; exec sleep 600 >&- 2>&-'`
	for name, c := range map[string]struct {
		script   string
		survives bool
	}{
		"exit":   {"setsid -f " + start, true},
		"signal": {"setsid -f " + start + "; sleep 600", true},
		"waited": {"setsid -f -w " + start + "; true", false},
	} {
		p := clitest.StartProcess(t, "lock", name, "--", "sh", "-c", c.script)
		p.Await("started")
		var daemon int
		if _, err := fmt.Sscan(p.Printed(), &daemon); err != nil {
			t.Fatal(err)
		}
		status := 0
		if name != "exit" {
			clitest.Eventually(t, "setsid has exited", func() bool { return !c.survives || proctree.ParentOf(daemon) == p.Cmd.Process.Pid })
			status, _ = 143, p.Cmd.Process.Signal(syscall.SIGTERM)
		}
		p.WantExit(status, "")
		if proctree.IsRunning(daemon) != c.survives {
			t.Errorf("%s: the process survives: %v", name, !c.survives)
		} else if c.survives {
			_ = syscall.Kill(daemon, syscall.SIGKILL)
		}
	}
}

func TestLock_CollectsOrphansWhileTheCommandRuns(t *testing.T) {
	clitest.StartBootstrapped(t)
	p := clitest.StartProcess(t, "lock", "k", "--", "sh", "-c", `(sleep 600 & echo "$! started"); echo adopted; exec sleep 600`)
	p.Await("adopted")
	var orphan int
	if _, err := fmt.Sscan(p.Printed(), &orphan); err != nil {
		t.Fatal(err)
	}
	_ = syscall.Kill(orphan, syscall.SIGKILL)
	clitest.Eventually(t, "the orphan is collected", func() bool { return syscall.Kill(orphan, 0) == syscall.ESRCH })
	_ = p.Cmd.Process.Signal(syscall.SIGTERM)
	p.WantExit(143, "")
}

package proctree_test

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
)

func TestWatchdog_KillsTheProcessesOfTheCommand(t *testing.T) {
	clitest.StartBootstrapped(t)
	const work = `sh -c 'trap "" TERM; echo "$$ started"; exec sleep 600'`
	for name, args := range map[string][]string{
		"command": {"lock", "a", "--", "sh", "-c", "exec " + work},
		"script":  {"lock", "b", "--", "sh", "-c", work + "; true"},
		"daemon":  {"lock", "c", "--", "sh", "-c", "(" + work + " &); sleep 600"},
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

func TestLock_StopsOrReportsTheProcessesThatOutliveTheCommand(t *testing.T) {
	clitest.StartBootstrapped(t)
	for _, c := range []struct {
		strict, end string
		status      int
		survives    bool
	}{
		{"0", "exit 0", 0, true}, {"0", "kill -9 $$", 137, false}, {"1", "exit 1", 1, false},
	} {
		t.Setenv("HOLDFAST_STRICT", c.strict)
		p := clitest.StartProcess(t, "lock", "k", "--", "sh", "-c", "sleep 600 & echo $!; "+c.end)
		p.WantExit(c.status, "has left processes running")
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

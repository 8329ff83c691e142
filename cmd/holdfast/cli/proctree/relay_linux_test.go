package proctree_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// reporter is a program that prints its name, $0, with each signal that it gets. The job reacts to SIGTERM
// by starting another process, which must be left alone. SIGVTALRM ends it after the traps of all other signals.
const reporter = `
for s in HUP USR1 INT; do trap "echo $0:$s" $s; done
trap "echo $0:TERM; [ $0 != job ] || sh -c \"\$REPORTER\" cleanup &" TERM
trap exit VTALRM
echo "$0 is $$ in $HOLDFAST_LOCK_SESSION"
while :; do sleep 60 & wait $!; done`

// script runs a job in the foreground, a worker in the background, and a daemon in a session of its own.
const script = `sh -c "$REPORTER" worker & setsid sh -c "$REPORTER" daemon & sh -c "$REPORTER" job; true`

var reportedSignal = regexp.MustCompile(`(?m)^\w+:[A-Z0-9]+$`)

func reportedSignals(p *clitest.Process) string {
	return strings.Join(slices.Sorted(slices.Values(reportedSignal.FindAllString(p.Printed(), -1))), " ")
}

// awaitReporter returns the process ID and the lock's session of a reporter, once it catches signals.
func awaitReporter(p *clitest.Process, name string) (pid int, session string) {
	p.Await(name + " is ")
	m := regexp.MustCompile(name + ` is (\d+) in (\S*)`).FindStringSubmatch(p.Printed())
	pid, _ = strconv.Atoi(m[1])
	return pid, m[2]
}

func TestRelay_AsksEachProcessToStopOnce(t *testing.T) {
	long.Skip(t)
	clitest.StartBootstrapped(t)
	t.Setenv("REPORTER", reporter)
	const allTerminated = "daemon:TERM job:TERM worker:TERM"
	toProcess := func(sig syscall.Signal) func(*clitest.Process) {
		return func(p *clitest.Process) { _ = p.Cmd.Process.Signal(sig) }
	}
	toGroup := func(sig syscall.Signal) func(*clitest.Process) {
		return func(p *clitest.Process) { _ = syscall.Kill(-p.Cmd.Process.Pid, sig) }
	}
	cases := []struct {
		name, wrappers string
		stop           func(*clitest.Process)
		want           string
	}{
		{"docker stop", "lock exec", toProcess(syscall.SIGTERM), allTerminated},
		{"process group", "lock exec", toGroup(syscall.SIGTERM), allTerminated},
		{"systemd", "lock exec", func(p *clitest.Process) {
			for _, pid := range append(proctree.DescendantsOf(p.Cmd.Process.Pid), p.Cmd.Process.Pid) {
				_ = syscall.Kill(pid, syscall.SIGTERM)
			}
		}, allTerminated},
		{"hangup", "lock", toProcess(syscall.SIGHUP), allTerminated},
		{"Ctrl-C", "lock", func(p *clitest.Process) {
			toGroup(syscall.SIGINT)(p)
			p.Await("worker:TERM")
			job, _ := awaitReporter(p, "job")
			_ = syscall.Kill(job, syscall.SIGVTALRM)
		}, "daemon:TERM job:INT worker:TERM"},
		{"lost lock", "lock", func(p *clitest.Process) {
			_, session := awaitReporter(p, "job")
			clitest.Succeed(t, "session", "destroy", "--force", session)
			p.Await("job:TERM")
			toProcess(syscall.SIGTERM)(p)
		}, allTerminated},
	}

	// The cases overlap, because each lasts until the wrapper has killed the reporters.
	var checks []func()
	for i, c := range cases {
		for wrapper := range strings.FieldsSeq(c.wrappers) {
			line := map[string]string{"lock": fmt.Sprint("lock k", i), "exec": "exec --prefix app/ --allow-empty --restart --kill-after 5s"}[wrapper]
			p := clitest.StartProcess(t, append(strings.Fields(line), "--", "sh", "-c", script)...)
			var pids []int
			for _, name := range []string{"job", "worker", "daemon"} {
				pid, _ := awaitReporter(p, name)
				pids = append(pids, pid)
			}
			c.stop(p)
			checks = append(checks, func() {
				want := c.want
				if wrapper == "lock" { // It leaves the daemon alone, which would keep the output open.
					clitest.Eventually(t, "the lock has ended", func() bool { return !proctree.IsRunning(p.Cmd.Process.Pid) })
					if syscall.Kill(-pids[2], syscall.SIGKILL) != nil {
						t.Errorf("%s has stopped the daemon", c.name)
					}
					pids = pids[:2]
					if c.name != "systemd" {
						want = strings.TrimPrefix(want, "daemon:TERM ")
					}
				}
				_ = p.Cmd.Wait()
				if got := reportedSignals(p); got != want || slices.ContainsFunc(pids, proctree.IsRunning) {
					t.Errorf("%s, %s: got %q, want %q and no process left", wrapper, c.name, got, want)
				}
			})
		}
	}
	for _, check := range checks {
		check()
	}
}

func TestRelay_ForwardsOtherSignalsOnce(t *testing.T) {
	long.Skip(t)
	clitest.StartBootstrapped(t)
	for name, sign := range map[string]int{"process": 1, "process group": -1} {
		p := clitest.StartExec(t, "--prefix app/ --allow-empty --restart", "sh", "-c", reporter, "server")
		awaitReporter(p, "server")
		_ = syscall.Kill(sign*p.Cmd.Process.Pid, syscall.SIGHUP)
		p.Await("server:HUP")
		_ = p.Cmd.Process.Signal(syscall.SIGUSR1) // It is forwarded after any second SIGHUP.
		p.Await("server:USR1")
		if got := reportedSignals(p); got != "server:HUP server:USR1" {
			t.Errorf("to the %s: got %q", name, got)
		}
	}
}

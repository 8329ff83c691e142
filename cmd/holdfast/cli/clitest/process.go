package clitest

import (
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// Process is holdfast in a process of its own, which it may replace or send signals to.
type Process struct {
	t      *testing.T
	Cmd    *exec.Cmd
	output string // the file that has standard output and standard error
}

// StartExec starts holdfast exec with the given flags and command line.
func StartExec(t *testing.T, flags string, line ...string) *Process {
	t.Helper()
	return StartProcess(t, append(strings.Fields("exec "+flags+" --"), line...)...)
}

// StartProcess runs a command line in a subprocess, which is killed when the test ends.
func StartProcess(t *testing.T, args ...string) *Process {
	t.Helper()
	p := &Process{t: t, output: filepath.Join(t.TempDir(), "output")}
	out, err := os.Create(p.output)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	p.Cmd = exec.Command(os.Args[0], args...)
	p.Cmd.Env, p.Cmd.Stdout, p.Cmd.Stderr = append(os.Environ(), FakeAgents+"=1"), out, out
	p.Cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	// A child inherits an ignored signal, as under nohup, but gets the default action for one that has a handler.
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	if err := p.Cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if p.Cmd.ProcessState == nil {
			_ = syscall.Kill(-p.Cmd.Process.Pid, syscall.SIGKILL)
			_ = p.Cmd.Wait()
		}
		if t.Failed() {
			t.Logf("%q printed:\n%s", args, p.Printed())
		}
	})
	return p
}

// Printed returns the output so far.
func (p *Process) Printed() string {
	b, _ := os.ReadFile(p.output)
	return string(b)
}

// Await waits until the process has printed text.
func (p *Process) Await(text string) {
	p.t.Helper()
	Eventually(p.t, "the process prints "+text, func() bool { return strings.Contains(p.Printed(), text) })
}

// WantExit waits for the process, and checks its exit status and that it has printed text.
func (p *Process) WantExit(status int, text string) {
	p.t.Helper()
	_ = p.Cmd.Wait()
	if got := p.Cmd.ProcessState.ExitCode(); got != status || !strings.Contains(p.Printed(), text) {
		p.t.Errorf("the status is %d, want %d and the output %q", got, status, text)
	}
}

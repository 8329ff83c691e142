package devcluster

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"

	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// spawner starts all processes from one OS thread that lives as long as the spawner. Linux sends
// the parent-death signal when the thread that started a child exits, not when the process does.
type spawner struct {
	work chan func()
	done chan struct{}
}

func newSpawner() *spawner {
	s := &spawner{work: make(chan func()), done: make(chan struct{})}
	go func() {
		runtime.LockOSThread()
		defer close(s.done)
		defer runtime.UnlockOSThread()
		for f := range s.work {
			f()
		}
	}()
	return s
}

// close releases the thread. All children must have exited.
func (s *spawner) close() {
	close(s.work)
	<-s.done
}

// process is one run of a child process.
type process struct {
	pid   int
	cmd   *exec.Cmd
	stdin io.Closer // the child stops when this pipe is closed
	log   string
	done  chan struct{} // closed when the process has exited
	err   error         // result of Wait; valid once done is closed
}

// spawn starts binary, and appends its output to the file log. It calls ended on a separate
// goroutine after the process has exited.
func (s *spawner) spawn(binary string, args, env []string, log string, ended func(*process)) (*process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return nil, problem.File(log, err)
	}
	defer func() { _ = out.Close() }()
	cmd := exec.Command(binary, args...)
	cmd.Env = env
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = childAttributes()
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	started := make(chan error)
	s.work <- func() { started <- cmd.Start() }
	if err := <-started; err != nil {
		return nil, problem.New("check that the binary exists and is executable", "cannot start %s: %w", binary, err)
	}
	p := &process{pid: cmd.Process.Pid, cmd: cmd, stdin: stdin, log: log, done: make(chan struct{})}
	go func() { // runs until the process exits
		p.err = cmd.Wait()
		close(p.done)
		ended(p)
	}()
	return p, nil
}

func (p *process) running() bool {
	return !wake.IsClosed(p.done)
}

// signal sends a signal. It is not an error if the process has already exited.
func (p *process) signal(sig os.Signal) error {
	if err := p.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// describeExit describes how the process exited, including its error message if it printed one.
func (p *process) describeExit() string {
	switch exit, exited := errors.AsType[*exec.ExitError](p.err); {
	case p.err == nil:
		return "ended with status 0"
	case exited:
		if ws, ok := exit.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
			if ws.Signal() == syscall.SIGKILL {
				return "was killed"
			}
			return "was ended by signal " + ws.Signal().String()
		}
		if words := lastError(p.log); words != "" {
			return "ended: " + words
		}
		return "ended with " + exit.String()
	default:
		return "ended: " + p.err.Error()
	}
}

// lastError returns the error with which an agent exited, which is the last line of its log that
// starts with "holdfast: ".
func lastError(log string) string {
	f, err := os.Open(log)
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }()
	const tail = 16 << 10
	if info, err := f.Stat(); err == nil && info.Size() > tail {
		if _, err := f.Seek(-tail, io.SeekEnd); err != nil {
			return ""
		}
	}
	b, err := io.ReadAll(f)
	if err != nil {
		return ""
	}
	words := ""
	for line := range strings.Lines(string(b)) {
		if w, ok := strings.CutPrefix(line, "holdfast: "); ok {
			words = strings.TrimSpace(w)
		}
	}
	return words
}

package fakeclock

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// start starts a command under ptrace, and stops the process when it executes the program at path.
// It then calls the callback own with the stopped process, and detaches. If start returns an error,
// the process has exited.
func start(cmd *exec.Cmd, path string, own func(program) error) error {
	runtime.LockOSThread() // ptrace requests must come from the tracing thread
	defer runtime.UnlockOSThread()
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Ptrace = true
	if err := cmd.Start(); err != nil {
		return err
	}
	err := adopt(cmd.Process.Pid, path, own)
	if err != nil {
		err = fmt.Errorf("give %s a clock: %w", path, err)
		cmd.Process.Kill()
		cmd.Wait()
	}
	return err
}

func adopt(pid int, path string, own func(program) error) error {
	program, err := os.Stat(path)
	if err != nil {
		return err
	}
	// The first stop is at the end of the command's own execve.
	for first := true; ; first = false {
		status, err := wait(pid)
		if err != nil {
			return err
		}
		if !status.Stopped() {
			return errors.New("it ended before it had begun")
		}
		signal := 0
		switch {
		case first:
			err = unix.PtraceSetOptions(pid, unix.PTRACE_O_TRACEEXEC)
		case status.TrapCause() != unix.PTRACE_EVENT_EXEC:
			signal = int(status.StopSignal())
		}
		if err != nil {
			return err
		}
		if signal == 0 {
			runs, err := os.Stat(fmt.Sprintf("/proc/%d/exe", pid))
			if err != nil {
				return err
			}
			if os.SameFile(runs, program) {
				break
			}
		}
		if err := unix.PtraceCont(pid, signal); err != nil {
			return err
		}
	}
	m, err := replace(pid)
	if err != nil {
		return err
	}
	if err := own(m); err != nil {
		return err
	}
	return unix.PtraceDetach(pid)
}

func wait(pid int) (status unix.WaitStatus, err error) {
	for {
		if _, err = unix.Wait4(pid, &status, unix.WALL, nil); err != unix.EINTR {
			return status, err
		}
	}
}

// awaitStop waits until all threads of a child have stopped.
func awaitStop(pid int) error {
	for {
		if err := unix.Waitid(unix.P_PID, pid, nil, unix.WSTOPPED|unix.WNOWAIT, nil); err != unix.EINTR {
			return err
		}
	}
}

// Possible returns nil if this machine supports fake clocks, and otherwise the reason why it does
// not.
var Possible = sync.OnceValue(func() (err error) {
	c := &Clock{}
	defer c.close()
	p, err := c.probe()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.end()) }()
	c.Jump(24 * time.Hour)
	seen, err := p.ask()
	if err != nil {
		return err
	}
	if time.Until(seen.wall).Round(time.Hour) != 24*time.Hour {
		return errors.New("a program does not see it")
	}
	return nil
})

// probe is a child process that reports its clock readings. It is the current binary, started with
// probeArg as its only argument.
type probe struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

const probeArg = "holdfast-test-fakeclock"

// seen is one set of clock readings.
type seen struct {
	wall            time.Time
	monotonic, boot time.Duration // time since the process started, by Go's clock and by CLOCK_BOOTTIME
}

// probe starts a child process that uses this clock and reports its readings. The arguments are an
// optional wrapper command, such as env, that execs the child.
func (c *Clock) probe(by ...string) (*probe, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	words := append(by, self, probeArg)
	p := &probe{cmd: exec.Command(words[0], words[1:]...)}
	p.cmd.Stderr = os.Stderr
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	p.out = bufio.NewReader(out)
	return p, c.Start(p.cmd, self)
}

func (p *probe) ask() (s seen, err error) {
	if _, err := fmt.Fprintln(p.in); err != nil {
		return s, err
	}
	line, err := p.out.ReadString('\n')
	if err != nil {
		return s, err
	}
	var wall int64
	_, err = fmt.Sscan(line, &wall, (*int64)(&s.monotonic), (*int64)(&s.boot))
	s.wall = time.Unix(0, wall)
	return s, err
}

func (p *probe) end() error {
	p.in.Close()
	return p.cmd.Wait()
}

func init() {
	if len(os.Args) != 2 || os.Args[1] != probeArg {
		return
	}
	monotonic, boot := time.Now(), bootTime()
	for asked := bufio.NewScanner(os.Stdin); asked.Scan(); {
		now := time.Now()
		fmt.Println(now.UnixNano(), int64(now.Sub(monotonic)), int64(bootTime()-boot))
	}
	os.Exit(0)
}

func bootTime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic(err) // every Linux since 2.6.39 has it
	}
	return time.Duration(ts.Nano())
}

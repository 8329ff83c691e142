package harness

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/fakeclock"
)

// Node is one member of a cluster and, while it runs, its process.
type Node struct {
	Spec
	HTTP, Raft string // addresses
	Bin        string // binary to run; "" means the cluster's
	Data       string
	Log        string // log file; every run of the node appends to it
	Fault      string // path of the fault switch's socket
	Args       []string
	Removed    bool             // removed from the cluster, and not admitted again yet
	Clock      *fakeclock.Clock // nil means the real clock
	cgroup     cgroup           // "" unless the node has a memory limit

	Mu              sync.Mutex
	Proc            *os.Process
	ended           chan struct{} // closed when the process has exited
	State           *os.ProcessState
	ExitExpected    bool     // the test caused or expects the exit
	stopped         bool     // paused with SIGSTOP
	UnexpectedExits []string // exit states that the test did not expect
	// Until DiskFaultUntil, the node's disk is faulty, so its process may exit with a one-line
	// error instead of starting.
	DiskFaultUntil time.Time
}

func (n *Node) String() string { return n.Name }

// Learner reports whether the node serves reads from its local state, as learners and spares do.
func (n *Node) Learner() bool { return n.Role != command.RoleVoter }

// Start starts the node's process. A current partition applies to the node from its first packet;
// see SetSwitches.
func (c *Cluster) Start(n *Node) { c.T.Helper(); c.Must(c.Launch(n)) }

// Launch is like start, but returns an error instead of failing the test. Faults that run in other
// goroutines may therefore call it, as they may call all methods that return an error.
func (c *Cluster) Launch(n *Node) error {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	if n.Proc != nil {
		return fmt.Errorf("%s runs already", n)
	}
	log, err := os.OpenFile(n.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	fmt.Fprintf(log, "--- start: %s\n", strings.Join(n.Args, " "))
	program, args := cmp.Or(n.Bin, c.Bin), n.Args
	isVoter := n.Role == command.RoleVoter && slices.Contains(args, "agent") // and not a member of etcd
	if n.ended == nil && isVoter && !lacksStrictFlag(program) {
		args = append(slices.Clip(args), "--strict=false") // saves the wait for an earlier cluster, at the first start only
	}
	if c.Lab != nil {
		program, args = c.Lab.Command(n.Name, program, args) // a wrapper that execs the binary
	}
	if n.cgroup != "" {
		program, args = n.cgroup.command(program, args)
	}
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr = log, log
	env, err := c.agentEnv(n)
	if err != nil {
		return errors.Join(err, log.Close())
	}
	cmd.Env = append(os.Environ(), env...)
	if c.Lab != nil { // Earlier releases would reject the flag, but ignore the variable.
		cmd.Env = append(cmd.Env, "HOLDFAST_INSECURE=true")
	}
	cmd.SysProcAttr = DieWithParent()
	run := cmd.Start
	if n.Clock != nil {
		run = func() error { return n.Clock.Start(cmd, cmp.Or(n.Bin, c.Bin)) }
	}
	if err := Spawn(run); err != nil {
		log.Close()
		return fmt.Errorf("start %s: %w", n, err)
	}
	ended := make(chan struct{})
	n.Proc, n.ended, n.ExitExpected, n.stopped, n.State = cmd.Process, ended, false, false, nil
	go func() {
		cmd.Wait() // ProcessState has the result
		log.Close()
		n.Mu.Lock()
		n.Proc, n.State = nil, cmd.ProcessState
		if !n.ExitExpected && !n.failedOnFaultyDisk() {
			n.UnexpectedExits = append(n.UnexpectedExits, n.State.String())
		}
		n.Mu.Unlock()
		close(ended)
	}()
	return nil
}

// failedOnFaultyDisk reports whether the process exited with a one-line error while its disk was
// faulty, which is allowed. The caller must hold n.mu.
func (n *Node) failedOnFaultyDisk() bool {
	return time.Now().Before(n.DiskFaultUntil) && n.State.ExitCode() == 1 && strings.HasPrefix(LastLines(n.Log, 1), "holdfast: ")
}

// Running reports whether the node has a process.
func (n *Node) Running() bool {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	return n.Proc != nil
}

// Signal sends sig to the node's process. The callback note, if not nil, is called with n.mu held
// to update the node's state. A nil callback means that the signal is expected to terminate the
// process.
func (n *Node) Signal(sig syscall.Signal, note func()) error {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	if n.Proc == nil {
		return fmt.Errorf("%s does not run: it cannot take signal %v", n, sig)
	}
	if note != nil {
		note()
	} else {
		n.ExitExpected = true
	}
	if err := n.Proc.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("signal %v to %s: %w", sig, n, err)
	}
	return nil
}

// AwaitExit waits until the node's process has exited.
func (n *Node) AwaitExit(within time.Duration) error {
	n.Mu.Lock()
	ended := n.ended
	n.Mu.Unlock()
	select {
	case <-ended:
		return nil
	case <-time.After(within):
		return fmt.Errorf("%s did not end within %v", n, within)
	}
}

// Kill sends SIGKILL to all the given nodes at once and waits for them to exit. This is a process
// crash and not a power loss: unsynced writes survive in the kernel.
func (c *Cluster) Kill(nodes ...*Node) { c.T.Helper(); c.Must(Kill(nodes...)) }

func Kill(nodes ...*Node) error {
	for _, n := range nodes {
		if err := n.Signal(syscall.SIGKILL, nil); err != nil {
			return err
		}
	}
	for _, n := range nodes {
		if err := n.AwaitExit(10 * time.Second); err != nil {
			return err
		}
	}
	return nil
}

// Stop shuts the node down gracefully.
func (c *Cluster) Stop(n *Node) {
	c.T.Helper()
	if err := n.Stop(); err != nil {
		c.T.Error(err)
	}
}

func (n *Node) Stop() error {
	if err := n.Signal(syscall.SIGTERM, nil); err != nil {
		return err
	}
	if err := n.AwaitExit(20 * time.Second); err != nil {
		return err
	}
	if code := n.State.ExitCode(); code != 0 && (code != -1 || n.hasLogged()) {
		return fmt.Errorf("%s ended with status %d after SIGTERM", n, code)
	}
	return nil
}

// hasLogged reports whether the node's latest process has written to its log. Until then, it may not
// handle signals yet.
func (n *Node) hasLogged() bool { return !strings.HasPrefix(LastLines(n.Log, 1), "--- start: ") }

// Pause freezes the node's process with SIGSTOP until resume is called.
func (c *Cluster) Pause(n *Node) { c.T.Helper(); c.Must(n.Pause()) }

func (n *Node) Pause() error { return n.Signal(syscall.SIGSTOP, func() { n.stopped = true }) }

func (c *Cluster) Resume(n *Node) { c.T.Helper(); c.Must(c.Unpause(n)) }

func (c *Cluster) Unpause(n *Node) error {
	if n.Clock != nil {
		n.Clock.Wake()
	}
	if err := n.Signal(syscall.SIGCONT, func() { n.stopped = false }); err != nil {
		return err
	}
	c.mu.Lock()
	cut := c.cut[n]
	c.mu.Unlock()
	return n.setSwitch(cut) // it may have missed a change while paused
}

// Wipe removes the data directory of a stopped node.
func (c *Cluster) Wipe(n *Node) {
	c.T.Helper()
	if n.Running() {
		c.T.Fatalf("%s runs: its data cannot be removed", n)
	}
	if err := os.RemoveAll(n.Data); err != nil {
		c.T.Fatal(err)
	}
}

// CorruptValue flips a bit in every occurrence of value in the node's state file.
func (n *Node) CorruptValue(t *testing.T, value string) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(n.Data, "state.db"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b, err := os.ReadFile(f.Name())
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for i := bytes.Index(b, []byte(value)); i >= 0; found++ {
		if _, err := f.WriteAt([]byte{b[i] ^ 1}, int64(i)); err != nil {
			t.Fatal(err)
		}
		next := bytes.Index(b[i+1:], []byte(value))
		if next < 0 {
			i = -1
		} else {
			i += 1 + next
		}
	}
	if found == 0 {
		t.Fatalf("%q is not in the state file of %s", value, n)
	}
}

// BackUp stops a node, copies its data directory and restarts it, as an operator would. The
// returned function restores the copy, and must be called while the node is stopped.
func (c *Cluster) BackUp(n *Node) (putBack func()) {
	c.T.Helper()
	saved := filepath.Join(c.T.TempDir(), n.Name)
	c.Stop(n)
	c.Must(fault.Save(n.Data, saved))
	c.Start(n)
	c.WaitReady(n)
	return func() { c.T.Helper(); c.Must(fault.Revert(n.Data, saved)) }
}

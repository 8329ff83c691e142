package agentcmd

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

// ShowsSlack names the variable that makes this test binary act as a node that prints the timer
// slack of its threads, followed by its process ID.
const ShowsSlack = "TEST_SHOWS_SLACK"

// ShowSlack is the subprocess that ShowsSlack selects.
func ShowSlack(slack string) error {
	d, err := time.ParseDuration(slack)
	if err != nil {
		return err
	}
	for range 100 { // give the goroutine a chance to move to another thread
		woken := make(chan struct{})
		go func() { runtime.Gosched(); close(woken) }()
		<-woken
	}
	return WithTimerSlack(func(context.Context, Config) error {
		// The sysmon thread cannot be identified, but it inherits its slack like the other threads
		// that started before this code.
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return err
		}
		for _, thread := range threads {
			if b, err := os.ReadFile("/proc/" + thread.Name() + "/timerslack_ns"); err == nil {
				fmt.Print(strings.TrimSpace(string(b)), " ")
			}
		}
		fmt.Println(timerSlack(), os.Getpid())
		_, _ = io.Copy(io.Discard, os.Stdin)
		return nil
	})(context.Background(), Config{TimerSlack: d})
}

func TestWithTimerSlack_AppliesToAllThreads(t *testing.T) {
	usual := fmt.Sprint(timerSlack())
	for slack, want := range map[string]string{"0": usual, "3ms": "3000000"} {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), ShowsSlack+"="+slack)
		cmd.Stderr = os.Stderr
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		said, err := bufio.NewReader(out).ReadString('\n')
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		words := strings.Fields(said)
		if err != nil || len(words) < 2 || words[len(words)-1] != fmt.Sprint(cmd.Process.Pid) {
			t.Fatalf("--timer-slack %s: process %d became %q, %v", slack, cmd.Process.Pid, said, err)
		}
		for _, got := range words[:len(words)-1] {
			if got != want {
				t.Errorf("--timer-slack %s: slack of its threads in ns, and its process: %s", slack, said)
				break
			}
		}
	}
}

// Supervisors, including the dev command and the tests, rely on the kernel to kill their nodes when
// they exit.
func TestWithTimerSlack_KeepsParentDeathSignal(t *testing.T) {
	in, keep, err := os.Pipe() // held open, so that EOF does not stop the node
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = in.Close(), keep.Close() }()
	var out io.ReadCloser
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), ShowsSlack+"=3ms")
	cmd.Stdin = in
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if out, err = cmd.StdoutPipe(); err != nil {
		t.Fatal(err)
	}
	end, started := make(chan struct{}), make(chan error)
	// The kernel sends the parent-death signal when the thread that created the child exits. So
	// start the child from a locked thread, which exits when its goroutine returns.
	go func() {
		runtime.LockOSThread()
		started <- cmd.Start()
		<-end
	}()
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	r := bufio.NewReader(out)
	if said, err := r.ReadString('\n'); err != nil || !strings.Contains(said, "3000000") {
		t.Fatalf("the node says %q, %v", said, err)
	}
	close(end)
	time.AfterFunc(20*time.Second, func() { _ = cmd.Process.Kill() }) // otherwise the test would hang
	began := time.Now()
	_, _ = io.Copy(io.Discard, r)
	_ = cmd.Wait()
	if time.Since(began) > 19*time.Second {
		t.Error("it went on without its parent")
	}
}

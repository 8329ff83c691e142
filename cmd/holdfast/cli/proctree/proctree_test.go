package proctree_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// endsStarted names the variable that makes this test binary start processes, write their IDs to a
// file, and stop them.
const endsStarted = "TEST_ENDS_STARTED"

func init() { clitest.Subprocesses[endsStarted] = startAndEnd }

func startAndEnd(pids string) error {
	logger := exec.Command("sleep", "60")
	if err := logger.Start(); err != nil {
		return err
	}
	defer logger.Process.Kill()
	proctree.Track()
	relay := proctree.StartRelay()
	defer relay.Close()
	// Start a normal process, an orphan, and a process that ignores SIGTERM.
	cmd := exec.Command("sh", "-c", `sleep 60 & echo $! >>"$0"; (sleep 60 & echo $! >>"$0"); (trap "" TERM; sleep 60 & echo $! >>"$0"; wait) & wait`, pids)
	if err := cmd.Start(); err != nil {
		return err
	}
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(5 * time.Millisecond) {
		if b, _ := os.ReadFile(pids); len(strings.Fields(string(b))) == 3 {
			break
		}
		if time.Now().After(end) {
			return fmt.Errorf("not all were started")
		}
	}
	relay.Terminate()
	_ = cmd.Wait()
	proctree.Await(200 * time.Millisecond)
	if err := syscall.Kill(logger.Process.Pid, 0); err != nil {
		return fmt.Errorf("a child from before the command was stopped too: %w", err)
	}
	return nil
}

// Every process that the locked command has started must exit before the lock is released.
func TestAwait_StopsOrphansAndStubbornProcesses(t *testing.T) {
	long.Skip(t)
	file := filepath.Join(t.TempDir(), "pids")
	self := exec.Command(os.Args[0])
	self.Env = append(os.Environ(), endsStarted+"="+file)
	if out, err := self.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for pid := range strings.FieldsSeq(string(b)) {
		if n, err := strconv.Atoi(pid); err != nil || syscall.Kill(n, 0) == nil {
			t.Errorf("process %s is still there, %v", pid, err)
		}
	}
}

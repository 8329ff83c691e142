package lockcmd

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

// quitsWithWork names the variable that makes this test binary start a child as holdfast lock does,
// and then send itself SIGQUIT.
const quitsWithWork = "TEST_QUITS_WITH_WORK"

func init() { clitest.Subprocesses[quitsWithWork] = quitWithWork }

func quitWithWork(string) error {
	cmd := &cobra.Command{}
	cmd.SetContext(context.Background())
	defer trapSignals(cmd, new(stopper).kill)()
	work := exec.Command("sh", "-c", "trap '' TERM; sleep 60 & wait")
	if err := work.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- work.Wait() }()
	_ = syscall.Kill(os.Getpid(), syscall.SIGQUIT)
	select {
	case <-cmd.Context().Done():
	case <-time.After(20 * time.Second):
		return errors.New("the first signal has not ended the context")
	}
	<-time.After(2 * cliutil.DuplicateSignalWindow) // or it would count as a duplicate
	_ = syscall.Kill(os.Getpid(), syscall.SIGQUIT)
	select {
	case <-ended:
		return nil
	case <-time.After(20 * time.Second):
		return errors.New("the second signal has not killed the work")
	}
}

// Ctrl-\ and similar signals must not leave the child running alongside the next lock holder.
func TestLock_SIGQUITStopsTheChild(t *testing.T) {
	self := exec.Command(os.Args[0])
	self.Env = append(os.Environ(), quitsWithWork+"=1")
	// The subprocess may exit before it has killed its last descendant, which a later test would count as its own.
	self.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	t.Cleanup(func() {
		if self.Process != nil {
			_ = syscall.Kill(-self.Process.Pid, syscall.SIGKILL)
		}
	})
	if out, err := self.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%.300s", err, out)
	}
}

func TestAwaitSecondSignal_IgnoresDuplicates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals, asked := make(chan os.Signal), 0
		began := time.Now()
		go func() {
			for range 3 {
				time.Sleep(cliutil.DuplicateSignalWindow * 3 / 4)
				signals <- syscall.SIGTERM
			}
		}()
		if again := awaitSecondSignal(signals, nil, func() { asked++ }); !again || asked != 1 || time.Since(began) != 3*(cliutil.DuplicateSignalWindow*3/4) {
			t.Errorf("%v after %v, asked %d times", again, time.Since(began), asked)
		}
	})
}

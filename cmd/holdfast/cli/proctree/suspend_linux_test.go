package proctree_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
)

// suspendsJob names the variable that makes this test binary start a child, which sends the named signal to both.
const suspendsJob = "TEST_SUSPENDS_JOB"

func init() {
	clitest.Subprocesses[suspendsJob] = func(signal string) error {
		proctree.Track()
		end := proctree.LimitSuspension(200*time.Millisecond, proctree.Kill)
		if err := exec.Command("sh", "-c", "kill -"+signal+" 0").Run(); !end() || err == nil {
			return fmt.Errorf("the child was not killed: %v", err)
		}
		return nil
	}
}

func TestLimitSuspension_KillsAStoppedCommand(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	self := exec.CommandContext(ctx, os.Args[0])
	self.Env, self.SysProcAttr = append(os.Environ(), suspendsJob+"=STOP"), &syscall.SysProcAttr{Setpgid: true}
	if out, err := self.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%.300s", err, out)
	}
}

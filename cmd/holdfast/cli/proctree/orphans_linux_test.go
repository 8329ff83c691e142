package proctree_test

import (
	"bytes"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
)

func TestReapOrphans_LeavesNoZombieInAContainer(t *testing.T) {
	if os.Getpid() != 1 {
		rerunAsFirstProcess(t)
		return
	}
	defer proctree.ReapOrphans()()
	if err := exec.Command("sh", "-c", "true & true &").Start(); err != nil {
		t.Fatal(err)
	}
	// Signal 0 only tests whether the namespace has another process, and a zombie counts as one.
	clitest.Eventually(t, "no other process is left", func() bool { return syscall.Kill(-1, 0) != nil })
}

func rerunAsFirstProcess(t *testing.T) {
	var output bytes.Buffer
	self := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	self.Stdout, self.Stderr = &output, &output
	self.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}},
	}
	if err := self.Start(); err != nil {
		t.Skipf("cannot create a PID namespace: %v", err)
	}
	if err := self.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, &output)
	}
}

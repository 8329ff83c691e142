package cli

import (
	"fmt"
	"slices"
	"testing"
)

func TestLock_TakesItsCommandWithItWhenItIsKilled(t *testing.T) {
	startBootstrapped(t)
	p := startProcess(t, "lock", "l", "--", "sh", "-c", `trap "" TERM; echo "$$ started"; exec sleep 600`)
	p.await("started")
	var child int
	if _, err := fmt.Sscan(p.printed(), &child); err != nil {
		t.Fatal(err)
	}
	if err := p.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the command has ended", func() bool {
		return !slices.ContainsFunc(processes(), func(p process) bool { return p.pid == child })
	})
}

package cli

import (
	"fmt"
	"slices"
	"testing"
)

func TestWatchdog_KillsTheProcessesOfTheCommand(t *testing.T) {
	startBootstrapped(t)
	const work = `sh -c 'trap "" TERM; echo "$$ started"; exec sleep 600'`
	for name, args := range map[string][]string{
		"command": {"lock", "a", "--", "sh", "-c", "exec " + work},
		"script":  {"lock", "b", "--", "sh", "-c", work + "; true"},
		"daemon":  {"lock", "c", "--", "sh", "-c", "(" + work + " &); sleep 600"},
	} {
		t.Run(name, func(t *testing.T) {
			p := startProcess(t, args...)
			p.await("started")
			var child int
			if _, err := fmt.Sscan(p.printed(), &child); err != nil {
				t.Fatal(err)
			}
			if err := p.cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the work has ended", func() bool {
				return !slices.ContainsFunc(processes(), func(p process) bool { return p.pid == child })
			})
		})
	}
}

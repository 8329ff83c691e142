//go:build linux

package sim

import (
	"cmp"
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/cputime"
)

// watchdog monitors a run from outside its synctest bubble, where real time passes even if virtual
// time is stuck.
type watchdog struct {
	test  string
	seed  uint64
	beats chan string
}

// watch starts the watchdog. If the run reports no progress for stuckAfter, the watchdog panics
// with the stacks of all goroutines. The returned function stops it.
//
// A run with runnable goroutines may just be starved of CPU, for example at a low priority on a busy machine.
// The watchdog then waits until the process has used another minute of CPU time.
func (w *watchdog) watch() (stop func()) {
	w.beats = make(chan string)
	// The first timer of a process initializes shared state. In a replay, that must not race with the bubble.
	done, late := make(chan struct{}), time.NewTimer(stuckAfter)
	go func() {
		last := "the beginning"
		var cpuLimit time.Duration // 0 until the run is late
		for {
			select {
			case last = <-w.beats:
				cpuLimit = 0
				late.Reset(stuckAfter)
			case <-late.C:
				all := string(stacks()) // the summary comes last, so that it survives in the tail of a log
				cpuLimit = cmp.Or(cpuLimit, cputime.Used()+time.Minute)
				if strings.Contains(all, " [runnable") && cputime.Used() < cpuLimit {
					late.Reset(stuckAfter)
					continue
				}
				panic(fmt.Sprintf("%s\n%s, seed %d: nothing has moved for %v since %s; virtual time waits for:\n%s",
					all, w.test, w.seed, stuckAfter, last, timeBlockers(all)))
			case <-done:
				return
			}
		}
	}()
	return func() { close(done) }
}

// stacks returns the stack traces of all goroutines.
func stacks() []byte {
	b := make([]byte, 64<<20)
	return b[:runtime.Stack(b, true)]
}

// alive reports progress to the watchdog. It is called from inside the bubble.
func (w *watchdog) alive(where string) { w.beats <- where }

// timeBlockers returns a line for each goroutine in a dump that keeps virtual time from advancing,
// with its state and its innermost calls.
func timeBlockers(dump string) string {
	const calls = 6
	var lines []string
	for stack := range strings.SplitSeq(dump, "\n\n") {
		header, frames, _ := strings.Cut(stack, "\n")
		if !strings.Contains(header, "synctest bubble") || strings.Contains(header, "(durable)") {
			continue
		}
		lines = append(lines, header+" "+strings.Join(sourceLine.FindAllString(frames, calls), " "))
	}
	return strings.Join(lines, "\n")
}

var sourceLine = regexp.MustCompile(`\w+\.go:\d+`)

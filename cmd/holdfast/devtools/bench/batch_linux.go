package bench

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// useBatchScheduling switches this process to the SCHED_BATCH policy (see sched(7)) until the
// returned function is called. Under the default policy, each response wakes this process, which
// then preempts the server if both share a CPU. A closed-loop benchmark would read one response at
// a time and mostly measure context switches.
func useBatchScheduling() (end func()) {
	schedule(unix.SCHED_BATCH)
	return func() { schedule(unix.SCHED_NORMAL) }
}

// schedule sets the scheduling policy of all threads of the process. Threads started later inherit
// it. A thread whose policy cannot be changed keeps its old one.
func schedule(policy uint32) {
	eachThread(func(id int, attr *unix.SchedAttr) {
		attr.Policy = policy
		_ = unix.SchedSetAttr(id, attr, 0)
	})
}

// eachThread calls f with the ID and scheduling attributes of each thread of the process.
func eachThread(f func(id int, attr *unix.SchedAttr)) {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return
	}
	for _, thread := range threads {
		id, err := strconv.Atoi(thread.Name())
		if err != nil {
			continue
		}
		if attr, err := unix.SchedGetAttr(id, 0); err == nil { // fails if the thread has exited
			f(id, attr)
		}
	}
}

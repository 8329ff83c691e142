package bench

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// yield has this process take its turns on the processors like a batch job (SCHED_BATCH in
// sched(7)), until the returned function is called. Else each answer interrupts the server
// that sends it, if they share a processor: a closed loop then reads one answer at a time,
// and measures how the kernel switches between the two.
func yield() (end func()) {
	schedule(unix.SCHED_BATCH)
	return func() { schedule(unix.SCHED_NORMAL) }
}

// schedule gives all threads of the process a scheduling policy, and with them those that
// they will start. One that cannot have it keeps its own.
func schedule(policy uint32) {
	eachThread(func(id int, attr *unix.SchedAttr) {
		attr.Policy = policy
		_ = unix.SchedSetAttr(id, attr, 0)
	})
}

// eachThread calls f with each thread of the process and how it is scheduled.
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
		if attr, err := unix.SchedGetAttr(id, 0); err == nil { // else it has ended
			f(id, attr)
		}
	}
}

package harness

import (
	"runtime"
	"sync"
	"syscall"
)

// DieWithParent makes the kernel kill a node when the test process exits or is killed, so that no
// test leaves processes behind.
func DieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// permanentThread returns a channel whose functions run on one OS thread that never exits.
var permanentThread = sync.OnceValue(func() chan<- func() {
	work := make(chan func())
	go func() {
		runtime.LockOSThread()
		for f := range work {
			f()
		}
	}()
	return work
})

// Spawn calls start on permanentThread. It is for processes that use DieWithParent, because Linux
// kills such a process as soon as the thread that started it exits.
func Spawn(start func() error) error {
	result := make(chan error)
	permanentThread() <- func() { result <- start() }
	return <-result
}

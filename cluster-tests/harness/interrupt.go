package harness

import (
	"fmt"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"testing"
)

// interrupts holds the functions to call at Ctrl-C, which does not run the cleanups of tests.
var interrupts struct {
	sync.Mutex
	watching sync.Once
	calls    []*func()
}

// OnInterrupt calls fn if the process gets SIGINT or SIGTERM before t ends. The last function is called first,
// and then the process exits.
func OnInterrupt(t testing.TB, fn func()) {
	interrupts.watching.Do(func() {
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
		go func() {
			<-signals
			interrupts.Lock() // for good, so that no test ends or starts a cluster meanwhile
			fmt.Println("\nInterrupted; cleaning up.")
			for _, call := range slices.Backward(interrupts.calls) {
				(*call)()
			}
			os.Exit(130)
		}()
	})
	interrupts.Lock()
	defer interrupts.Unlock()
	interrupts.calls = append(interrupts.calls, &fn)
	t.Cleanup(func() {
		interrupts.Lock()
		defer interrupts.Unlock()
		interrupts.calls = slices.DeleteFunc(interrupts.calls, func(call *func()) bool { return call == &fn })
	})
}

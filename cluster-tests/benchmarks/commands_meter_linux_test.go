package benchmarks

import (
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// responseDelay holds back the start of each response, so that concurrent requests overlap as on a real network.
const responseDelay = 5 * time.Millisecond

// countingProxy forwards TCP connections, and counts their bytes and round trips. The round trips are the length
// of the longest chain of connects and requests in which each began after the response to the one before.
type countingProxy struct {
	address string

	mu           sync.Mutex
	bytes, trips int64 // since the start
}

func newCountingProxy(t *testing.T, to string) *countingProxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	p := &countingProxy{address: l.Addr().String()}
	go func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			go p.forward(near, to)
		}
	}()
	return p
}

func (p *countingProxy) counts() (bytes, trips int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes, p.trips
}

func (p *countingProxy) forward(near net.Conn, to string) {
	defer near.Close()
	far, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	var place int64 // of the unanswered request in its chain, or 0; p.mu guards it and connecting
	connecting := int64(1)
	go func() {
		defer far.Close()
		io.Copy(observer{far, func(n int) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.bytes += int64(n)
			if place == 0 {
				place, connecting = p.trips+1+connecting, 0
			}
		}}, near)
	}()
	io.Copy(observer{near, func(n int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.bytes += int64(n)
		if place > 0 {
			p.mu.Unlock()
			time.Sleep(responseDelay)
			p.mu.Lock()
			p.trips, place = max(p.trips, place), 0
		}
	}}, far)
}

// observer calls before with the size of each write.
type observer struct {
	to     io.Writer
	before func(n int)
}

func (o observer) Write(b []byte) (int, error) {
	o.before(len(b))
	return o.to.Write(b)
}

// cpuClock returns the CPU time of a running process. It is exact, whereas /proc counts in ticks of 10 ms.
func cpuClock(t *testing.T, pid int) time.Duration {
	var used unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &used); err != nil { // as clock_getcpuclockid(3) builds the ID
		t.Fatalf("read the CPU time of process %d: %v", pid, err)
	}
	return time.Duration(used.Nano())
}

// peakMemory returns the largest resident size of a process since its start or resetPeakMemory, or 0 if it has exited.
// The figure in a child's rusage would include the memory of its parent.
func peakMemory(pid int) int64 {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0
	}
	status, _ := p.NewStatus()
	return int64(status.VmHWM)
}

func resetPeakMemory(pid int) error {
	return os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0)
}

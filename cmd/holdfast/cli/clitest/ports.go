package clitest

import (
	"fmt"
	"net"
	"sync"
	"testing"
)

// Each test process takes its ports from a block of its own, so that packages can run side by side.
// The blocks lie above the ports of the other test suites and below the ephemeral range, so that no
// outgoing connection takes a node's port while the node is down.
const (
	firstPort  = 31000
	portBlock  = 64
	portBlocks = 27
)

var ports struct {
	sync.Mutex
	claim       net.Listener // holds the first port of the block until the process exits
	first, next int
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// FreePorts returns the first of count consecutive free ports.
func FreePorts(t *testing.T, count int) int {
	t.Helper()
	ports.Lock()
	defer ports.Unlock()
	for block := 0; ports.claim == nil; block++ {
		if block == portBlocks {
			t.Fatalf("no ports are left, because %d test processes are running", portBlocks)
		}
		ports.first = firstPort + block*portBlock
		ports.claim, _ = net.Listen("tcp", loopback(ports.first))
	}
	found := 0
	for range portBlock + count {
		ports.next = (ports.next + 1) % portBlock // the claimed port is never free, so a range cannot wrap around
		l, err := net.Listen("tcp", loopback(ports.first+ports.next))
		if err != nil {
			found = 0
			continue
		}
		_ = l.Close()
		if found++; found == count {
			return ports.first + ports.next - count + 1
		}
	}
	t.Fatalf("the block at port %d has no %d consecutive free ports", ports.first, count)
	return 0
}

// FreeAddresses returns count distinct free loopback addresses.
func FreeAddresses(t *testing.T, count int) (free []string) {
	t.Helper()
	for range count {
		free = append(free, loopback(FreePorts(t, 1)))
	}
	return free
}

package harness

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
)

// ports hands out TCP ports below the kernel's ephemeral range, so that a stopped node finds its
// ports still free when it restarts. Each test process takes its ports from its own block, which it
// reserves by listening on the block's first port.
var ports struct {
	sync.Mutex
	first, next int
	claim       net.Listener
}

const (
	firstPort  = 12000
	PortBlock  = 1500
	portBlocks = 10
)

// claimPorts reserves a block of ports that no other test process holds.
func claimPorts() error {
	for i := range portBlocks {
		first := firstPort + i*PortBlock
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", first))
		if err == nil {
			ports.claim, ports.first, ports.next = l, first, first+rand.IntN(PortBlock)
			return nil
		}
	}
	return fmt.Errorf("no ports are left: %d test processes run already", portBlocks)
}

func FreePort(t testing.TB) string {
	t.Helper()
	ports.Lock()
	defer ports.Unlock()
	if ports.claim == nil {
		if err := claimPorts(); err != nil {
			t.Fatal(err)
		}
	}
	for range PortBlock {
		ports.next++
		if ports.next >= ports.first+PortBlock {
			ports.next = ports.first + 1
		}
		addr := fmt.Sprintf("127.0.0.1:%d", ports.next)
		if l, err := net.Listen("tcp", addr); err == nil {
			l.Close()
			return addr
		}
	}
	t.Fatal("no free port in the block")
	return ""
}

// port returns the port of a host:port address.
func port(address string) string {
	_, p, err := net.SplitHostPort(address)
	if err != nil {
		panic(err) // addresses from FreePort are valid
	}
	return p
}

package guides

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// TestRolloutGuide runs the commands of the guide to rollouts, with a real nginx at each shop.
func TestRolloutGuide(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	const nodes = 9 // of holdfast dev --edges 4
	first := freePortRange(t, 2*nodes)
	t.Parallel()
	addresses := map[string]string{}
	for i := range nodes {
		addresses[fmt.Sprint("127.0.0.1:", 8500+i)] = fmt.Sprint("127.0.0.1:", first+i)
	}
	prelude := fmt.Sprintf("export HOLDFAST_HTTP_ADDR=127.0.0.1:%d HOLDFAST_HTTP_PORT=%[1]d HOLDFAST_RAFT_PORT=%d\n", first, first+nodes)
	followPage(t, "../../docs/use/roll-out.md", prelude, addresses, "bash", "curl", "git", "nginx", "pgrep")
}

// freePortRange returns the first of count consecutive free ports.
func freePortRange(t *testing.T, count int) int {
	first, found := 0, 0
	for range harness.PortBlock {
		if port := int(netip.MustParseAddrPort(harness.FreePort(t)).Port()); port != first+found {
			first, found = port, 0
		}
		if found++; found == count {
			return first
		}
	}
	t.Fatalf("no %d consecutive ports are free", count)
	return 0
}

package benchmarks

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

// TestMeasureEdgeSite measures the WAN traffic, latency and memory of single sites. The idle case takes longest and
// needs hardly any CPU time, so the others run beside it, each with its own cluster. Run it with make bench-edges.
func TestMeasureEdgeSite(t *testing.T) {
	requireMeasureFlag(t, "make bench-edges")
	var idle sync.WaitGroup
	defer idle.Wait()
	idle.Go(func() { t.Run("idle", measureIdleSites) })
	t.Run("writes", measureBusySites)
	t.Run("latency", measureEdgeLatency)
	t.Run("memory", measureEdgeMemory)
}

func measureIdleSites(t *testing.T) {
	if measureSiteTraffic(t, "idle", func(*client.Client) { time.Sleep(2 * idleWindow) }).megabytesPerDay() > 10 {
		t.Error("an idle edge costs more than 10 MB a day")
	}
}

func measureBusySites(t *testing.T) {
	measureSiteTraffic(t, "one write a second", func(home *client.Client) {
		for range int(idleWindow.Seconds()) {
			if _, _, err := home.Put(t.Context(), "config/prices", harness.RandomValue()); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Second)
		}
	})
}

// measureSiteTraffic compares the WAN traffic of sites with 1, 3 and 10 edges during run, with default settings,
// TLS, Prometheus and an open web UI. It returns the traffic of the site with one edge.
func measureSiteTraffic(t *testing.T, load string, run func(home *client.Client)) wanTraffic {
	sizes := []int{1, 3, 10}
	specs := slices.Clone(harness.Voters)
	for _, size := range sizes {
		for i := range size {
			specs = append(specs, harness.Spec{Name: fmt.Sprintf("s%02d%c", size, 'a'+i), Site: shopOf(size), Home: false, Role: command.RoleEdge})
		}
	}
	l := harness.NewLab(t, specs)
	var shops []string
	for _, size := range sizes {
		shops = append(shops, shopOf(size))
		l.Join("home", shopOf(size), idleRoundTrip, 0)
	}
	c, home := harness.StartShops(t, specs, harness.InLab(l))
	monitor(c)
	keepUIOpen(c)
	time.Sleep(idleSettle)
	traffic := measureSites(l, shops, func() { run(home) })
	fmt.Println()
	for i, size := range sizes {
		ratio := traffic[i].megabytesPerDay() / traffic[0].megabytesPerDay()
		fmt.Printf("%s, %2d edges: %v (%.2f times)\n", load, size, traffic[i], ratio)
		if ratio > 1.15 {
			t.Errorf("%s, a site with %d edges uses more than 1.15 times the traffic of one with 1", load, size)
		}
	}
	return traffic[0]
}

// measureEdgeMemory measures the memory of an edge with 10,000 keys. The limit applies to its own
// (anonymous) memory, because the kernel can reclaim the mapped pages of the binary and of the replica
// file.
func measureEdgeMemory(t *testing.T) {
	const keys, limit = 10_000, 16 << 20
	c, home := harness.StartShops(t, append(slices.Clone(harness.Voters), harness.Spec{Name: "a", Site: "shop-1", Home: false, Role: command.RoleEdge}))
	edge := c.Node("a")
	c.Stop(edge)
	c.Wipe(edge)
	key := func(i int) string { return fmt.Sprintf("config/item/%05d", i) }
	_, err := home.Import(t.Context(), func(yield func(client.Pair, error) bool) {
		for i := 0; i < keys && yield(client.Pair{Key: key(i), Value: harness.RandomValue()}, nil); i++ {
		}
	}, client.ImportOptions{})
	c.Must(err)
	c.Start(edge)
	c.WaitReady(edge)
	for i := range keys {
		if i%10 == 0 {
			_, _, err = home.Put(t.Context(), key(i), harness.RandomValue())
			c.Must(err)
		}
		_, err = harness.Read(edge, key(i), "")
		c.Must(err)
	}
	listed, err := harness.KeysUnder(edge, "config/", "consistent")
	c.Must(err)
	if len(listed) != keys {
		t.Fatalf("the edge has %d keys", len(listed))
	}
	mib := memoryOf(c, edge)
	fmt.Printf("\nan edge with %d keys: %.1f MiB resident, of which %.1f MiB are not mapped files; peak %.1f MiB\n", keys, mib("VmRSS"), mib("RssAnon"), mib("VmHWM"))
	if mib("RssAnon") > limit>>20 {
		t.Errorf("the edge uses more than %d MiB of its own memory", limit>>20)
	}
}

func shopOf(size int) string { return fmt.Sprintf("shop-%02d", size) }

// memoryOf returns a function that gives a field of the node's current /proc status in MiB.
func memoryOf(c *harness.Cluster, n *harness.Node) func(field string) float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Proc.Pid))
	c.Must(err)
	return func(field string) float64 {
		kib, _ := strconv.ParseFloat(string(regexp.MustCompile(field + `:\s*(\d+)`).FindSubmatch(status)[1]), 64)
		return kib / 1024
	}
}

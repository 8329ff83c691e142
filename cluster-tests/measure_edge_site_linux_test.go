package clustertests

import (
	"crypto/rand"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// TestMeasureEdgeSite measures the WAN traffic of sites with 1, 3 and 10 edges, when idle and under
// load, with default settings, TLS, Prometheus and an open web UI. Run it with make bench-edges.
func TestMeasureEdgeSite(t *testing.T) {
	requireMeasureFlag(t, "make bench-edges")
	sizes := []int{1, 3, 10}
	specs := slices.Clone(voters)
	for _, size := range sizes {
		for i := range size {
			specs = append(specs, spec{fmt.Sprintf("s%02d%c", size, 'a'+i), shopOf(size), false, command.RoleEdge})
		}
	}
	l := newLab(t, specs)
	var shops []string
	for _, size := range sizes {
		shops = append(shops, shopOf(size))
		l.join("home", shopOf(size), idleRoundTrip, 0)
	}
	c, home := startShops(t, specs, inLab(l))
	c.monitor()
	c.keepUIOpen()
	measure := func(load string, run func()) []wanTraffic {
		traffic := l.measureSites(shops, run)
		for i, size := range sizes {
			ratio := traffic[i].megabytesPerDay() / traffic[0].megabytesPerDay()
			fmt.Printf("%s, %2d edges: %v (%.2f times)\n", load, size, traffic[i], ratio)
			if ratio > 1.15 {
				t.Errorf("%s, a site with %d edges uses more than 1.15 times the traffic of one with 1", load, size)
			}
		}
		return traffic
	}
	fmt.Println()
	time.Sleep(idleSettle)
	if idle := measure("idle", func() { time.Sleep(2 * idleWindow) }); idle[0].megabytesPerDay() > 10 {
		t.Error("an idle edge costs more than 10 MB a day")
	}
	measure("one write a second", func() {
		for range int(idleWindow.Seconds()) {
			_, _, err := home.Put(t.Context(), "config/prices", randomValue())
			c.must(err)
			time.Sleep(time.Second)
		}
	})
}

// TestMeasureEdgeMemory measures the memory of an edge with 10,000 keys. The limit applies to its own
// (anonymous) memory, because the kernel can reclaim the mapped pages of the binary and of the replica
// file. Run it with make bench-edges.
func TestMeasureEdgeMemory(t *testing.T) {
	requireMeasureFlag(t, "make bench-edges")
	const keys, limit = 10_000, 16 << 20
	c, home := startShops(t, append(slices.Clone(voters), spec{"a", "shop-1", false, command.RoleEdge}))
	edge := c.node("a")
	c.stop(edge)
	c.wipe(edge)
	key := func(i int) string { return fmt.Sprintf("config/item/%05d", i) }
	_, err := home.Import(t.Context(), func(yield func(client.Pair, error) bool) {
		for i := 0; i < keys && yield(client.Pair{Key: key(i), Value: randomValue()}, nil); i++ {
		}
	}, client.ImportOptions{})
	c.must(err)
	c.start(edge)
	c.waitReady(edge)
	for i := range keys {
		if i%10 == 0 {
			_, _, err = home.Put(t.Context(), key(i), randomValue())
			c.must(err)
		}
		_, err = read(edge, key(i), "")
		c.must(err)
	}
	listed, err := keysUnder(edge, "config/", "consistent")
	if c.must(err); len(listed) != keys {
		t.Fatalf("the edge has %d keys", len(listed))
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", edge.proc.Pid))
	c.must(err)
	mib := func(field string) float64 {
		kib, _ := strconv.ParseFloat(string(regexp.MustCompile(field + `:\s*(\d+)`).FindSubmatch(status)[1]), 64)
		return kib / 1024
	}
	fmt.Printf("\nan edge with %d keys: %.1f MiB resident, of which %.1f MiB are not mapped files; peak %.1f MiB\n", keys, mib("VmRSS"), mib("RssAnon"), mib("VmHWM"))
	if mib("RssAnon") > limit>>20 {
		t.Errorf("the edge uses more than %d MiB of its own memory", limit>>20)
	}
}

func shopOf(size int) string { return fmt.Sprintf("shop-%02d", size) }

// randomValue returns a value of 256 bytes that does not compress.
func randomValue() []byte {
	value := make([]byte, 256)
	rand.Read(value)
	return value
}

// newClusterWithEdges returns a cluster with TLS whose members have the secret, and whose edges have join
// tokens. It starts no node.
func newClusterWithEdges(t *testing.T, specs []spec, opts ...option) *cluster {
	c := newCluster(t, specs, opts...)
	c.skipFinalCheck = true // an idle edge does not follow the revisions that do not concern it at once
	secret := c.newSecret()
	for _, n := range c.nodes {
		if n.isEdge() {
			n.args = append(n.args, joinWith(c.operator("join-token", "--role", "edge", "--site", n.site, "--tls-secret-file", secret))...)
		} else {
			n.args = append(n.args, "--tls", "auto", "--tls-secret-file", secret)
		}
	}
	return c
}

// startShops starts a cluster in which the sites shop-* hold a subset, and returns it with a client
// of the home site.
func startShops(t *testing.T, specs []spec, opts ...option) (*cluster, *client.Client) {
	c := newClusterWithEdges(t, specs, opts...)
	for _, n := range c.nodes {
		c.start(n)
	}
	for _, n := range c.nodes {
		c.waitReady(n)
	}
	home, err := client.New(client.Config{Addresses: []string{c.waitLeader(c.voters()...).http}})
	c.must(err)
	t.Cleanup(func() { home.Close() })
	_, err = home.SetSitePolicy(t.Context(), command.SitePolicy{Site: "shop-*", Prefixes: []string{"config/", "shops/{site}/"}})
	c.must(err)
	return c, home
}

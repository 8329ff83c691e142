package clustertests

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// TestComposeEdges starts docker-compose.edges.yml. It checks that the home site cannot connect to
// the edges of shop-1, and that they follow changes and forward writes nevertheless.
func TestComposeEdges(t *testing.T) {
	if !*composeFlag {
		t.Skip("run by make compose-test")
	}
	specs := slices.Concat(threeSites, []spec{{name: "s1a", site: "shop-1"}, {name: "s1b", site: "shop-1"}, {name: "s2a", site: "shop-2"}})
	d := composedOf(t, "holdfast-ce", specs, "../docker-compose.yml", "../docker-compose.edges.yml")
	d.env = append(d.env, "HOLDFAST_SHOP_NET=10.213.2") // the default may be in use by the developer's own cluster
	d.up()
	n1, edges := d.nodes[0], d.nodes[len(threeSites):]
	s1a, s1b, s2a := edges[0], edges[1], edges[2]

	// Each blocked attempt has a counterpart that succeeds, so that only the firewall explains it.
	var attempts sync.WaitGroup
	for _, a := range []struct {
		from, to      *node
		network, port string
		blocked       bool
	}{
		{n1, s2a, "wan", "8500", false}, {s1a, s1b, "shop-1", "8500", false}, {s1b, s1a, "shop-1", "8500", false},
		{n1, s1a, "shop-1", "8500", true}, {n1, s1b, "shop-1", "8500", true}, {n1, s1a, "shop-1", "8300", true}, {n1, s1b, "shop-1", "8300", true},
	} {
		address := d.ip(a.to, a.network) + ":" + a.port // not the name, so that DNS plays no part
		attempts.Go(func() {
			out, err := d.run("docker", "exec", d.container(a.from), "/bin/holdfast", "status", "--ready", "--http-addr", address)
			if a.blocked && !strings.Contains(out, "i/o timeout") || !a.blocked && err != nil {
				t.Errorf("from %s to port %s of %s: %v; want blocked: %v", a.from, a.port, a.to, err, a.blocked)
			}
		})
	}
	attempts.Wait()

	replicates := func(from, to *node, key string) {
		t.Helper()
		w := put(from, key, from.name, "")
		a, err := read(to, key, fmt.Sprint("min_index=", w.revision))
		if !w.ok || err != nil || len(a.entries) != 1 || string(a.entries[0].Value) != from.name {
			t.Errorf("%s was written at %s with %+v, and read at %s with %+v, %v", key, from, w, to, a, err)
		}
	}
	for _, edge := range edges {
		replicates(n1, edge, "config/for-"+edge.name)
		replicates(edge, n1, "shops/"+edge.site+"/"+edge.name)
	}
	if a, err := read(s1a, "shops/shop-2/s2a", ""); a.status != http.StatusMisdirectedRequest {
		t.Errorf("s1a responds to a read of another shop's key with %+v, %v", a, err)
	}
	d.wait(30*time.Second, "one edge of shop-1 relays for the other", func() bool {
		return slices.ContainsFunc(edges[:2], func(n *node) bool { s, ok := n.status(); return ok && len(s.Edge.Path) == 2 })
	})
}

// ip returns the address of a node's container on one of its networks.
func (d *composeCluster) ip(n *node, network string) string {
	d.t.Helper()
	return d.must("docker", "inspect", "-f", fmt.Sprintf(`{{(index .NetworkSettings.Networks "%s-%s").IPAddress}}`, d.prefix, network), d.container(n))
}

package deploy

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// TestComposeEdges starts docker-compose.edges.yml. It checks that the home site cannot connect to
// the network of shop-1, and that its edges follow changes and forward writes nevertheless.
func TestComposeEdges(t *testing.T) {
	if !*composeFlag {
		long.LeaveTo(t, "make compose-test")
	}
	specs := slices.Concat(harness.ThreeSites, []harness.Spec{{Name: "s1a", Site: "shop-1"}, {Name: "s1b", Site: "shop-1"}, {Name: "s2a", Site: "shop-2"}})
	d := harness.ComposedOf(t, "holdfast-ce", specs, "../../docker-compose.yml", "../../docker-compose.edges.yml")
	d.Env = append(d.Env, "HOLDFAST_SHOP_NET=10.213.2") // the default may be in use by the developer's own cluster
	d.Up()
	n1, edges := d.Nodes[0], d.Nodes[len(harness.ThreeSites):]
	s1a, s1b, s2a := edges[0], edges[1], edges[2]

	// Each blocked attempt has a counterpart that succeeds, so that only the firewall explains it.
	var attempts sync.WaitGroup
	for _, a := range []struct {
		from, to      *harness.Node
		network, port string
		blocked       bool
	}{
		{n1, s2a, "wan", "8500", false}, {s1a, s1b, "shop-1", "8500", false}, {s1b, s1a, "shop-1", "8500", false},
		{n1, s1a, "shop-1", "8500", true}, {n1, s1b, "shop-1", "8500", true}, {n1, s1a, "shop-1", "8300", true}, {n1, s1b, "shop-1", "8300", true},
	} {
		address := ip(d, a.to, a.network) + ":" + a.port // not the name, so that DNS plays no part
		attempts.Go(func() {
			out, err := d.Run("docker", "exec", d.Container(a.from), "/bin/holdfast", "status", "--ready", "--http-addr", address)
			if (a.blocked && !strings.Contains(out, "i/o timeout")) || (!a.blocked && err != nil) {
				t.Errorf("from %s to port %s of %s: %v; want blocked: %v", a.from, a.port, a.to, err, a.blocked)
			}
		})
	}
	attempts.Wait()

	replicates := func(from, to *harness.Node, key string) {
		t.Helper()
		w := harness.Put(from, key, from.Name, "")
		a, err := harness.Read(to, key, fmt.Sprint("min_index=", w.Revision))
		if !w.OK || err != nil || len(a.Entries) != 1 || string(a.Entries[0].Value) != from.Name {
			t.Errorf("%s was written at %s with %+v, and read at %s with %+v, %v", key, from, w, to, a, err)
		}
	}
	for _, edge := range edges {
		replicates(n1, edge, "config/for-"+edge.Name)
		replicates(edge, n1, "shops/"+edge.Site+"/"+edge.Name)
	}
	if a, err := harness.Read(s1a, "shops/shop-2/s2a", ""); a.Status != http.StatusMisdirectedRequest {
		t.Errorf("s1a responds to a read of another shop's key with %+v, %v", a, err)
	}
	d.Wait(30*time.Second, "one edge of shop-1 relays for the other", func() bool {
		return slices.ContainsFunc(edges[:2], func(n *harness.Node) bool { s, ok := n.Status(); return ok && len(s.Edge.Path) == 2 })
	})
}

// ip returns the address of a node's container on one of its networks.
func ip(d *harness.ComposeCluster, n *harness.Node, network string) string {
	d.T.Helper()
	return d.Must("docker", "inspect", "-f", fmt.Sprintf(`{{(index .NetworkSettings.Networks "%s-%s").IPAddress}}`, d.Prefix, network), d.Container(n))
}

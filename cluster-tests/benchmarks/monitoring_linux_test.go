package benchmarks

import (
	"context"
	"io"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// The scrape intervals that docs/operate/monitor.md recommends, and the refresh interval of the web UI.
const (
	homeScrapes, remoteScrapes = 15 * time.Second, time.Minute
	uiRefresh                  = 2 * time.Second
)

// monitor monitors the cluster as the manual recommends, until stop is called or the test ends: Prometheus at the home site
// scrapes every member, but no edge. In a lab, its requests cross the WAN.
func monitor(c *harness.Cluster) (stop func()) {
	var stops []func()
	for _, n := range c.Nodes {
		if n.Home {
			stops = append(stops, poll(c, n, homeScrapes, "/metrics"))
		} else if n.Role != command.RoleEdge {
			stops = append(stops, poll(c, n, remoteScrapes, "/metrics"))
		}
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// keepUIOpen makes the requests of the web UI's cluster view at a voter, until the test ends.
func keepUIOpen(c *harness.Cluster) {
	n := c.Voters()[0]
	poll(c, n, uiRefresh, "/v1/sites", "/v1/site-policies")
	if slices.ContainsFunc(c.Learners(), func(n *harness.Node) bool { return n.Role != command.RoleEdge }) {
		poll(c, n, 30*uiRefresh, "/v1/edges", "/v1/conditions") // a remote learner feeds edges
	} else {
		poll(c, n, uiRefresh, "/v1/edges")
		poll(c, n, 3*uiRefresh, "/v1/conditions")
	}
	poll(c, n, 5*uiRefresh, "/v1/agent/traffic", "/v1/lag")
}

// poll requests paths from a node in every period, on one connection and with compression.
func poll(c *harness.Cluster, n *harness.Node, period time.Duration, paths ...string) (stop func()) {
	transport := &http.Transport{}
	if c.Lab != nil {
		home := routeFromHome(c.Lab, c.Voters()[0], n)
		transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			return harness.InNamespace(home.Namespace, func() (net.Conn, error) { return new(net.Dialer).DialContext(ctx, network, address) })
		}
	}
	client := &http.Client{Transport: transport, Timeout: time.Minute}
	get := func(path string) {
		response, err := client.Get("http://" + n.HTTP + path)
		if err != nil {
			c.T.Errorf("monitor %s: %v", n.Name, err)
			return
		}
		defer response.Body.Close()
		if _, err := io.Copy(io.Discard, response.Body); err != nil || response.StatusCode != http.StatusOK {
			c.T.Errorf("monitor %s: %s: %s, %v", n.Name, path, response.Status, err)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var polling sync.WaitGroup
	stop = func() {
		cancel()
		polling.Wait()
		transport.CloseIdleConnections()
	}
	c.T.Cleanup(stop)
	polling.Go(func() {
		for next := time.Now(); retry.Sleep(ctx, time.Until(next)); next = next.Add(period) {
			for _, path := range paths {
				get(path)
			}
		}
	})
	return stop
}

// routeFromHome makes the host of a voter reach the client port of a node through the nodes' network, whose
// traffic is counted. It returns that host.
func routeFromHome(l *harness.Lab, voter, to *harness.Node) *harness.Host {
	home, h := l.Hosts[voter.Name], l.Hosts[to.Name]
	if h != home {
		l.In(home, "ip", "route", "replace", h.Reached+"/32", "via", h.Addr, "dev", "eth0")
	}
	return home
}

// doctorAtHome runs holdfast doctor on a voter's host in a lab, after monitor has set up the routes.
func doctorAtHome(c *harness.Cluster) {
	n := c.Voters()[0]
	program, args := c.Lab.Command(n.Name, c.Bin, []string{"doctor", "--http-addr", n.HTTP})
	out, _ := exec.Command(program, args...).CombinedOutput() // its findings do not matter
	c.T.Logf("doctor:\n%s", out)
}

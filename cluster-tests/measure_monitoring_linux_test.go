package clustertests

import (
	"context"
	"io"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// The scrape intervals that docs/guides/monitor.md recommends, and the refresh interval of the web UI.
const (
	homeScrapes, remoteScrapes = 15 * time.Second, time.Minute
	uiRefresh                  = 2 * time.Second
)

// monitor monitors the cluster as the manual recommends, until the test ends: Prometheus at the home site
// scrapes every member, but no edge. In a lab, its requests cross the WAN.
func (c *cluster) monitor() {
	for _, n := range c.nodes {
		if n.home {
			c.poll(n, homeScrapes, "/metrics")
		} else if n.role != command.RoleEdge {
			c.poll(n, remoteScrapes, "/metrics")
		}
	}
}

// keepUIOpen makes the requests of the web UI's cluster view at a voter, until the test ends.
func (c *cluster) keepUIOpen() {
	n := c.voters()[0]
	c.poll(n, uiRefresh, "/v1/sites", "/v1/replica/status", "/v1/site-policies")
	if slices.ContainsFunc(c.learners(), func(n *node) bool { return n.role != command.RoleEdge }) {
		c.poll(n, 15*uiRefresh, "/v1/edges") // a remote learner feeds edges
	} else {
		c.poll(n, uiRefresh, "/v1/edges")
	}
	c.poll(n, 5*uiRefresh, "/v1/agent/traffic", "/v1/lag", "/v1/backup", "/v1/journals", "/v1/jobs")
}

// poll requests paths from a node in every period, on one connection and with compression.
func (c *cluster) poll(n *node, period time.Duration, paths ...string) {
	transport := &http.Transport{}
	if c.lab != nil {
		home := c.lab.routeFromHome(c.voters()[0], n)
		transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			return inNamespace(home.namespace, func() (net.Conn, error) { return new(net.Dialer).DialContext(ctx, network, address) })
		}
	}
	client := &http.Client{Transport: transport, Timeout: time.Minute}
	get := func(path string) {
		response, err := client.Get("http://" + n.http + path)
		if err != nil {
			c.t.Errorf("monitor %s: %v", n.name, err)
			return
		}
		defer response.Body.Close()
		if _, err := io.Copy(io.Discard, response.Body); err != nil || response.StatusCode != http.StatusOK {
			c.t.Errorf("monitor %s: %s: %s, %v", n.name, path, response.Status, err)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var polling sync.WaitGroup
	c.t.Cleanup(func() {
		cancel()
		polling.Wait()
		transport.CloseIdleConnections()
	})
	polling.Go(func() {
		for next := time.Now(); retry.Sleep(ctx, time.Until(next)); next = next.Add(period) {
			for _, path := range paths {
				get(path)
			}
		}
	})
}

// routeFromHome makes the host of a voter reach the client port of a node through the nodes' network, whose
// traffic is counted. It returns that host.
func (l *lab) routeFromHome(voter, to *node) *host {
	home, h := l.hosts[voter.name], l.hosts[to.name]
	if h != home {
		l.in(home, "ip", "route", "replace", h.reached+"/32", "via", h.addr, "dev", "eth0")
	}
	return home
}

// doctorAtHome runs holdfast doctor on a voter's host in a lab, after monitor has set up the routes.
func (c *cluster) doctorAtHome() {
	n := c.voters()[0]
	program, args := c.lab.command(n.name, c.bin, []string{"doctor", "--http-addr", n.http})
	out, _ := exec.Command(program, args...).CombinedOutput() // its findings do not matter
	c.t.Logf("doctor:\n%s", out)
}

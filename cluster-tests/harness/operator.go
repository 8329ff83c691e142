package harness

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
)

// ID returns the server ID that a node reports for itself, or "" if the node does not respond.
func (c *Cluster) ID(n *Node) string {
	s, _ := c.Server(n, n.Name)
	return s.ID
}

// Votes reports whether a node considers itself a voter.
func (c *Cluster) Votes(n *Node) bool {
	s, _ := c.Server(n, n.Name)
	return s.Voter
}

// WaitHealthy waits until autopilot, queried through the given node, reports all members as
// healthy.
func (c *Cluster) WaitHealthy(asked *Node) {
	c.T.Helper()
	c.Wait(30*time.Second, "all members are healthy", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), workload.RequestTimeout)
		defer cancel()
		status, _, err := Get(ctx, asked, "/v1/operator/autopilot/health")
		return err == nil && status == http.StatusOK
	})
}

// SetPaused pauses (if want is true) or resumes the named nodes, by calling the given function on
// all of them concurrently. It skips nodes that are not running or are already in the wanted state.
func (c *Cluster) SetPaused(want bool, names []string, order func(*Node) error) error {
	var wg sync.WaitGroup
	errs := make([]error, len(names))
	for i, n := range c.Named(names...) {
		n.Mu.Lock()
		due := n.Proc != nil && n.stopped != want
		n.Mu.Unlock()
		if due {
			wg.Go(func() { errs[i] = order(n) })
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Transfer asks the first node to have leadership transferred to the second, which must be a voter.
// It fails the test unless the request succeeds.
func (c *Cluster) Transfer(through, to *Node) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), workload.RequestTimeout)
	defer cancel()
	status, body, _, err := Call(ctx, through, http.MethodPost, "/v1/operator/raft/transfer-leader?id="+to.Name, nil)
	if err != nil || status != http.StatusOK {
		c.T.Fatalf("transfer to %s, asked at %s: %d %s %v", to, through, status, body, err)
	}
}

// Server returns the entry for the named member in /v1/sites on the given node. It returns false if
// that node does not respond or knows no such member.
func (c *Cluster) Server(asked *Node, name string) (command.Server, bool) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	status, body, err := Get(ctx, asked, "/v1/sites")
	var sites []command.Site
	if err != nil || status != http.StatusOK || json.Unmarshal(body, &sites) != nil {
		return command.Server{}, false
	}
	for _, site := range sites {
		for _, s := range site.Servers {
			if s.Name == name {
				return s, true
			}
		}
	}
	return command.Server{}, false
}

// SetAutopilot changes the autopilot configuration through the CLI.
func (c *Cluster) SetAutopilot(args ...string) {
	c.T.Helper()
	if _, stderr, err := c.Run(20*time.Second, c.Node("n1"), append([]string{"operator", "autopilot", "set-config"}, args...)...); err != nil {
		c.T.Fatalf("set-config %q: %v\n%s", args, err, stderr)
	}
}

// Promote makes a site the home site through the CLI, as an operator would.
func (c *Cluster) Promote(at *Node, site string) command.PromotionPlan {
	c.T.Helper()
	var plan command.PromotionPlan
	c.Wait(20*time.Second, "a plan to promote "+site, func() bool {
		out, _, err := c.Run(10*time.Second, at, "operator", "promote-site", site, "--json")
		return err == nil && json.Unmarshal([]byte(out), &plan) == nil
	})
	if plan.Started || plan.Confirm == "" {
		c.T.Fatalf("the plan is %+v", plan)
	}
	if _, errs, err := c.Run(10*time.Second, at, "operator", "promote-site", site, "--confirm", plan.Confirm+"0"); err == nil || !strings.Contains(errs, "does not match the current plan") {
		c.T.Errorf("a wrong confirmation: %v, %s", err, errs)
	}
	if out, errs, err := c.Run(60*time.Second, at, "operator", "promote-site", site, "--confirm", plan.Confirm); err != nil || !strings.Contains(out, "is now the home site") {
		c.T.Fatalf("promote %s: %v\n%s%s", site, err, out, errs)
	}
	return plan
}

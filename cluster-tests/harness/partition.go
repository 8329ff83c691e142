package harness

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"time"
)

// CutOff drops all traffic into and out of each named site ("east") or node ("node:n1"). The
// partition applies to running nodes and to nodes that start later.
func (c *Cluster) CutOff(tokens ...string) {
	c.T.Helper()
	cut := map[*Node][]string{}
	for _, n := range c.Nodes {
		cut[n] = tokens
	}
	c.setCut(cut)
}

// Split drops all traffic between the given nodes and the other nodes. Traffic within each side
// still flows.
func (c *Cluster) Split(side ...*Node) {
	c.T.Helper()
	cut := map[*Node][]string{}
	for _, n := range c.Nodes {
		far := side
		if slices.Contains(side, n) {
			far = c.Others(side...)
		}
		for _, o := range far {
			cut[n] = append(cut[n], "node:"+o.Name)
		}
	}
	c.setCut(cut)
}

// Heal removes all partitions.
func (c *Cluster) Heal() {
	c.T.Helper()
	c.setCut(nil)
}

func (c *Cluster) setCut(cut map[*Node][]string) { c.T.Helper(); c.Must(c.SetSwitches(cut)) }

// SetSwitches sets the fault switches of all nodes.
func (c *Cluster) SetSwitches(cut map[*Node][]string) error {
	if err := c.saveCut(cut); err != nil {
		return err
	}
	var wg sync.WaitGroup
	errs := make([]error, len(c.Nodes))
	for i, n := range c.Nodes {
		n.Mu.Lock()
		reachable := n.Proc != nil && !n.stopped
		n.Mu.Unlock()
		if reachable {
			wg.Go(func() { errs[i] = n.setSwitch(cut[n]) })
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

// saveCut records the settings of the fault switches, also in the files that the nodes read when they start.
// A node may start at any time, so each file is replaced by a rename.
func (c *Cluster) saveCut(cut map[*Node][]string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cut = cut
	for _, n := range c.Nodes {
		path := n.Fault + ".cut"
		if err := os.WriteFile(path+".next", switchRequest(cut[n]), 0o644); err != nil {
			return err
		}
		if err := os.Rename(path+".next", path); err != nil {
			return err
		}
	}
	return nil
}

// switchRequest returns the JSON line that tells a fault switch which traffic to drop.
func switchRequest(tokens []string) []byte {
	line, err := json.Marshal(map[string][]string{"cut": append([]string{}, tokens...)})
	if err != nil {
		panic(err) // strings always marshal
	}
	return append(line, '\n')
}

// setSwitch sends a request to a running node's fault switch and waits for the response. It
// retries, because a process that has just started may not have opened the socket yet.
func (n *Node) setSwitch(tokens []string) error {
	throw := func() error {
		conn, err := net.DialTimeout("unix", n.Fault, time.Second)
		if err != nil {
			return err
		}
		defer conn.Close()
		if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
			return err
		}
		if _, err := conn.Write(switchRequest(tokens)); err != nil {
			return err
		}
		var answer struct {
			OK    bool
			Error string
		}
		if err := json.NewDecoder(conn).Decode(&answer); err != nil {
			return err
		}
		if !answer.OK {
			return errors.New(answer.Error)
		}
		return nil
	}
	var last error
	if !Eventually(10*time.Second, func() bool { last = throw(); return last == nil || !n.Running() }) {
		return fmt.Errorf("fault switch of %s: %w", n, last)
	}
	return nil
}

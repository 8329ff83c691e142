package jepsen

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// processTarget injects faults into a cluster of processes.
type processTarget struct {
	*harness.Cluster
	exhausted   map[string]func() error // by node name, restores the file descriptor limit
	onStateLoss func(node string)       // if set, called for a node that may restart with older state
}

// A cluster of processes implements fault.Target and all optional interfaces that do not need a
// virtual network. See also runtime_test.go.
var _ interface {
	fault.Target
	fault.Phases
	fault.Transfers
	fault.Memberships
	fault.LogStores
	fault.Snapshots
	fault.Backups
} = (*processTarget)(nil)

// statusTimeout is how long a fault waits for a response from a node that may be paused.
const statusTimeout = 300 * time.Millisecond

// operatorTimeout is the timeout for an operator request that has to wait for the cluster.
const operatorTimeout = 15 * time.Second

// Members implements fault.Target.
func (c *processTarget) Members() []fault.Member { return membersOf(c.Nodes) }

func membersOf(nodes []*harness.Node) []fault.Member {
	members := make([]fault.Member, len(nodes))
	for i, n := range nodes {
		members[i] = fault.Member{Name: n.Name, Site: n.Site, Voter: n.Role == command.RoleVoter, Spare: n.Role == command.RoleSpare, Edge: n.IsEdge()}
	}
	return members
}

// clientsOf returns the nodes in the form that workloads use.
func clientsOf(nodes []*harness.Node) []*workload.Node {
	all := make([]*workload.Node, len(nodes))
	for i, n := range nodes {
		all[i] = &workload.Node{Name: n.Name, Site: n.Site, Voter: n.Role == command.RoleVoter, Edge: n.IsEdge(), URL: "http://" + n.HTTP, Client: harness.HTTPClient}
	}
	return all
}

// Leader implements fault.Target. If several nodes claim to be the leader, it returns the one with
// the highest applied index, because a node that was paused or cut off may not know yet that it has
// been deposed.
func (c *processTarget) Leader(ctx context.Context) (string, bool) { return leaderOf(ctx, c.Nodes) }

func leaderOf(ctx context.Context, nodes []*harness.Node) (string, bool) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	all := make([]command.ReplicaStatus, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		if n.Role != command.RoleLearner && !n.IsEdge() {
			wg.Go(func() { all[i], _ = n.StatusIn(ctx) })
		}
	}
	wg.Wait()
	leader := -1
	for i, s := range all {
		if s.Mode == "leader" && (leader < 0 || s.AppliedIndex > all[leader].AppliedIndex) {
			leader = i
		}
	}
	if leader < 0 {
		return "", false
	}
	return nodes[leader].Name, true
}

// Running implements fault.Target.
func (c *processTarget) Running(name string) bool { return c.Named(name)[0].Running() }

// Ready implements fault.Target.
func (c *processTarget) Ready(_ context.Context, name string) bool {
	ok, _ := c.Named(name)[0].Ready()
	return ok
}

// Block implements fault.Target with the nodes' fault switches. Both ends of each pair drop its
// traffic.
func (c *processTarget) Block(_ context.Context, pairs []fault.Pair) error {
	cut := map[*harness.Node][]string{}
	for _, p := range pairs {
		from, to := c.Named(p.From)[0], c.Named(p.To)[0]
		cut[from] = append(cut[from], "to:"+p.To)
		cut[to] = append(cut[to], "from:"+p.From)
	}
	return c.SetSwitches(cut)
}

// Kill implements fault.Target.
func (c *processTarget) Kill(_ context.Context, names ...string) error {
	return harness.Kill(slices.DeleteFunc(c.Named(names...), func(n *harness.Node) bool { return !n.Running() })...)
}

// Stop implements fault.Target.
func (c *processTarget) Stop(_ context.Context, name string) error {
	n := c.Named(name)[0]
	if !n.Running() {
		return nil
	}
	return n.Stop()
}

// Start implements fault.Target. It skips removed nodes, which must be admitted instead.
func (c *processTarget) Start(_ context.Context, names ...string) error {
	for _, n := range c.Named(names...) {
		if n.Running() || n.Removed {
			continue
		}
		if err := c.Launch(n); err != nil {
			return err
		}
	}
	return nil
}

// Pause implements fault.Target.
func (c *processTarget) Pause(_ context.Context, names ...string) error {
	return c.SetPaused(true, names, (*harness.Node).Pause)
}

// Resume implements fault.Target.
func (c *processTarget) Resume(_ context.Context, names ...string) error {
	return c.SetPaused(false, names, c.Unpause)
}

// request sends an API request and returns the response body. Any status other than 200 is an
// error.
func request(ctx context.Context, n *harness.Node, method, path string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	status, answer, _, err := harness.Call(ctx, n, method, path, body)
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("%s %s at %s: %d %.200s", method, path, n, status, answer)
	}
	return answer, err
}

// anyNode returns the leader if there is one, and otherwise any ready member. It never returns one of
// the named nodes.
func (c *processTarget) anyNode(ctx context.Context, but ...string) (*harness.Node, error) {
	if name, ok := c.Leader(ctx); ok && !slices.Contains(but, name) {
		return c.Named(name)[0], nil
	}
	for _, n := range c.Nodes {
		if !slices.Contains(but, n.Name) && !n.IsEdge() && n.Running() && c.Ready(ctx, n.Name) {
			return n, nil
		}
	}
	return nil, fmt.Errorf("%w: no node answers", fault.ErrMissed)
}

// identity asks the given node for the server ID of the named member. If that node does not know
// the member, identity returns the name instead.
func (c *processTarget) identity(asked *harness.Node, name string) string {
	if s, ok := c.Server(asked, name); ok {
		return s.ID
	}
	return name
}

// Transfer implements fault.Transfers.
func (c *processTarget) Transfer(ctx context.Context, to string) error {
	n, err := c.anyNode(ctx)
	if err != nil {
		return err
	}
	path := "/v1/operator/raft/transfer-leader"
	if to != "" {
		path += "?id=" + url.QueryEscape(c.identity(n, to))
	}
	_, err = request(ctx, n, http.MethodPost, path, nil)
	return err
}

// Save implements fault.Snapshots.
func (c *processTarget) Save(ctx context.Context) ([]byte, error) {
	n, err := c.anyNode(ctx)
	if err != nil {
		return nil, err
	}
	return request(ctx, n, http.MethodGet, "/v1/snapshot", nil)
}

// Restore implements fault.Snapshots.
func (c *processTarget) Restore(ctx context.Context, snapshotFile []byte) error {
	n, err := c.anyNode(ctx)
	if err != nil {
		return err
	}
	_, err = request(ctx, n, http.MethodPut, "/v1/snapshot", snapshotFile)
	return err
}

// Rebuild implements fault.Rebuilds.
func (c *processTarget) Rebuild(ctx context.Context) error {
	names := make([]string, len(c.Nodes))
	for i, n := range c.Nodes {
		names[i] = n.Name
	}
	if err := c.Kill(ctx, names...); err != nil {
		return err
	}
	for _, n := range c.Nodes {
		if err := os.RemoveAll(n.Data); err != nil {
			return err
		}
		n.Removed = false
	}
	return c.startNew(ctx)
}

// checkOtherVoters returns an error unless all voters other than the named node are ready and have
// a vote. Only then can the cluster survive wiping or removing the named node. A cluster of three
// cannot survive losing a second voter before the first is back.
func (c *processTarget) checkOtherVoters(ctx context.Context, but string) error {
	if n := c.Named(but)[0]; n.Role != command.RoleVoter || n.Removed {
		return nil // the quorum does not depend on it
	}
	asked, err := c.anyNode(ctx, but)
	if err != nil {
		return err
	}
	for _, n := range c.Voters() {
		if n.Name == but {
			continue
		}
		if s, ok := c.Server(asked, n.Name); !ok || !s.Voter || !c.Ready(ctx, n.Name) {
			return fmt.Errorf("%w: %s is not well enough", fault.ErrMissed, n)
		}
	}
	return nil
}

// Remove implements fault.Memberships.
func (c *processTarget) Remove(ctx context.Context, name string) error {
	n := c.Named(name)[0]
	if err := c.checkOtherVoters(ctx, name); err != nil {
		return err
	}
	asked, err := c.anyNode(ctx, name)
	if err != nil {
		return err
	}
	n.Mu.Lock()
	n.ExitExpected = true // it exits when it learns of its removal
	n.Mu.Unlock()
	_, err = request(ctx, asked, http.MethodDelete, "/v1/operator/raft/peer?id="+url.QueryEscape(c.identity(asked, name)), nil)
	if err != nil && !harness.Eventually(operatorTimeout, func() bool { _, ok := c.Server(asked, name); return !ok }) {
		return fmt.Errorf("%w: %w", fault.ErrMissed, err)
	}
	n.Removed = true
	if n.Running() && n.AwaitExit(operatorTimeout) != nil {
		return fmt.Errorf("%s was removed and runs on", n)
	}
	return nil
}

// Admit implements fault.Memberships.
func (c *processTarget) Admit(ctx context.Context, name string) error {
	n := c.Named(name)[0]
	if err := c.checkOtherVoters(ctx, name); err != nil {
		return err
	}
	if err := c.Kill(ctx, name); err != nil {
		return err
	}
	if err := os.RemoveAll(n.Data); err != nil {
		return err
	}
	if n.IsEdge() && c.onStateLoss != nil {
		c.onStateLoss(name) // it may take its data from a sibling that is behind
	}
	n.Removed = false
	return c.Launch(n)
}

// backupOf returns the directory that holds the backup of a node's disk.
func (c *processTarget) backupOf(name string) string { return filepath.Join(c.Dir, name+".backup") }

// Backup implements fault.Backups.
func (c *processTarget) Backup(_ context.Context, name string) error {
	if err := os.RemoveAll(c.backupOf(name)); err != nil {
		return err
	}
	return fault.Save(c.Named(name)[0].Data, c.backupOf(name))
}

// RevertDisk implements fault.Backups.
func (c *processTarget) RevertDisk(_ context.Context, name string) error {
	if c.onStateLoss != nil {
		// The node will serve its old state until a peer notifies it of the revert.
		c.onStateLoss(name)
	}
	data := c.Named(name)[0].Data
	if err := fault.Revert(data, c.backupOf(name)); err != nil {
		return err
	}
	// Sync the restored files and directories now, because a power loss may come before the node's
	// next start syncs them.
	return errors.Join(atomicfile.Sync(filepath.Dir(data)), filepath.WalkDir(data, func(path string, _ fs.DirEntry, _ error) error {
		return atomicfile.Sync(path)
	}))
}

// Move implements fault.Memberships. It restarts the node with a new Raft port on the same host.
func (c *processTarget) Move(ctx context.Context, name string) error {
	n := c.Named(name)[0]
	if err := c.Stop(ctx, name); err != nil {
		return err
	}
	host, port, err := net.SplitHostPort(n.Raft)
	if err != nil {
		return err
	}
	number, err := strconv.Atoi(port)
	if err != nil {
		return err
	}
	was := n.Raft
	if c.Lab == nil {
		n.Raft = harness.FreePort(c.T)
	} else {
		n.Raft = net.JoinHostPort(host, strconv.Itoa(number+1))
	}
	for _, o := range c.Nodes { // update the flags of all nodes, including n
		for i, arg := range o.Args {
			if arg == was {
				o.Args[i] = n.Raft
			}
		}
	}
	return c.Launch(n)
}

// OtherLogStore implements fault.LogStores.
func (c *processTarget) OtherLogStore(_ context.Context, name string) error {
	n := c.Named(name)[0]
	if n.IsEdge() {
		return nil // it has no log
	}
	i := slices.Index(n.Args, "--log-store")
	if i < 0 {
		n.Args = append(n.Args, "--log-store", "boltdb")
		return nil
	}
	n.Args[i+1] = map[string]string{"wal": "boltdb", "boltdb": "wal"}[n.Args[i+1]]
	return nil
}

// bulk is the number of half-megabyte values that bulkUp writes. That is enough for a starting node
// to get an incremental state transfer, which needs a lag of at least 8 MiB, and for a full
// transfer to take a while. copyRate limits the transfer rate, so that a fault can hit a transfer
// in progress.
const (
	bulk     = 24
	copyRate = "12MiB"
)

// bulkUp writes bulk large values under keys that no workload uses.
func (c *processTarget) bulkUp(ctx context.Context) error {
	asked, err := c.anyNode(ctx)
	if err != nil {
		return err
	}
	value := make([]byte, 500<<10)
	for i := range bulk {
		rand.Read(value) // random data does not compress in transit
		if w := harness.Put(asked, fmt.Sprint("bulk/", i), string(value), ""); w.Outcome != history.Decided {
			return fmt.Errorf("%w: %+v", fault.ErrMissed, w)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// Trigger implements fault.Phases.
func (c *processTarget) Trigger(ctx context.Context, m fault.Phase, name string) error {
	n := c.Named(name)[0]
	switch m {
	case fault.FullCopy:
		if err := c.bulkUp(ctx); err != nil {
			return err
		}
		if err := c.awaitCondition(ctx, "a log that has lost its beginning", func() bool { return c.logTruncated(ctx) }); err != nil {
			return err
		}
		if err := c.Admit(ctx, name); err != nil {
			return err
		}
		return c.awaitCondition(ctx, "a copy to "+name, func() bool { return c.sending(n) })
	case fault.Delta:
		for {
			if err := c.Kill(ctx, name); err != nil {
				return err
			}
			if err := c.bulkUp(ctx); err != nil {
				return err
			}
			if err := c.Launch(n); err != nil {
				return err
			}
			soon, cancel := context.WithTimeout(ctx, 3*time.Second)
			err := c.awaitCondition(soon, "a delta to "+name, func() bool { return c.sending(n) })
			cancel()
			if err == nil || ctx.Err() != nil {
				return err
			}
			// No transfer started in time, so the node caught up from the log. Try again.
		}
	case fault.Compaction:
		const oldest = "holdfast_store_oldest_revision"
		before, ok := n.Metric(oldest)
		if !ok {
			return fmt.Errorf("%w: %s has no %s", fault.ErrMissed, name, oldest)
		}
		return c.awaitCondition(ctx, "compaction at "+name, func() bool { now, ok := n.Metric(oldest); return ok && now != before })
	case fault.Transfer:
		ended := make(chan error, 1)
		go func() { ended <- c.Transfer(context.WithoutCancel(ctx), "") }()
		select {
		case err := <-ended:
			if err != nil {
				return fmt.Errorf("%w: %w", fault.ErrMissed, err)
			}
			return nil
		case <-time.After(3 * time.Millisecond): // the transfer has only just started
			return nil
		}
	}
	return fmt.Errorf("%w: nobody knows the moment %s", fault.ErrMissed, m)
}

// awaitCondition polls the given function until it returns true. It returns fault.ErrMissed if ctx
// expires first.
func (c *processTarget) awaitCondition(ctx context.Context, what string, under func() bool) error {
	for ctx.Err() == nil {
		if under() {
			return nil
		}
		time.Sleep(5 * time.Millisecond)
	}
	return fmt.Errorf("%w: %s was not seen", fault.ErrMissed, what)
}

// logTruncated reports whether the leader's log has lost its first entries, so that a new member
// needs a state transfer.
func (c *processTarget) logTruncated(ctx context.Context) bool {
	asked, err := c.anyNode(ctx)
	if err != nil {
		return false
	}
	var rows []command.Replica
	body, err := request(ctx, asked, http.MethodGet, "/v1/replicas", nil)
	return err == nil && json.Unmarshal(body, &rows) == nil && slices.ContainsFunc(rows, func(r command.Replica) bool { return r.Log.First > 1 })
}

// sending reports whether any node other than the given one is sending a state transfer.
func (c *processTarget) sending(to *harness.Node) bool {
	return slices.ContainsFunc(c.Others(to), func(n *harness.Node) bool {
		if !n.Running() {
			return false
		}
		open, ok := n.Metric("holdfast_copies_sent_open")
		return ok && open != "0"
	})
}

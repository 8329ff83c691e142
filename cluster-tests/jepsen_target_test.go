package clustertests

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
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// A cluster of processes implements fault.Target and all optional interfaces that do not need a
// virtual network. See also jepsen_runtime_test.go.
var _ interface {
	fault.Target
	fault.Phases
	fault.Transfers
	fault.Memberships
	fault.LogStores
	fault.Snapshots
	fault.Backups
} = (*cluster)(nil)

// statusTimeout is how long a fault waits for a response from a node that may be paused.
const statusTimeout = 300 * time.Millisecond

// operatorTimeout is the timeout for an operator request that has to wait for the cluster.
const operatorTimeout = 15 * time.Second

func (c *cluster) named(names ...string) []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !slices.Contains(names, n.name) })
}

// Members implements fault.Target.
func (c *cluster) Members() []fault.Member { return membersOf(c.nodes) }

func membersOf(nodes []*node) []fault.Member {
	members := make([]fault.Member, len(nodes))
	for i, n := range nodes {
		members[i] = fault.Member{Name: n.name, Site: n.site, Voter: n.role == command.RoleVoter, Spare: n.role == command.RoleSpare, Edge: n.isEdge()}
	}
	return members
}

// clientsOf returns the nodes in the form that workloads use.
func clientsOf(nodes []*node) []*workload.Node {
	all := make([]*workload.Node, len(nodes))
	for i, n := range nodes {
		all[i] = &workload.Node{Name: n.name, Site: n.site, Voter: n.role == command.RoleVoter, Edge: n.isEdge(), URL: "http://" + n.http, Client: httpClient}
	}
	return all
}

// Leader implements fault.Target. If several nodes claim to be the leader, it returns the one with
// the highest applied index, because a node that was paused or cut off may not know yet that it has
// been deposed.
func (c *cluster) Leader(ctx context.Context) (string, bool) { return leaderOf(ctx, c.nodes) }

func leaderOf(ctx context.Context, nodes []*node) (string, bool) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	all := make([]command.ReplicaStatus, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		if n.role != command.RoleLearner && !n.isEdge() {
			wg.Go(func() { all[i], _ = n.statusIn(ctx) })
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
	return nodes[leader].name, true
}

// Running implements fault.Target.
func (c *cluster) Running(name string) bool { return c.named(name)[0].running() }

// Ready implements fault.Target.
func (c *cluster) Ready(_ context.Context, name string) bool {
	ok, _ := c.named(name)[0].ready()
	return ok
}

// Block implements fault.Target with the nodes' fault switches. Both ends of each pair drop its
// traffic.
func (c *cluster) Block(_ context.Context, pairs []fault.Pair) error {
	cut := map[*node][]string{}
	for _, p := range pairs {
		from, to := c.named(p.From)[0], c.named(p.To)[0]
		cut[from] = append(cut[from], "to:"+p.To)
		cut[to] = append(cut[to], "from:"+p.From)
	}
	return c.setSwitches(cut)
}

// Kill implements fault.Target.
func (c *cluster) Kill(_ context.Context, names ...string) error {
	return kill(slices.DeleteFunc(c.named(names...), func(n *node) bool { return !n.running() })...)
}

// Stop implements fault.Target.
func (c *cluster) Stop(_ context.Context, name string) error {
	n := c.named(name)[0]
	if !n.running() {
		return nil
	}
	return n.stop()
}

// Start implements fault.Target. It skips removed nodes, which must be admitted instead.
func (c *cluster) Start(_ context.Context, names ...string) error {
	for _, n := range c.named(names...) {
		if n.running() || n.removed {
			continue
		}
		if err := c.launch(n); err != nil {
			return err
		}
	}
	return nil
}

// Pause implements fault.Target.
func (c *cluster) Pause(_ context.Context, names ...string) error {
	return c.setPaused(true, names, (*node).pause)
}

// Resume implements fault.Target.
func (c *cluster) Resume(_ context.Context, names ...string) error {
	return c.setPaused(false, names, c.unpause)
}

// setPaused pauses (if want is true) or resumes the named nodes, by calling the given function on
// all of them concurrently. It skips nodes that are not running or are already in the wanted state.
func (c *cluster) setPaused(want bool, names []string, order func(*node) error) error {
	var wg sync.WaitGroup
	errs := make([]error, len(names))
	for i, n := range c.named(names...) {
		n.mu.Lock()
		due := n.proc != nil && n.stopped != want
		n.mu.Unlock()
		if due {
			wg.Go(func() { errs[i] = order(n) })
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

// request sends an API request and returns the response body. Any status other than 200 is an
// error.
func (n *node) request(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	status, answer, _, err := call(ctx, n, method, path, body)
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("%s %s at %s: %d %.200s", method, path, n, status, answer)
	}
	return answer, err
}

// anyNode returns the leader if there is one, and otherwise any ready member. It never returns one of
// the named nodes.
func (c *cluster) anyNode(ctx context.Context, but ...string) (*node, error) {
	if name, ok := c.Leader(ctx); ok && !slices.Contains(but, name) {
		return c.named(name)[0], nil
	}
	for _, n := range c.nodes {
		if !slices.Contains(but, n.name) && !n.isEdge() && n.running() && c.Ready(ctx, n.name) {
			return n, nil
		}
	}
	return nil, fmt.Errorf("%w: no node answers", fault.ErrMissed)
}

// identity asks the given node for the server ID of the named member. If that node does not know
// the member, identity returns the name instead.
func (c *cluster) identity(asked *node, name string) string {
	if s, ok := c.server(asked, name); ok {
		return s.ID
	}
	return name
}

// Transfer implements fault.Transfers.
func (c *cluster) Transfer(ctx context.Context, to string) error {
	n, err := c.anyNode(ctx)
	if err != nil {
		return err
	}
	path := "/v1/operator/raft/transfer-leader"
	if to != "" {
		path += "?id=" + url.QueryEscape(c.identity(n, to))
	}
	_, err = n.request(ctx, http.MethodPost, path, nil)
	return err
}

// Save implements fault.Snapshots.
func (c *cluster) Save(ctx context.Context) ([]byte, error) {
	n, err := c.anyNode(ctx)
	if err != nil {
		return nil, err
	}
	return n.request(ctx, http.MethodGet, "/v1/snapshot", nil)
}

// Restore implements fault.Snapshots.
func (c *cluster) Restore(ctx context.Context, snapshotFile []byte) error {
	n, err := c.anyNode(ctx)
	if err != nil {
		return err
	}
	_, err = n.request(ctx, http.MethodPut, "/v1/snapshot", snapshotFile)
	return err
}

// Rebuild implements fault.Rebuilds.
func (c *cluster) Rebuild(ctx context.Context) error {
	names := make([]string, len(c.nodes))
	for i, n := range c.nodes {
		names[i] = n.name
	}
	if err := c.Kill(ctx, names...); err != nil {
		return err
	}
	for _, n := range c.nodes {
		if err := os.RemoveAll(n.data); err != nil {
			return err
		}
		n.removed = false
	}
	return c.startNew(ctx)
}

// checkOtherVoters returns an error unless all voters other than the named node are ready and have
// a vote. Only then can the cluster survive wiping or removing the named node. A cluster of three
// cannot survive losing a second voter before the first is back.
func (c *cluster) checkOtherVoters(ctx context.Context, but string) error {
	if n := c.named(but)[0]; n.role != command.RoleVoter || n.removed {
		return nil // the quorum does not depend on it
	}
	asked, err := c.anyNode(ctx, but)
	if err != nil {
		return err
	}
	for _, n := range c.voters() {
		if n.name == but {
			continue
		}
		if s, ok := c.server(asked, n.name); !ok || !s.Voter || !c.Ready(ctx, n.name) {
			return fmt.Errorf("%w: %s is not well enough", fault.ErrMissed, n)
		}
	}
	return nil
}

// Remove implements fault.Memberships.
func (c *cluster) Remove(ctx context.Context, name string) error {
	n := c.named(name)[0]
	if err := c.checkOtherVoters(ctx, name); err != nil {
		return err
	}
	asked, err := c.anyNode(ctx, name)
	if err != nil {
		return err
	}
	n.mu.Lock()
	n.exitExpected = true // it exits when it learns of its removal
	n.mu.Unlock()
	_, err = asked.request(ctx, http.MethodDelete, "/v1/operator/raft/peer?id="+url.QueryEscape(c.identity(asked, name)), nil)
	if err != nil && !eventually(operatorTimeout, func() bool { _, ok := c.server(asked, name); return !ok }) {
		return fmt.Errorf("%w: %w", fault.ErrMissed, err)
	}
	n.removed = true
	if n.running() && n.awaitExit(operatorTimeout) != nil {
		return fmt.Errorf("%s was removed and runs on", n)
	}
	return nil
}

// Admit implements fault.Memberships.
func (c *cluster) Admit(ctx context.Context, name string) error {
	n := c.named(name)[0]
	if err := c.checkOtherVoters(ctx, name); err != nil {
		return err
	}
	if err := c.Kill(ctx, name); err != nil {
		return err
	}
	if err := os.RemoveAll(n.data); err != nil {
		return err
	}
	if n.isEdge() && c.onStateLoss != nil {
		c.onStateLoss(name) // it may take its data from a sibling that is behind
	}
	n.removed = false
	return c.launch(n)
}

// backupOf returns the directory that holds the backup of a node's disk.
func (c *cluster) backupOf(name string) string { return filepath.Join(c.dir, name+".backup") }

// Backup implements fault.Backups.
func (c *cluster) Backup(_ context.Context, name string) error {
	if err := os.RemoveAll(c.backupOf(name)); err != nil {
		return err
	}
	return fault.Save(c.named(name)[0].data, c.backupOf(name))
}

// RollBackDisk implements fault.Backups.
func (c *cluster) RollBackDisk(_ context.Context, name string) error {
	if c.onStateLoss != nil {
		// The node will serve its old state until a peer notifies it of the rollback.
		c.onStateLoss(name)
	}
	data := c.named(name)[0].data
	if err := fault.RollBack(data, c.backupOf(name)); err != nil {
		return err
	}
	// Sync the restored files and directories now, because a power loss may come before the node's
	// next start syncs them.
	return errors.Join(atomicfile.Sync(filepath.Dir(data)), filepath.WalkDir(data, func(path string, _ fs.DirEntry, _ error) error {
		return atomicfile.Sync(path)
	}))
}

// Move implements fault.Memberships. It restarts the node with a new Raft port on the same host.
func (c *cluster) Move(ctx context.Context, name string) error {
	n := c.named(name)[0]
	if err := c.Stop(ctx, name); err != nil {
		return err
	}
	host, port, err := net.SplitHostPort(n.raft)
	if err != nil {
		return err
	}
	number, err := strconv.Atoi(port)
	if err != nil {
		return err
	}
	was := n.raft
	if c.lab == nil {
		n.raft = freePort(c.t)
	} else {
		n.raft = net.JoinHostPort(host, strconv.Itoa(number+1))
	}
	for _, o := range c.nodes { // update the flags of all nodes, including n
		for i, arg := range o.args {
			if arg == was {
				o.args[i] = n.raft
			}
		}
	}
	return c.launch(n)
}

// OtherLogStore implements fault.LogStores.
func (c *cluster) OtherLogStore(_ context.Context, name string) error {
	n := c.named(name)[0]
	if n.isEdge() {
		return nil // it has no log
	}
	i := slices.Index(n.args, "--log-store")
	if i < 0 {
		n.args = append(n.args, "--log-store", "boltdb")
		return nil
	}
	n.args[i+1] = map[string]string{"wal": "boltdb", "boltdb": "wal"}[n.args[i+1]]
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
func (c *cluster) bulkUp(ctx context.Context) error {
	asked, err := c.anyNode(ctx)
	if err != nil {
		return err
	}
	value := make([]byte, 500<<10)
	for i := range bulk {
		rand.Read(value) // random data does not compress in transit
		if w := put(asked, fmt.Sprint("bulk/", i), string(value), ""); w.outcome != history.Decided {
			return fmt.Errorf("%w: %+v", fault.ErrMissed, w)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// Trigger implements fault.Phases.
func (c *cluster) Trigger(ctx context.Context, m fault.Phase, name string) error {
	n := c.named(name)[0]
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
			if err := c.launch(n); err != nil {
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
		before, ok := n.metric(oldest)
		if !ok {
			return fmt.Errorf("%w: %s has no %s", fault.ErrMissed, name, oldest)
		}
		return c.awaitCondition(ctx, "compaction at "+name, func() bool { now, ok := n.metric(oldest); return ok && now != before })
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
func (c *cluster) awaitCondition(ctx context.Context, what string, under func() bool) error {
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
func (c *cluster) logTruncated(ctx context.Context) bool {
	asked, err := c.anyNode(ctx)
	if err != nil {
		return false
	}
	var rows []command.Replica
	body, err := asked.request(ctx, http.MethodGet, "/v1/replicas", nil)
	return err == nil && json.Unmarshal(body, &rows) == nil && slices.ContainsFunc(rows, func(r command.Replica) bool { return r.Log.First > 1 })
}

// sending reports whether any node other than the given one is sending a state transfer.
func (c *cluster) sending(to *node) bool {
	return slices.ContainsFunc(c.others(to), func(n *node) bool {
		if !n.running() {
			return false
		}
		open, ok := n.metric("holdfast_copies_sent_open")
		return ok && open != "0"
	})
}

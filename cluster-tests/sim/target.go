//go:build linux

package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

var (
	_ fault.Target      = (*Cluster)(nil)
	_ fault.Links       = (*Cluster)(nil)
	_ fault.GreyLinks   = (*Cluster)(nil)
	_ fault.Phases      = (*Cluster)(nil)
	_ fault.Transfers   = (*Cluster)(nil)
	_ fault.Memberships = (*Cluster)(nil)
	_ fault.LogStores   = (*Cluster)(nil)
	_ fault.Snapshots   = (*Cluster)(nil)
	_ fault.Disks       = (*Cluster)(nil)
	_ fault.Rebuilds    = (*Cluster)(nil)
	_ fault.Backups     = (*Cluster)(nil)
)

func (c *Cluster) member(name string) *member {
	return c.members[slices.IndexFunc(c.members, func(m *member) bool { return m.Name == name })]
}

func (c *Cluster) named(names []string) []*member {
	var members []*member
	for _, name := range names {
		members = append(members, c.member(name))
	}
	return members
}

// Members implements fault.Target.
func (c *Cluster) Members() []fault.Member {
	var members []fault.Member
	for _, m := range c.members {
		members = append(members, fault.Member{Name: m.Name, Site: m.Site, Voter: m.Voter, Spare: m.Spare, Edge: m.Edge})
	}
	return members
}

// Leader implements fault.Target. If several members claim to be the leader, it returns the one
// with the highest applied index.
func (c *Cluster) Leader(ctx context.Context) (name string, ok bool) {
	var mu sync.Mutex
	var most uint64
	var asking sync.WaitGroup
	for _, m := range c.members {
		if m.Edge || !m.running() || m.run.process.Paused() {
			continue
		}
		asking.Go(func() {
			s, err := c.status(ctx, m)
			mu.Lock()
			defer mu.Unlock()
			if err == nil && s.Mode == "leader" && s.AppliedIndex >= most {
				name, ok, most = m.Name, true, s.AppliedIndex
			}
		})
	}
	asking.Wait()
	return name, ok
}

// Running implements fault.Target.
func (c *Cluster) Running(name string) bool { return c.member(name).running() }

// Ready implements fault.Target.
func (c *Cluster) Ready(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err := c.do(ctx, c.member(name), http.MethodGet, "/readyz", nil)
	return err == nil
}

// Block implements fault.Target.
func (c *Cluster) Block(_ context.Context, pairs []fault.Pair) error {
	var directions []simnet.Direction
	for _, p := range pairs {
		directions = append(directions, simnet.Direction{From: p.From, To: p.To})
	}
	c.net.Block(directions)
	return nil
}

// Kill implements fault.Target.
func (c *Cluster) Kill(_ context.Context, names ...string) error {
	return c.kill(c.named(names)...)
}

// Stop implements fault.Target.
func (c *Cluster) Stop(_ context.Context, name string) error { return c.stop(c.member(name)) }

// Start implements fault.Target.
func (c *Cluster) Start(_ context.Context, names ...string) error {
	for _, m := range c.named(names) {
		if !m.running() {
			c.start(m)
		}
	}
	return nil
}

// Pause implements fault.Target as closely as virtual time allows. The process stops sending and
// receiving: its traffic waits in the host's buffers, and new connections to it succeed but get no
// response. Its timers keep running, however. A paused leader therefore steps down during the
// pause, whereas a frozen one would notice only afterwards. The tests with real processes cover
// that case.
func (c *Cluster) Pause(_ context.Context, names ...string) error {
	for _, m := range c.named(names) {
		if m.run != nil {
			m.run.process.Pause()
		}
	}
	return nil
}

// Resume implements fault.Target.
func (c *Cluster) Resume(_ context.Context, names ...string) error {
	for _, m := range c.named(names) {
		if m.run != nil {
			m.run.process.Resume()
		}
	}
	return nil
}

// SetLink degrades the link of a site, with the effects that an application sees through TCP. Lost
// and corrupted packets are retransmitted, reordering becomes jitter, and duplicates have no
// effect.
func (c *Cluster) SetLink(_ context.Context, site string, l fault.Link) error {
	c.net.SetLink(site, simnet.Link{
		Latency: l.Delay, Jitter: l.Jitter + time.Duration(l.Reorder)*l.Delay/1000,
		Loss: float64(l.Loss+l.Corrupt) / 1000, Spoil: float64(l.Spoil) / 1000, Rate: l.Rate,
	})
	return nil
}

// HasGreyLinks implements fault.GreyLinks.
func (c *Cluster) HasGreyLinks() bool { return true }

// Encrypted implements fault.GreyLinks.
func (c *Cluster) Encrypted() bool { return c.encrypted }

// SetGrey implements fault.GreyLinks.
func (c *Cluster) SetGrey(_ context.Context, pairs []fault.Pair, g fault.Grey) error {
	grey := simnet.Grey{MaxPacket: g.MaxPacket, NewConnsBlocked: g.NewConnsBlocked, OldConnsDead: g.OldConnsDead, PortBlocked: g.PortBlocked, Rate: g.Rate, Loss: float64(g.Loss) / 100}
	if g.Kind != 0 {
		grey.Preface = g.Kind.Preface()
	}
	faults := map[simnet.Direction]simnet.Grey{}
	for _, p := range pairs {
		faults[simnet.Direction{From: p.From, To: p.To}] = grey
	}
	c.net.SetGrey(faults)
	return nil
}

// Transfer implements fault.Transfers.
func (c *Cluster) Transfer(ctx context.Context, to string) error {
	name, ok := c.Leader(ctx)
	if !ok {
		return errors.New("nobody leads")
	}
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	return c.transfer(ctx, c.member(name), to)
}

func (c *Cluster) transfer(ctx context.Context, leader *member, to string) error {
	path := "/v1/operator/raft/transfer-leader"
	if to != "" {
		path += "?id=" + url.QueryEscape(to)
	}
	_, err := c.do(ctx, leader, http.MethodPost, path, nil)
	return err
}

// Remove implements fault.Memberships.
func (c *Cluster) Remove(ctx context.Context, name string) error {
	m := c.member(name)
	if !m.running() {
		return fmt.Errorf("%s does not run", name)
	}
	m.run.exitExpected.Store(true)
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	i := slices.IndexFunc(c.members, func(o *member) bool { return o != m && !o.Edge && o.running() })
	if i < 0 {
		return errors.New("nobody else runs")
	}
	_, err := c.do(ctx, c.members[i], http.MethodDelete, "/v1/operator/raft/peer?address="+url.QueryEscape(m.cfg.AdvertiseRaft), nil)
	if err != nil {
		m.run.exitExpected.Store(false)
		// A voter may still be recovering from the last fault, or restarting after it.
		if strings.Contains(err.Error(), "not a majority") || errors.Is(err, syscall.ECONNREFUSED) {
			return fmt.Errorf("%w: %w", fault.ErrMissed, err)
		}
		return err
	}
	select {
	case <-m.run.ended: // the member has learned of its removal
	case <-ctx.Done():
	}
	_ = c.stop(m) // a removed member exits with an error
	return nil
}

// Admit implements fault.Memberships.
func (c *Cluster) Admit(ctx context.Context, name string) error {
	m := c.member(name)
	if m.Voter && c.voterRejoined && c.isOneOfTwoVoters(ctx, m) {
		return fmt.Errorf("%w: without the disk of %s, the cluster would have no majority for good", fault.ErrMissed, name)
	}
	c.voterRejoined = c.voterRejoined || m.Voter
	if err := c.stop(m); err != nil {
		return err
	}
	if err := os.RemoveAll(m.cfg.DataDir); err != nil {
		return err
	}
	if m.Edge && c.onStateLoss != nil {
		c.onStateLoss(name) // it may take its data from a sibling that is behind
	}
	m.cfg.BootstrapExpect = 0
	return c.Start(ctx, name)
}

// isOneOfTwoVoters reports whether any other member has a Raft configuration with only two voters, of which m is one.
func (c *Cluster) isOneOfTwoVoters(ctx context.Context, m *member) bool {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	return slices.ContainsFunc(c.members, func(o *member) bool {
		if o == m || !o.Voter || !o.running() {
			return false
		}
		type server struct {
			Node  string
			Voter bool
		}
		var config struct{ Servers []server }
		body, err := c.do(ctx, o, http.MethodGet, "/v1/operator/raft/configuration?stale", nil)
		if err != nil || json.Unmarshal(body, &config) != nil {
			return false
		}
		voters := slices.DeleteFunc(config.Servers, func(s server) bool { return !s.Voter })
		return len(voters) == 2 && slices.Contains(voters, server{m.Name, true})
	})
}

// backup returns the path of a member's disk backup.
func (c *Cluster) backup(m *member) string { return filepath.Join(c.dir, m.Name+".backup") }

// Backup implements fault.Backups.
func (c *Cluster) Backup(_ context.Context, name string) error {
	m := c.member(name)
	if err := os.RemoveAll(c.backup(m)); err != nil {
		return err
	}
	return copyTree(m.cfg.DataDir, c.backup(m))
}

// RevertDisk implements fault.Backups.
func (c *Cluster) RevertDisk(_ context.Context, name string) error {
	m := c.member(name)
	c.reverted, m.justReverted = true, true
	if c.onStateLoss != nil {
		c.onStateLoss(name) // it serves the old state until its peers reject it
	}
	if err := os.RemoveAll(m.cfg.DataDir); err != nil {
		return err
	}
	if err := copyTree(c.backup(m), m.cfg.DataDir); err != nil {
		return err
	}
	// Sync the files, because a power loss may come before the next start syncs them.
	return errors.Join(atomicfile.Sync(filepath.Dir(m.cfg.DataDir)), filepath.WalkDir(m.cfg.DataDir, func(path string, _ fs.DirEntry, _ error) error {
		return atomicfile.Sync(path)
	}))
}

// Move implements fault.Memberships by changing the member's peer port.
func (c *Cluster) Move(ctx context.Context, name string) error {
	m := c.member(name)
	if err := c.stop(m); err != nil {
		return err
	}
	m.moves++
	m.cfg.Raft = at(m.Name, nodePort+m.moves)
	m.cfg.AdvertiseRaft = m.cfg.Raft
	return c.Start(ctx, name)
}

// OtherLogStore implements fault.LogStores.
func (c *Cluster) OtherLogStore(_ context.Context, name string) error {
	m := c.member(name)
	if m.cfg.LogStore == raftlog.WAL {
		m.cfg.LogStore = raftlog.Bolt
	} else {
		m.cfg.LogStore = raftlog.WAL
	}
	return nil
}

// OwnDisks implements fault.Power.
func (c *Cluster) OwnDisks() bool { return c.disks != nil }

// LosePower implements fault.Power.
func (c *Cluster) LosePower(_ context.Context, seed uint64, names ...string) error {
	return c.crash(true, c.named(names), func(m *member) (string, error) {
		if c.onStateLoss != nil {
			c.onStateLoss(m.Name)
		}
		return c.disks.losePower(m.Name, seed), nil
	})
}

// FailDisk implements fault.Disks. A slow disk is simulated in virtual time (see hardware), not by
// the file system.
func (c *Cluster) FailDisk(_ context.Context, name string, failure fault.DiskFailure) (err error) {
	m := c.member(name)
	m.diskFailing.Store(true)
	m.syncDelay.Store(int64(failure.Delay))
	if failure.Delay == 0 {
		c.disks.outside(func() { err = failure.Inject(c.disks.byName[name]) })
	}
	return err
}

// HealDisks implements fault.Disks.
func (c *Cluster) HealDisks(_ context.Context, names ...string) (err error) {
	for _, m := range c.members {
		if len(names) == 0 || slices.Contains(names, m.Name) {
			m.diskFailing.Store(false)
			m.syncDelay.Store(0)
			c.disks.outside(func() { err = errors.Join(err, fault.HealDisk(c.disks.byName[m.Name])) })
		}
	}
	return err
}

// MayHang implements fault.Disks. It returns false, because a goroutine blocked in a system call
// stops virtual time, and with it the timer that would heal the disk.
func (c *Cluster) MayHang() bool { return false }

// DataDir implements fault.Disks.
func (c *Cluster) DataDir(name string) string { return c.member(name).cfg.DataDir }

// Save implements fault.Snapshots.
func (c *Cluster) Save(ctx context.Context) (snapshot []byte, err error) {
	err = c.withLeader(ctx, func(ctx context.Context, m *member) error {
		if c.snapshotter != nil {
			snapshot, err = c.snapshotter.Save(ctx, c.client(m))
		} else {
			snapshot, err = c.do(ctx, m, http.MethodGet, "/v1/snapshot", nil)
		}
		return err
	})
	return snapshot, err
}

// Restore implements fault.Snapshots.
func (c *Cluster) Restore(ctx context.Context, snapshot []byte) error {
	return c.withLeader(ctx, func(ctx context.Context, m *member) (err error) {
		if c.snapshotter != nil {
			err = c.snapshotter.Restore(ctx, c.client(m), snapshot)
		} else {
			_, err = c.do(ctx, m, http.MethodPut, "/v1/snapshot", bytes.NewReader(snapshot))
		}
		return err
	})
}

// Rebuild implements fault.Rebuilds.
func (c *Cluster) Rebuild(ctx context.Context) error {
	if err := c.kill(c.members...); err != nil {
		return err
	}
	voters := 0
	for _, m := range c.members {
		if m.Voter {
			voters++
		}
	}
	for _, m := range c.members {
		if err := os.RemoveAll(m.cfg.DataDir); err != nil {
			return err
		}
		if m.Voter {
			m.cfg.BootstrapExpect = voters
		}
	}
	return c.startNew(ctx)
}

// setDeadServerTime sets how long a voter must be dead before a spare replaces it.
func (c *Cluster) setDeadServerTime(ctx context.Context, after time.Duration) error {
	setting := fmt.Sprintf(`{"DeadServerTime":%q}`, after)
	return c.withLeader(ctx, func(ctx context.Context, m *member) error {
		_, err := c.do(ctx, m, http.MethodPut, "/v1/operator/autopilot/configuration", strings.NewReader(setting))
		return err
	})
}

// operatorTimeout is the time limit for an operator request.
const operatorTimeout = 15 * time.Second

// withLeader waits for a leader and calls request with it.
func (c *Cluster) withLeader(ctx context.Context, request func(context.Context, *member) error) error {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	for {
		if name, ok := c.Leader(ctx); ok {
			return request(ctx, c.member(name))
		}
		if !retry.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("%w: nobody leads", fault.ErrMissed)
		}
	}
}

// status returns a node's replica status.
func (c *Cluster) status(ctx context.Context, m *member) (s command.ReplicaStatus, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	body, err := c.do(ctx, m, http.MethodGet, "/v1/replica/status", nil)
	if err == nil {
		err = json.Unmarshal(body, &s)
	}
	return s, err
}

// do sends an operator request and returns the response body. Any status other than 200 is an
// error.
func (c *Cluster) do(ctx context.Context, m *member, method, path string, body io.Reader) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+m.cfg.AdvertiseHTTP+path, body)
	if err != nil {
		return nil, err
	}
	resp, err := c.operator.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	response, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s at %s: %d %s", method, path, m.Name, resp.StatusCode, strings.TrimSpace(string(response)))
	}
	return response, err
}

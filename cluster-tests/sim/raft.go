//go:build linux

package sim

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/node"
)

var _ fault.RaftInternals = (*Cluster)(nil)

// StallNextLeader implements fault.RaftInternals.
func (c *Cluster) StallNextLeader(_ context.Context, d time.Duration) error {
	c.leaderStall.Store(int64(d))
	return nil
}

// stallingLogger is a logger for hashicorp/raft that can block its main loop. Virtual time does not
// pass while a goroutine is runnable, so nothing else could happen between two steps of that loop.
type stallingLogger struct {
	hclog.Logger
	stall *atomic.Int64
}

// Info implements hclog.Logger.
func (l stallingLogger) Info(msg string, args ...any) {
	l.Logger.Info(msg, args...)
	if msg == "entering leader state" {
		time.Sleep(time.Duration(l.stall.Swap(0)))
	}
}

// Propose implements fault.RaftInternals.
func (c *Cluster) Propose(ctx context.Context, name string, writes int) error {
	const gap = 10 * time.Millisecond // keeps the writes from sharing an entry
	ctx, cancel := context.WithTimeout(ctx, time.Duration(writes+1)*gap)
	defer cancel()
	var sending sync.WaitGroup
	for range writes {
		sending.Go(func() { _, _ = c.do(ctx, c.member(name), http.MethodPut, "/v1/kv/bulk/proposed", nil) })
		time.Sleep(gap)
	}
	sending.Wait()
	return nil
}

// TrimLog implements fault.RaftInternals.
func (c *Cluster) TrimLog(ctx context.Context, name string) error {
	m := c.member(name)
	if !m.running() || m.run.parts.Load() == nil {
		return fmt.Errorf("%w: %s has not opened its log", fault.ErrMissed, name)
	}
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	parts := m.run.parts.Load()
	// A state transfer can put the state ahead of Raft, which still needs the entries in between.
	keep := m.run.delivered.Load()
	first, last, err := parts.Logs.Bounds()
	if err == nil {
		err = parts.State.Flush(ctx)
	}
	if err == nil && first < keep && keep <= last {
		err = parts.Log.DeleteRange(first, keep-1)
	}
	if err != nil { // the node may be restarting
		return fmt.Errorf("%w: trim the log of %s: %w", fault.ErrMissed, name, err)
	}
	return nil
}

// trackedFSM records the index of the last entry that the state machine has finished.
type trackedFSM struct {
	node.FSM
	delivered *atomic.Uint64
}

// ApplyBatch implements raft.BatchingFSM.
func (f trackedFSM) ApplyBatch(logs []*raft.Log) []any {
	results := f.FSM.ApplyBatch(logs)
	if _, failed := results[0].(error); !failed {
		f.delivered.Store(logs[len(logs)-1].Index)
	}
	return results
}

// hostFor returns the environment for a run of a member, with the hooks for faults and invariants.
func (c *Cluster) hostFor(ctx context.Context, m *member, r *run) agent.Host {
	c.noteReverts()
	o := observer{ctx: ctx, c: c, name: m.Name, reverts: m.reverts}
	delay := slow(r.process, m.hw, &m.syncDelay, c.seed^uint64(m.images))
	host := agent.Host{Listen: r.process.Listen, Dial: r.process.Dial, Clock: m.clock, Log: m.log}
	host.Parts = func(parts node.Parts) node.Parts {
		r.delivered.Store(0)
		parts.FSM = trackedFSM{parts.FSM, &r.delivered}
		r.parts.Store(&parts)
		return delay(o.wrap(parts))
	}
	host.Loggers = agent.NewLoggers(m.cfg, host)
	host.Loggers.Raft = stallingLogger{host.Loggers.Raft, &c.leaderStall}
	return host
}

//go:build linux

package sim

import (
	"context"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/node"
)

// noteReverts is called before a member starts. If a majority of the voters has been rolled back
// since the last start, they have forgotten votes and committed entries, so they begin a new
// timeline. The other members are no longer checked, because they may hold entries of both
// timelines. The revert of a minority excuses nothing.
func (c *Cluster) noteReverts() {
	balance := 0
	for _, m := range c.members {
		if m.Voter && m.justReverted {
			balance++
		} else if m.Voter {
			balance--
		}
	}
	if balance > 0 {
		c.reverts.Add(1)
	}
	for _, m := range c.members {
		if balance > 0 && m.justReverted {
			m.reverts = c.reverts.Load()
		}
		m.justReverted = false
	}
}

// observer reports the actions of one process to its cluster's invariants.
type observer struct {
	ctx      context.Context // done once the process is stopped or killed
	c        *Cluster
	name     string
	reverts  int64
	identity node.Identity
}

// wrap returns components that report to the observer.
func (o observer) wrap(parts node.Parts) node.Parts {
	o.c.invariants.restart(o.name)
	o.identity = parts.Identity
	parts.Transport = observedTransport{parts.Transport, o}
	parts.Log = observedLog{parts.Log, parts.Logs, o}
	parts.FSM = observedFSM{parts.FSM, o}
	return parts
}

// timeline returns the timeline of the process, and whether its actions are checked. The goroutines
// of a killed process run a little longer, but have no effect.
func (o observer) timeline() (t timeline, checked bool) {
	cluster, epoch := o.identity.Cluster() // the epoch is 0 while the cluster forms
	return timeline{cluster, max(epoch, 1), o.reverts}, cluster != "" && o.ctx.Err() == nil && o.reverts == o.c.reverts.Load()
}

// leavesEpoch reports whether the node takes part in a promotion, which applies entries that the
// given epoch may never have committed.
func (o observer) leavesEpoch(epoch uint64) bool {
	return o.identity.Promotion() != nil || slices.ContainsFunc(o.identity.Forks(), func(f epochs.Fork) bool { return f.Epoch > epoch })
}

type observedTransport struct {
	node.Transport
	o observer
}

// AppendEntries implements raft.Transport. Every leader sends its first entries and all of its
// heartbeats through this method, so pipelines need not be observed.
func (w observedTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if t, checked := w.o.timeline(); checked {
		w.o.c.invariants.lead(t, w.o.name, req.Term)
	}
	return w.Transport.AppendEntries(id, to, req, resp)
}

// InstallSnapshot implements raft.Transport.
func (w observedTransport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	err := w.Transport.InstallSnapshot(id, to, req, resp, data)
	if t, checked := w.o.timeline(); checked && err == nil && resp.Success {
		w.o.c.invariants.install(t, w.o.name, req.Term, id, req.LastLogIndex)
	}
	return err
}

type observedLog struct {
	raft.LogStore
	logs node.Logs
	o    observer
}

// IsMonotonic implements raft.MonotonicLogStore.
func (w observedLog) IsMonotonic() bool {
	m, ok := w.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// StoreLog implements raft.LogStore.
func (w observedLog) StoreLog(log *raft.Log) error { return w.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (w observedLog) StoreLogs(logs []*raft.Log) error {
	err := w.LogStore.StoreLogs(logs)
	if t, checked := w.o.timeline(); checked && err == nil && len(logs) > 0 {
		previous, ok := w.logs.EntryTerm(logs[0].Index - 1)
		if !ok {
			previous = 0
		}
		w.o.c.invariants.store(t, w.o.name, previous, logs)
	}
	return err
}

type observedFSM struct {
	node.FSM
	o observer
}

// ApplyBatch implements raft.BatchingFSM.
func (w observedFSM) ApplyBatch(logs []*raft.Log) []any {
	if t, checked := w.o.timeline(); checked && !w.o.leavesEpoch(t.epoch) {
		w.o.c.invariants.apply(t, w.o.name, logs)
	}
	return w.FSM.ApplyBatch(logs)
}

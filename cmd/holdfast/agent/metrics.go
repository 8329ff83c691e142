package agent

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/edge"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/edgedb"
	"github.com/holdfast-db/holdfast/store/raftlog"
	"github.com/holdfast-db/holdfast/transport"
)

// storeMetrics returns the metrics of the disk, the state, the Raft log and state transfers.
func storeMetrics(disk *disk.Disk, state *store.State, logs *raftlog.Logs, tr *transport.Transport, r *recovery) []http.Metric {
	stat := func(name, help string, counter bool, value func(store.StateStats) float64) http.Metric {
		return http.Metric{Name: "holdfast_store_" + name, Help: help, Counter: counter, Value: func() float64 { return value(state.Stats()) }}
	}
	look := func(name, help string, value func(nodestatus.Disk) float64) http.Metric {
		return http.Metric{Name: "holdfast_disk_" + name, Help: help, Value: func() float64 { return value(disk.Look()) }}
	}
	is := func(state command.DiskState) http.Metric {
		return diskStateMetric(state, func() command.DiskState { return disk.Look().State })
	}

	copies := func(name, help string, counter bool, value func(transport.CopyCount) float64) []http.Metric {
		return []http.Metric{
			{
				Name:    "holdfast_copies_sent_" + name,
				Help:    help + " sent to other nodes.",
				Counter: counter,
				Value:   func() float64 { c, _ := tr.Copies(); return value(c) },
			},
			{
				Name:    "holdfast_copies_received_" + name,
				Help:    help + " received from other nodes.",
				Counter: counter,
				Value:   func() float64 { _, c := tr.Copies(); return value(c) },
			},
		}
	}

	return slices.Concat([]http.Metric{
		stat("keys", "Number of keys in the store.", false, func(s store.StateStats) float64 { return float64(s.Keys) }),
		{
			Name:  "holdfast_store_data_bytes",
			Help:  "Total size of all keys and values, which --max-data-size limits.",
			Value: func() float64 { return float64(state.DataBytes()) },
		},
		stat("history_records", "Number of changes retained in history.", false, func(s store.StateStats) float64 { return float64(s.HistoryRecords) }),
		stat("oldest_revision", "Oldest revision that can be read, which is the compaction point.", false,
			func(s store.StateStats) float64 { return float64(s.OldestRevision) }),
		stat("buffer_bytes", "Size of the changes in memory that have not been flushed to the state file yet.", false,
			func(s store.StateStats) float64 { return float64(s.BufferBytes) }),
		stat("file_bytes", "Size of the state file.", false, func(s store.StateStats) float64 { return float64(s.FileBytes) }),
		stat("scrubbed_timestamp_seconds", "Time at which the last full checksum scan of the state file finished (Unix time), or 0 if none has.", false,
			func(s store.StateStats) float64 {
				if s.Scrubbed.IsZero() {
					return 0
				}
				return float64(s.Scrubbed.Unix())
			}),
		stat("flushes_total", "Flushes of the write buffer to the state file.", true, func(s store.StateStats) float64 { return float64(s.Flushes) }),
		look("free_bytes", "Free space on the disk of the data directory.", func(d nodestatus.Disk) float64 { return float64(d.Free) }),
		look("reserve_bytes", "Free space below which the disk counts as full (--disk-reserve).",
			func(d nodestatus.Disk) float64 { return float64(d.Reserve) }),
		look("stalled_seconds", "How long the oldest pending disk operation has been running.", func(d nodestatus.Disk) float64 { return d.Stalled.Seconds() }),
		look("append_seconds", "Moving average of the duration of an append to the Raft log, or 0 after 30 seconds without an append.",
			func(d nodestatus.Disk) float64 { return d.Latency.Seconds() }),
		is(command.DiskSlow), is(command.DiskFull), is(command.DiskStalled), is(command.DiskFailed),
		{
			Name:    "holdfast_disk_recoveries_total",
			Help:    "Times that this node restarted itself after a disk failure.",
			Counter: true,
			Value:   func() float64 { return float64(r.starts.Load()) },
		},
		{Name: "holdfast_raft_log_entry_bytes", Help: "Average size of recent Raft log entries.", Value: func() float64 {
			if logs == nil { // a read-only run has no log
				return 0
			}
			return float64(logs.EntryBytes())
		}},
	},
		copies("total", "State transfers, including resumed ones,", true, func(c transport.CopyCount) float64 { return float64(c.Streams) }),
		copies("open", "State transfers currently being", false, func(c transport.CopyCount) float64 { return float64(c.Open) }),
		copies("bytes_total", "Network bytes of state transfers", true, func(c transport.CopyCount) float64 { return float64(c.Wire) }),
	)
}

// diskStateMetric returns the metric that is 1 while current returns state.
func diskStateMetric(state command.DiskState, current func() command.DiskState) http.Metric {
	help := map[command.DiskState]string{
		command.DiskSlow:    "1 while appends to the Raft log take longer than --slow-disk-limit.",
		command.DiskFull:    "1 while there is less free space than --disk-reserve, or on an edge too little to write.",
		command.DiskStalled: "1 while a disk operation has been running for longer than --disk-stall-limit, or on an edge for 2 seconds.",
		command.DiskFailed:  "1 while the disk cannot be written, so that this node does not take part in replication.",
	}
	return http.Metric{Name: "holdfast_disk_" + string(state), Help: help[state], Value: func() float64 { return oneIf(current() == state) }}
}

// nodeMetrics returns the node's event counters as metrics.
func nodeMetrics(n *node.Node) []http.Metric {
	count := func(name, help string, value func(node.Counts) uint64) http.Metric {
		return http.Metric{Name: "holdfast_" + name, Help: help, Counter: true, Value: func() float64 { return float64(value(n.Counts())) }}
	}
	return []http.Metric{
		count("read_index_requests_total", "Read index requests sent to the leader. Concurrent reads share one request.",
			func(c node.Counts) uint64 { return c.IndexRequests }),
		count("leadership_rounds_total", "Rounds in which this node confirmed its leadership with the voters.", func(c node.Counts) uint64 { return c.Rounds }),
		count("replication_unblocked_total",
			"Recovery actions that this node took as leader because replication to a reachable member, or committing, had stalled.",
			func(c node.Counts) uint64 { return c.Unblocked }),
		count("leadership_hand_overs_total", "Times that this node transferred leadership to another voter.",
			func(c node.Counts) uint64 { return c.HandOvers }),
	}
}

// edgeMetrics returns the metrics of an edge and its replica.
func edgeMetrics(e *edge.Edge, replica *edgedb.Replica) []http.Metric {
	count := func(name, help string, value func(edge.Counts) uint64) http.Metric {
		return http.Metric{Name: "holdfast_edge_" + name, Help: help, Counter: true, Value: func() float64 { return float64(value(e.Counts())) }}
	}
	gauge := func(name, help string, value func() float64) http.Metric {
		return http.Metric{Name: "holdfast_edge_" + name, Help: help, Value: value}
	}
	is := func(state command.DiskState) http.Metric {
		return diskStateMetric(state, func() command.DiskState { return e.Status().Disk.State })
	}
	return []http.Metric{
		is(command.DiskFull), is(command.DiskStalled), is(command.DiskFailed),
		gauge("keys", "Number of keys that this edge holds.", func() float64 { return float64(replica.Stats().Keys) }),
		gauge("file_bytes", "Size of this edge's replica file.", func() float64 { return float64(replica.Stats().FileBytes) }),
		gauge("hops", "Number of links between this edge and a member: 1 if it follows a member itself, and 0 while it is cut off.",
			func() float64 { return float64(len(e.ReplicaStatus().Edge.Path)) }),
		count("changes_total", "Changes that this edge has applied while following its upstream.", func(c edge.Counts) uint64 { return c.Changes }),
		count("synchronizations_total", "Times that this edge has rebuilt its replica from its own data and the ranges of keys that differed.",
			func(c edge.Counts) uint64 { return c.Syncs }),
		count("repairs_total", "Synchronizations that were caused by corrupt data or by a difference from the upstream.",
			func(c edge.Counts) uint64 { return c.Repairs }),
	}
}

// metrics returns the metrics of the node's certificate. c is nil without TLS.
func (c *certificates) metrics() []http.Metric {
	if c == nil {
		return nil
	}
	return []http.Metric{
		{
			Name:  "holdfast_tls_certificate_expires_timestamp_seconds",
			Help:  "Time at which the node's certificate expires (Unix time).",
			Value: func() float64 { return max(float64(c.keeper.State().Expires.Unix()), 0) },
		},
		{
			Name:  "holdfast_tls_certificate_days_left",
			Help:  "Days until the node's certificate expires. It is renewed after two thirds of its lifetime.",
			Value: func() float64 { return max(c.keeper.State().Expires.Sub(c.keeper.Now()).Hours()/24, 0) },
		},
		{
			Name:  "holdfast_tls_certificate_problem",
			Help:  "1 while the certificate is not valid, its renewal is overdue or the certificate files are invalid. The previous certificate stays in use.",
			Value: func() float64 { return oneIf(c.state().Problem != "") },
		},
		{
			Name:  "holdfast_tls_nodes_awaiting_readmission",
			Help:  "Number of learners and edges that are waiting for holdfast operator readmit, because their certificate has expired. It is 0 on an edge.",
			Value: func() float64 { return float64(c.admission.countWaiting()) },
		},
	}
}

// oneIf converts a condition to a metric value.
func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}

package agent

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/homeclock"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/transport"
)

var stateMetrics = []http.MetricOf[store.StateStats]{
	http.Gauge("store_keys", "Number of keys in the store.", func(s store.StateStats) float64 { return float64(s.Keys) }),
	http.Gauge("store_history_records", "Number of changes retained in history.",
		func(s store.StateStats) float64 { return float64(s.HistoryRecords) }),
	http.Gauge("store_oldest_revision", "Oldest revision that can be read, which is the compaction point.",
		func(s store.StateStats) float64 { return float64(s.OldestRevision) }),
	http.Gauge("store_buffer_bytes", "Size of the changes in memory that have not been flushed to the state file yet.",
		func(s store.StateStats) float64 { return float64(s.BufferBytes) }),
	http.Gauge("store_file_bytes", "Size of the state file.", func(s store.StateStats) float64 { return float64(s.FileBytes) }),
	http.Gauge("store_scrubbed_timestamp_seconds", "Time at which the last full checksum scan of the state file finished (Unix time), or 0 if none has.",
		func(s store.StateStats) float64 { return max(float64(s.Scrubbed.Unix()), 0) }),
	http.Counter("store_flushes_total", "Flushes of the write buffer to the state file.", func(s store.StateStats) uint64 { return s.Flushes }),
}

var diskMetrics = []http.MetricOf[nodestatus.Disk]{
	http.Gauge("disk_free_bytes", "Free space on the disk of the data directory.", func(d nodestatus.Disk) float64 { return float64(d.Free) }),
	http.Gauge("disk_reserve_bytes", "Free space below which the disk counts as full (--disk-reserve).",
		func(d nodestatus.Disk) float64 { return float64(d.Reserve) }),
	http.Gauge("disk_stalled_seconds", "How long the oldest pending disk operation has been running.",
		func(d nodestatus.Disk) float64 { return d.Stalled.Seconds() }),
	http.Gauge("disk_append_seconds", "Moving average of the duration of an append to the Raft log, or 0 after 30 seconds without an append.",
		func(d nodestatus.Disk) float64 { return d.Latency.Seconds() }),
	diskState(command.DiskSlow, "1 while appends to the Raft log take longer than --slow-disk-limit."),
}

// diskFaultMetrics are the metrics of the disk that an edge exports too.
var diskFaultMetrics = []http.MetricOf[nodestatus.Disk]{
	diskState(command.DiskFull, "1 while there is less free space than --disk-reserve, or on an edge too little to write."),
	diskState(command.DiskStalled, "1 while a disk operation has been running for longer than --disk-stall-limit, or on an edge for 2 seconds."),
	diskState(command.DiskFailed, "1 while the disk cannot be written, so that this node does not take part in replication."),
}

// diskState returns the metric that is 1 while the disk is in the given state.
func diskState(state command.DiskState, help string) http.MetricOf[nodestatus.Disk] {
	return http.Flag("disk_"+string(state), help, func(d nodestatus.Disk) bool { return d.State == state })
}

// transferMetrics returns the metrics of the state transfers in one direction.
func transferMetrics(direction, peers string) []http.MetricOf[transport.CopyCount] {
	name, help := "copies_"+direction, " "+direction+" "+peers+"."
	return []http.MetricOf[transport.CopyCount]{
		http.Counter(name+"_total", "State transfers, including resumed ones,"+help, func(c transport.CopyCount) uint64 { return c.Streams }),
		http.Gauge(name+"_open", "State transfers currently being"+help, func(c transport.CopyCount) float64 { return float64(c.Open) }),
		http.Counter(name+"_bytes_total", "Network bytes of state transfers"+help, func(c transport.CopyCount) uint64 { return c.Wire }),
	}
}

var memberMetrics = []http.MetricOf[*nodeRun]{
	http.Gauge("store_data_bytes", "Total size of all keys and values, which --max-data-size limits.",
		func(r *nodeRun) float64 { return float64(r.state.DataBytes()) }),
	http.Counter("disk_recoveries_total", "Times that this node restarted itself after a disk failure.",
		func(r *nodeRun) uint64 { return r.recovery.starts.Load() }),
	http.Gauge("raft_log_entry_bytes", "Average size of recent Raft log entries.", func(r *nodeRun) float64 {
		if r.logs == nil { // a read-only run has no log
			return 0
		}
		return float64(r.logs.EntryBytes())
	}),
}

var nodeMetrics = []http.MetricOf[node.Counts]{
	http.Counter("read_index_requests_total", "Read index requests sent to the leader. Concurrent reads share one request.",
		func(c node.Counts) uint64 { return c.IndexRequests }),
	http.Counter("leadership_rounds_total", "Rounds in which this node confirmed its leadership with the voters.",
		func(c node.Counts) uint64 { return c.Rounds }),
	http.Counter("replication_unblocked_total",
		"Recovery actions that this node took as leader because replication to a reachable member, or committing, had stalled.",
		func(c node.Counts) uint64 { return c.Unblocked }),
	http.Counter("leadership_hand_overs_total", "Times that this node transferred leadership to another voter.",
		func(c node.Counts) uint64 { return c.HandOvers }),
}

// addMemberMetrics exports the metrics of a member's disk, state, Raft log and state transfers.
func (r *nodeRun) addMemberMetrics(n *node.Node) {
	http.AddMetrics(r.api, r.state.Stats, stateMetrics)
	http.AddMetrics(r.api, r.disk.Look, slices.Concat(diskMetrics, diskFaultMetrics))
	http.AddMetrics(r.api, func() *nodeRun { return r }, memberMetrics)
	http.AddMetrics(r.api, func() transport.CopyCount { sent, _ := r.transport.Copies(); return sent }, transferMetrics("sent", "to other nodes"))
	http.AddMetrics(r.api, func() transport.CopyCount { _, got := r.transport.Copies(); return got }, transferMetrics("received", "from other nodes"))
	http.AddMetrics(r.api, n.Counts, nodeMetrics)
}

var edgeMetrics = []http.MetricOf[*edgeRun]{
	http.Gauge("edge_keys", "Number of keys that this edge holds.", func(r *edgeRun) float64 { return float64(r.replica.Stats().Keys) }),
	http.Gauge("edge_file_bytes", "Size of this edge's replica file.",
		func(r *edgeRun) float64 { return float64(r.replica.Stats().FileBytes) }),
	http.Gauge("edge_hops", "Number of links between this edge and a member: 1 if it follows a member itself, and 0 while it is cut off.",
		func(r *edgeRun) float64 { return float64(len(r.edge.ReplicaStatus().Edge.Path)) }),
	http.Counter("edge_changes_total", "Changes that this edge has applied while following its upstream.",
		func(r *edgeRun) uint64 { return r.edge.Counts().Changes }),
	http.Counter("edge_synchronizations_total", "Times that this edge has rebuilt its replica from its own data and the ranges of keys that differed.",
		func(r *edgeRun) uint64 { return r.edge.Counts().Syncs }),
	http.Counter("edge_repairs_total", "Synchronizations that were caused by corrupt data or by a difference from the upstream.",
		func(r *edgeRun) uint64 { return r.edge.Counts().Repairs }),
}

var certificateMetrics = []http.MetricOf[*certificates]{
	http.Gauge("tls_certificate_expires_timestamp_seconds", "Time at which the node's certificate expires (Unix time).",
		func(c *certificates) float64 { return max(float64(c.keeper.State().Expires.Unix()), 0) }),
	http.Gauge("tls_certificate_days_left", "Days until the node's certificate expires. It is renewed after two thirds of its lifetime.",
		func(c *certificates) float64 { return max(c.keeper.State().Expires.Sub(c.keeper.Now()).Hours()/24, 0) }),
	http.Flag("tls_certificate_problem",
		"1 while the certificate is not valid, its renewal is overdue or the certificate files are invalid. The previous certificate stays in use.",
		func(c *certificates) bool { return c.state().Problem != "" }),
	http.Gauge("tls_nodes_awaiting_readmission",
		"Number of learners and edges that are waiting for holdfast operator readmit, because their certificate has expired. It is 0 on an edge.",
		func(c *certificates) float64 { return float64(c.admission.countWaiting()) }),
}

var clockMetrics = []http.MetricOf[*homeclock.Clock]{
	http.Gauge("clock_correction_seconds",
		"Time that a learner or an edge adds to its host's clock because that clock is wrong. It is 0 while the node uses the host's clock.",
		func(c *homeclock.Clock) float64 { return c.Correction().Seconds() }),
}

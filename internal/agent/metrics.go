package agent

import (
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
	"github.com/holdfast-db/holdfast/transport"
)

// storeMetrics returns the metrics of the disk, the state, the Raft log and state transfers.
func storeMetrics(disk *disk.Disk, state *store.State, logs *raftlog.Logs, tr *transport.Transport, r *recovery) []http.Metric {
	stat := func(name, help string, counter bool, value func(store.StateStats) float64) http.Metric {
		return http.Metric{Name: "holdfast_store_" + name, Help: help, Counter: counter, Value: func() float64 { return value(state.Stats()) }}
	}
	look := func(name, help string, value func(command.Disk) float64) http.Metric {
		return http.Metric{Name: "holdfast_disk_" + name, Help: help, Value: func() float64 { return value(disk.Look()) }}
	}
	is := func(state command.DiskState, help string) http.Metric {
		return look(string(state), help, func(d command.Disk) float64 { return oneIf(d.State == state) })
	}
	copies := func(name, help string, counter bool, value func(transport.CopyCount) float64) []http.Metric {
		return []http.Metric{
			{Name: "holdfast_copies_sent_" + name, Help: help + " sent to other nodes.", Counter: counter, Value: func() float64 { c, _ := tr.Copies(); return value(c) }},
			{Name: "holdfast_copies_received_" + name, Help: help + " received from other nodes.", Counter: counter, Value: func() float64 { _, c := tr.Copies(); return value(c) }},
		}
	}
	return slices.Concat([]http.Metric{
		stat("keys", "Keys in the store.", false, func(s store.StateStats) float64 { return float64(s.Keys) }),
		{Name: "holdfast_store_data_bytes", Help: "Size of all keys and values. --max-data-size bounds it.", Value: func() float64 { return float64(state.DataBytes()) }},
		stat("history_records", "Changes kept in history.", false, func(s store.StateStats) float64 { return float64(s.HistoryRecords) }),
		stat("oldest_revision", "Oldest revision that can be read: the compaction point.", false, func(s store.StateStats) float64 { return float64(s.OldestRevision) }),
		stat("buffer_bytes", "Bytes of changes in memory that are not in the state file yet.", false, func(s store.StateStats) float64 { return float64(s.BufferBytes) }),
		stat("file_bytes", "Size of the state file.", false, func(s store.StateStats) float64 { return float64(s.FileBytes) }),
		stat("scrubbed_timestamp_seconds", "When everything in the state file had been read last (Unix time), 0 when never.", false, func(s store.StateStats) float64 {
			if s.Scrubbed.IsZero() {
				return 0
			}
			return float64(s.Scrubbed.Unix())
		}),
		stat("flushes_total", "Flushes of the buffer into the state file.", true, func(s store.StateStats) float64 { return float64(s.Flushes) }),
		look("free_bytes", "Free space on the disk of the data directory.", func(d command.Disk) float64 { return float64(d.Free) }),
		look("reserve_bytes", "Free space below which the disk is full: --disk-reserve.", func(d command.Disk) float64 { return float64(d.Reserve) }),
		look("stalled_seconds", "How long the oldest call to the disk under way has been running.", func(d command.Disk) float64 { return d.Stalled.Seconds() }),
		look("append_seconds", "Moving mean of the time that an append to the Raft log takes.", func(d command.Disk) float64 { return d.Latency.Seconds() }),
		is(command.DiskSlow, "1 while appends to the Raft log take longer than --slow-disk-limit."),
		is(command.DiskFull, "1 while there is less free space than --disk-reserve."),
		is(command.DiskStalled, "1 while a call to the disk takes longer than --disk-stall-limit."),
		is(command.DiskFailed, "1 after a write failed: this node takes part no longer."),
		{Name: "holdfast_disk_recoveries_total", Help: "Times this node started again by itself after its disk had failed.", Counter: true, Value: func() float64 { return float64(r.starts.Load()) }},
		{Name: "holdfast_raft_log_entry_bytes", Help: "Average size of recent log entries.", Value: func() float64 { return float64(logs.EntryBytes()) }},
	},
		copies("total", "Copies, and parts of them after a break,", true, func(c transport.CopyCount) float64 { return float64(c.Streams) }),
		copies("open", "Copies being", false, func(c transport.CopyCount) float64 { return float64(c.Open) }),
		copies("bytes_total", "Bytes of copies on the wire", true, func(c transport.CopyCount) float64 { return float64(c.Wire) }),
	)
}

// nodeMetrics returns the node's event counters as metrics.
func nodeMetrics(n *node.Node) []http.Metric {
	count := func(name, help string, value func(node.Counts) uint64) http.Metric {
		return http.Metric{Name: "holdfast_" + name, Help: help, Counter: true, Value: func() float64 { return float64(value(n.Counts())) }}
	}
	return []http.Metric{
		count("read_index_requests_total", "Messages to the leader that asked which index reads need; reads that wait at the same time share one.", func(c node.Counts) uint64 { return c.IndexRequests }),
		count("leadership_rounds_total", "Rounds in which this leader asked the voters whether it still leads.", func(c node.Counts) uint64 { return c.Rounds }),
		count("replication_unblocked_total", "Steps this leader took because a member that answers came no further, or nothing was committed though a majority answered.", func(c node.Counts) uint64 { return c.Unblocked }),
		count("leadership_hand_overs_total", "Times this node gave leadership away on purpose.", func(c node.Counts) uint64 { return c.HandOvers }),
	}
}

// metrics returns the metrics of the node's certificate. c is nil without TLS.
func (c *certificates) metrics() []http.Metric {
	if c == nil {
		return nil
	}
	return []http.Metric{
		{Name: "holdfast_tls_certificate_expires_timestamp_seconds", Help: "When the node's certificate ends (Unix time).", Value: func() float64 { return max(float64(c.keeper.State().Expires.Unix()), 0) }},
		{Name: "holdfast_tls_certificate_days_left", Help: "Days until the node's certificate ends. It is renewed after two thirds of its time.", Value: func() float64 { return max(time.Until(c.keeper.State().Expires).Hours()/24, 0) }},
		{Name: "holdfast_tls_certificate_problem", Help: "1 while a newer certificate is due, or files are wrong: the one before stays in force.", Value: func() float64 {
			return oneIf(c.state().Problem != "")
		}},
	}
}

// oneIf converts a condition to a metric value.
func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}

// Package store keeps a node's replicated state and its history on disk. It also transfers that
// state between nodes, writes and restores snapshot files, and repairs corruption. Package datadir
// manages the directory that holds the files, and package raftlog stores Raft's log and votes.
// Package snapfile encodes snapshot files, and package check verifies a stopped node's directory.
// README.md has the rules and bounds of all these packages.
//
// # The state
//
// A State is a bbolt file with an ordered in-memory buffer, the memtable, on top of it. Applying
// entries in a Batch changes the memtable and publishes a new version of the state. A flush makes
// the memtable immutable and writes it to the file in the background, in synced transactions of
// bounded size. The last of these transactions advances the Raft index that the file records. A
// View combines a version with a file transaction that was taken under the same lock, so it sees
// exactly one revision.
//
// Every change is appended to the history, which holds the only copy of each value. Each key has a
// pointer to its last change, and each change names the previous change of its key. Compaction
// drops the history below a replicated revision, the compaction point.
//
// # State transfers
//
// A node that is behind receives either the history after its own revision (a delta) or the whole
// history and all pointers (a full transfer). An interrupted transfer resumes where it stopped. A
// new replica may receive the current state first and fetch the older history with Backfill. Until
// then its history is complete only from a revision called the floor.
//
// # Files
//
// The files of this package are named by subject:
//
//	state*     opening and closing, system records, epochs, Raft's snapshot store
//	write_*    batches, memtables and flushing
//	read_*     views, history and watches
//	file*      rewriting and swapping the state file
//	compact*   dropping old history and freeing space
//	transfer*  state transfers between nodes
//	snapshot_* selecting the records for a snapshot file
//	restore*   replacing the state with a snapshot file
//	journal    history pages for journals
//	repair*    scheduling scrubs and repairs while the node runs
//
// The packages below this one do not know State. Package statefile reads and writes the bbolt file,
// package transfer encodes the streams, and packages repair and salvage handle corrupt files.
package store

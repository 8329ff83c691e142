// Package edgedb is the database that stores the replica of an edge: the keys under some prefixes with their retained
// history, the replica's Head, and its Catalog.
//
// # Reading
//
// A View reads one State through a bbolt transaction that all views of that commit share. It gives
// the same results as a member's view for the keys in State.Served, and returns
// command.ErrOutsideSubset for all others. Opening a view takes no lock and never waits for the disk.
// An outline of each page lets a scan skip the pages that hold only history.
//
// # Writing
//
// One goroutine changes the replica. Replica.Apply adds whole revisions, and Replica.Stage the
// beginning of a large one, which stays invisible until then. A Sync edits a working copy
// of the versions, and then replaces the file with one that has only the selected versions, so that
// withdrawn keys do not remain in free pages. It may take only the newest version of each key, and
// leave the older ones to Replica.Backfill. Until then, reads of that history fail with
// command.ErrHistoryAway.
//
// The package starts no goroutines and sets no timers.
// Obsolete versions are dropped in bounded steps by the calls of Apply that write to the file
// anyway, and by Check if those fall behind. Views ignore them until then.
//
// # Files
//
//	replica.db        the replica, synced before a change becomes visible
//	replica.head      the head and the time of the last freshness proof, if they are newer than replica.db; not synced
//	replica.spare     a second copy of the records that all keys depend on
//	replica.settings  a second copy of the catalog, which may be too large for the spare
//	replica.deleted   fingerprints of the last tokens that were deleted
//	replica.unstored  reserved space for changes of the catalog that cannot be committed
//	replica.reserve   reserved space for the commits that free space on a full disk
//	replica.work      the working copy of a Sync; verified and kept by Open
//	replica.new       the next replica.db while it is built; removed by Open
//
// The bbolt files have one bucket. The first byte of a record's key names its table:
//
//	c | name                                    an entry of the catalog
//	f                                           the format number
//	i | position                                the key that changed at a position
//	m                                           the head, the held subset, the totals and the missing history
//	v | escaped key | inverted position | kind  a version, so the newest version of a key is first
//
// # Corruption
//
// Each record has one checksum for its key and one for its value. The record m holds the number of
// the other records and the sum of their checksums. Open verifies the page structure, every record
// and these totals.
//
// Each page of an open file also has a checksum, which is kept only in memory. Reads and commits verify
// each page and each record that they use. They report corruption as command.ErrCorrupt, and the next
// Sync repairs it.
//
// A file that is corrupt or cannot be written is never changed or removed, except by the Commit that
// replaces it. Open and Replica.Check rescue it instead: they collect its intact records, also from
// leaves that no branch leads to any more, and list them in memory as the tree's remains. The index
// names the versions that are missing, and the totals show whether it has named them all. A read
// fails only if it needs a missing version, or crosses a gap whose content is unknown. If the losses
// of the newest commit cannot be determined, the previous commit is served, with its own head and
// freshness proof, but with the newest catalog if the spare or the file has all of that.
package edgedb

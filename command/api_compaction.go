package command

// Compaction is the result of compacting history on demand.
type Compaction struct {
	// Oldest is the oldest revision that can still be read.
	Oldest uint64
	// PendingSites lists the sites with a node that has not confirmed the compaction. Such a node serves its old history
	// until it has caught up.
	PendingSites []string
}

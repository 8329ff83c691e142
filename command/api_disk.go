package command

// DiskState is the health of a node's disk. The empty string means that it is unknown.
type DiskState string

// The states of a disk, from best to worst.
const (
	DiskOK DiskState = "ok"
	// DiskUnsteady means that the disk responds, but stalled recently. The node leads only if no
	// other voter has a healthier disk.
	DiskUnsteady DiskState = "unsteady"
	// DiskSlow means that the disk responds slowly. Here too, another voter is preferred as the
	// leader.
	DiskSlow DiskState = "slow"
	// DiskFull means that the remaining space is reserved for votes, deletes and the next flush. A
	// leader whose disk is full rejects writes that add data.
	DiskFull DiskState = "full"
	// DiskStalled means that a disk operation has been running for longer than the limit. It may
	// finish at any time, or never.
	DiskStalled DiskState = "stalled"
	// DiskFailed means that a write has failed. The process makes no further writes.
	DiskFailed DiskState = "failed"
)

// Well reports whether a node whose disk is in this state may be preferred as the leader.
func (s DiskState) Well() bool { return s == DiskOK || s == "" }

// Down reports whether the disk currently accepts no writes.
func (s DiskState) Down() bool { return s == DiskStalled || s == DiskFailed }

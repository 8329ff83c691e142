package node

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// diskStatus reports the state of this node's disk, together with the findings that the disk monitor publishes in it.
type diskStatus struct {
	*env
	device Disk

	diskFailure atomic.Bool // whether a disk error caused the node's failure
	// ineligible is the reason why the disk keeps this node from leading, or nil if it does not.
	ineligible atomic.Pointer[error]
	// unsteady is set while the disk is on probation: it responds again after a hang, but does not
	// count as healthy yet.
	unsteady atomic.Bool
}

// Disk implements [Node.Disk].
func (ds *diskStatus) Disk() command.Disk {
	d := command.Disk{State: command.DiskOK}
	if ds.device != nil {
		d = ds.device.Look()
	}
	switch {
	case ds.Failure() != nil && ds.diskFailure.Load():
		d.State = command.DiskFailed
	case d.State == command.DiskOK && ds.unsteady.Load():
		d.State = command.DiskUnsteady
	}
	return d
}

// raftStuck returns an error if the disk has been hanging for more than a second, in which case
// callers should not wait for Raft.
func (ds *diskStatus) raftStuck() error {
	if d := ds.Disk(); d.State.Down() && d.Stalled > time.Second {
		return fmt.Errorf("its disk is stalled: an attempt to %s has been running for %v", d.Call, d.Stalled.Round(time.Millisecond))
	}
	return nil
}

// diskProblem returns the reason why the disk keeps this node from leading, or nil.
func (ds *diskStatus) diskProblem() error {
	if why := ds.ineligible.Load(); why != nil {
		return *why
	}
	return nil
}

// diskProbeTimeout is how long probeDisk waits for its test write.
const diskProbeTimeout = time.Second

// probeDisk makes a test write, and returns the state of the disk. The write is needed because a
// failed disk appears healthy until something is written to it.
func (ds *diskStatus) probeDisk() command.DiskState {
	if ds.device == nil || ds.Disk().State.Down() {
		return ds.Disk().State
	}
	done := make(chan error, 1)
	go func() { done <- ds.device.Probe() }() // exits when the disk responds
	select {
	case err := <-done:
		switch {
		case errors.Is(err, command.ErrDiskFull):
			return command.DiskFull
		case err != nil:
			return command.DiskFailed
		}
		return command.DiskOK
	case <-time.After(diskProbeTimeout):
		return command.DiskStalled
	}
}

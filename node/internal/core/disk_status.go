package core

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// DiskStatus reports the state of this node's disk, together with the findings that the disk monitor publishes in it.
type DiskStatus struct {
	*Env
	Device Disk

	DiskFailure atomic.Bool // whether a disk error caused the node's failure
	// Ineligible is the reason why the disk keeps this node from leading, or nil if it does not.
	Ineligible atomic.Pointer[error]
	// Unsteady is set while the disk is on probation: it responds again after a hang, but does not
	// count as healthy yet.
	Unsteady atomic.Bool
}

// Disk implements node.Node.Disk.
func (ds *DiskStatus) Disk() nodestatus.Disk {
	d := nodestatus.Disk{State: command.DiskOK}
	if ds.Device != nil {
		d = ds.Device.Look()
	}
	switch {
	case ds.Failure() != nil && ds.DiskFailure.Load():
		d.State = command.DiskFailed
	case d.State == command.DiskOK && ds.Unsteady.Load():
		d.State = command.DiskUnsteady
	}
	return d
}

// RaftStuck returns an error if the disk has been hanging for more than a second, in which case
// callers should not wait for Raft.
func (ds *DiskStatus) RaftStuck() error {
	if d := ds.Disk(); d.State.Down() && d.Stalled > time.Second {
		return fmt.Errorf("its disk is stalled: an attempt to %s has been running for %v", d.Call, d.Stalled.Round(time.Millisecond))
	}
	return nil
}

// DiskProblem returns the reason why the disk keeps this node from leading, or nil.
func (ds *DiskStatus) DiskProblem() error { return LoadOrZero(&ds.Ineligible) }

// DiskProbeTimeout is how long ProbeDisk waits for its test write.
const DiskProbeTimeout = time.Second

// ProbeDisk makes a test write, and returns the state of the disk. The write is needed because a
// failed disk appears healthy until something is written to it.
func (ds *DiskStatus) ProbeDisk() command.DiskState {
	if ds.Device == nil || ds.Disk().State.Down() {
		return ds.Disk().State
	}
	done := make(chan error, 1)
	go func() { done <- ds.Device.Probe() }() // exits when the disk responds
	select {
	case err := <-done:
		switch {
		case errors.Is(err, command.ErrDiskFull):
			return command.DiskFull
		case err != nil:
			return command.DiskFailed
		}
		return command.DiskOK
	case <-time.After(DiskProbeTimeout):
		return command.DiskStalled
	}
}

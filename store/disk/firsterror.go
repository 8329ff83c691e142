package disk

import "sync/atomic"

// FirstError records the first failure of a component that stores data on a disk.
type FirstError struct {
	first atomic.Pointer[error]
	ch    chan error
	// disk, if not nil, is notified of the failure. A failure of the disk also counts as a failure
	// of this component.
	disk *Disk
}

// NewFirstError returns a FirstError for a component that stores data on disk, which may be nil.
func NewFirstError(disk *Disk) *FirstError { return &FirstError{ch: make(chan error, 1), disk: disk} }

// Err returns the first failure of the component, or else that of its disk. It returns nil if
// neither has failed.
func (f *FirstError) Err() error {
	if e := f.first.Load(); e != nil {
		return *e
	}
	if f.disk != nil {
		return f.disk.failure.Err()
	}
	return nil
}

// Fail records err unless a failure is already recorded, and returns the first failure.
func (f *FirstError) Fail(err error) error {
	if f.first.CompareAndSwap(nil, &err) {
		f.disk.Fail(err)
		f.ch <- err
		close(f.ch)
	}
	return f.Err()
}

// Failed returns a channel that delivers the first error passed to Fail and is then closed.
func (f *FirstError) Failed() <-chan error { return f.ch }

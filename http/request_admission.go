package http

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
)

// A write holds its body in memory, in up to three copies, until the leader has decided it. These
// limits bound that memory for all connections of a node together.
const (
	// smallBody is the size up to which a body is not counted. It costs less than the goroutine
	// of its request, and the limits on connections bound both.
	smallBody = 1 << 10
	// sharedBodyBytes is the size of admission.shared, and minReservedBodyBytes the smallest size
	// of admission.reserved.
	sharedBodyBytes      = 8 << 20
	minReservedBodyBytes = 16 << 20
	// shortBodyBytes is the size of admission.short.
	shortBodyBytes = 4 << 20
	// waitingBodyBytes limits the total bytes already received by requests that are waiting for
	// memory.
	waitingBodyBytes = 32 << 20
	// maxUploads limits the bulk uploads that run at the same time.
	maxUploads = 16
	// admissionTimeout is how long a request waits for memory or for an upload slot.
	admissionTimeout = 7 * time.Second
	// hangupGrace is the time that net/http gets to notice a closed connection after the end of a body.
	hangupGrace = 5 * time.Millisecond
)

var (
	errNoBodyMemory = command.ErrBusy.With("this node has no memory left for request bodies, and nothing was written")
	errNoUploadSlot = command.ErrBusy.With("this node is already running %d bulk uploads, and nothing was written", maxUploads)
)

// admission limits the memory that request bodies use. It divides that memory into three pools:
// shared, reserved and short.
//
// A body takes memory from the shared pool as its bytes arrive, so a client cannot use up memory by
// only declaring a length. No request waits for that pool, because partly received bodies would
// wait for each other forever. When the shared pool is exhausted, a request stops reading and
// queues until the reserved pool has room for its whole body.
//
// A small body that has already arrived completely queues for the short pool instead. That way,
// clients that stall in the middle of large values cannot hold up ordinary writes.
type admission struct {
	shared, reserved, short, waiting, uploads *fair.Semaphore
	reservedBytes                             int64
}

func newAdmission(maxValue int64) admission {
	size := max(minReservedBodyBytes, 2*maxValue)
	return admission{
		shared: fair.NewSemaphore(sharedBodyBytes, 0), waiting: fair.NewSemaphore(waitingBodyBytes, 0),
		reserved: fair.NewSemaphore(size, 0), reservedBytes: size, short: fair.NewSemaphore(shortBodyBytes, 0),
		uploads: fair.NewSemaphore(maxUploads, maxUploads),
	}
}

// bodyMemory records the memory that admission has granted to one request. At most one of the
// fields shared and reserved is positive.
type bodyMemory struct {
	shared, reserved int64
	pool             *fair.Semaphore // the semaphore that reserved was taken from
	waited           bool
}

// admitBody obtains memory for a body buffer of the given size, or returns command.ErrBusy. The
// argument received is the number of bytes that have arrived so far, and the argument whole is an
// upper bound on the size of the body.
func (x *Exchange) admitBody(received, size, whole int64) error {
	a, m := &x.s.admission, &x.memory
	if whole <= smallBody || m.reserved > 0 || size <= m.shared {
		return nil
	}
	if a.shared.TryAcquire(x.user, size-m.shared) {
		m.shared = size
		return nil
	}
	pool := a.reserved
	if received == whole && whole <= unadmittedBuffer {
		pool = a.short
	}
	if whole = min(whole, a.reservedBytes); !pool.TryAcquire(x.user, whole) {
		if !a.waiting.TryAcquire(x.user, received) {
			return errNoBodyMemory
		}
		err := x.waitFor(pool, whole, admissionTimeout, errNoBodyMemory)
		a.waiting.Release(x.user, received)
		if err != nil {
			return err
		}
		m.waited = true
	}
	a.shared.Release(x.user, m.shared)
	m.shared, m.reserved, m.pool = 0, whole, pool
	return nil
}

// ReleaseBody returns the memory that admitBody has granted. It may be called more than once.
func (x *Exchange) ReleaseBody() {
	switch m := x.memory; {
	case m.shared > 0:
		x.s.admission.shared.Release(x.user, m.shared)
	case m.reserved > 0:
		m.pool.Release(x.user, m.reserved)
	}
	x.memory = bodyMemory{}
}

// waitFor acquires n units of sem. It returns the error busy if that takes longer than the timeout, or
// command.ErrStopping if the server stops first. A token that is being slowed down waits for its own
// earlier requests, so it gets more time.
func (x *Exchange) waitFor(sem *fair.Semaphore, n int64, timeout time.Duration, busy error) error {
	if sem.TryAcquire(x.user, n) {
		return nil
	}
	ctx, cancel := context.WithTimeout(x.Context(), max(timeout, maxHoldBack))
	defer cancel()
	defer context.AfterFunc(x.s.stopping, cancel)()
	account := x.account
	defer time.AfterFunc(timeout, func() {
		if account == nil || !account.DelayedWithin(timeout) {
			cancel()
		}
	}).Stop()
	switch {
	case sem.Acquire(ctx, x.user, n) == nil:
		return nil
	case x.s.stopping.Err() != nil:
		return command.ErrStopping
	}
	return busy
}

// checkClientWaits returns an error if the client has disconnected while its request was waiting
// for memory. The server notices a closed connection only after it has read the whole body, so
// checkClientWaits allows hangupGrace for that.
func (x *Exchange) checkClientWaits() error {
	select {
	case <-x.Context().Done():
		return errNoBodyMemory
	case <-time.After(hangupGrace):
		return nil
	}
}

// maxCopies is the number of steps of copies and moves that a node holds in memory at a time.
const maxCopies = 4

var errNoCopyTurn = command.ErrBusy.With("this node runs %d copies or moves at a time; this one timed out waiting, and nothing was written", maxCopies)

// AdmitCopy waits for the memory that one step of a copy or a move needs.
func (x *Exchange) AdmitCopy() (release func(), err error) {
	return x.Acquire(x.s.copies, 1, errNoCopyTurn)
}

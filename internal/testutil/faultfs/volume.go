//go:build linux

package faultfs

import (
	"sync"
	"syscall"
	"time"
)

// Fault specifies which operations fail, and how.
type Fault struct {
	// At is an operation number, counted from 1. The fault affects the first matching operation at
	// or after it.
	At int
	// Forever makes the fault affect all later matching operations too.
	Forever bool
	// Only restricts the fault to one kind of operation. Zero matches all kinds.
	Only Kind
	// Err is the error to return, or EIO if it is zero. ENOSPC matches only operations that need
	// space: write, fallocate, create and mkdir.
	Err syscall.Errno
	// Torn is the number of 512-byte sectors that a failing write still stores.
	Torn int
	// Hang makes the operation block until FS.Release instead of failing.
	Hang bool
	// Delay makes the operation take this much longer instead of failing. As on a slow disk, it
	// matches only syncs.
	Delay time.Duration
}

// volume is the server's state of one file system.
type volume struct {
	mu      sync.Mutex
	id      uint32
	base    *tree // initial state
	live    *tree
	journal []*operation
	trace   []string // description of each operation
	free    uint64   // free bytes reported by statfs
	fault   Fault
	met     int           // number of the first operation that the fault affected, or 0
	gate    chan struct{} // closed by Release
	hanging bool

	// replayed caches the result of applying the first replayedTo operations to base. This helps
	// because tests usually request crashes in ascending order.
	replayed   *tree
	replayedTo int
}

const plenty = 1 << 40

func newVolume(id uint32, base *tree) *volume {
	return &volume{id: id, base: base, live: base.clone(), free: plenty}
}

// do records and executes an operation, applying the current fault if it matches.
func (v *volume) do(o *operation) (*node, syscall.Errno) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.journal = append(v.journal, o)
	v.trace = append(v.trace, v.live.describe(o))
	if f := v.fault; f.meets(len(v.journal), o.kind) && (f.Forever || v.met == 0) {
		if v.met == 0 {
			v.met = len(v.journal)
		}
		if f.Hang {
			return v.hang(o)
		}
		if f.Delay > 0 {
			v.mu.Unlock()
			time.Sleep(f.Delay)
			v.mu.Lock()
			return v.live.apply(o)
		}
		o.failed = true
		switch o.kind {
		case Fsync:
			o.kind = dropped
		case Write:
			o.data = o.data[:min(len(o.data), f.Torn*sectorSize)]
		}
		_, _ = v.live.apply(o)
		if f.Err == 0 {
			return nil, syscall.EIO
		}
		return nil, f.Err
	}
	return v.live.apply(o)
}

// note records and executes an internal operation, which no fault affects. The caller holds mu.
func (v *volume) note(o *operation) {
	v.journal = append(v.journal, o)
	v.trace = append(v.trace, v.live.describe(o))
	_, _ = v.live.apply(o)
}

func (f *Fault) meets(n int, k Kind) bool {
	return f.At > 0 && n >= f.At && (f.Only == 0 || f.Only == k) && (f.Err != syscall.ENOSPC || k.allocates()) && (f.Delay == 0 || k == Fsync)
}

// hang waits for Release and then executes the operation. The journal records the operation at the
// point where it finally executes.
func (v *volume) hang(o *operation) (*node, syscall.Errno) {
	at := len(v.journal) - 1
	v.journal[at] = &operation{kind: o.kind, ino: o.ino, failed: true} // a placeholder without effect
	v.hanging = true
	gate := v.gate
	v.mu.Unlock()
	<-gate
	v.mu.Lock()
	v.hanging = false
	v.journal = append(v.journal, o)
	v.trace = append(v.trace, v.live.describe(o))
	return v.live.apply(o)
}

func (v *volume) plan(f Fault) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.release() // unblock operations of the previous fault
	v.fault, v.met, v.gate = f, 0, make(chan struct{})
}

func (v *volume) release() {
	if v.gate != nil {
		close(v.gate)
		v.gate = nil
	}
	v.fault.Hang = false
}

// copy returns a copy of the current tree, including which parts are durable.
func (v *volume) copy() *tree {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.live.clone()
}

// crash returns the tree that a power loss after the first n operations leaves. A negative n means
// all operations.
func (v *volume) crash(n int, seed uint64) *tree {
	v.mu.Lock()
	defer v.mu.Unlock()
	if n < 0 || n > len(v.journal) {
		n = len(v.journal)
	}
	if v.replayed == nil || v.replayedTo > n {
		v.replayed, v.replayedTo = v.base.clone(), 0
	}
	for ; v.replayedTo < n; v.replayedTo++ {
		_, _ = v.replayed.apply(v.journal[v.replayedTo])
	}
	t := v.replayed.clone()
	t.crash(seed)
	return t
}

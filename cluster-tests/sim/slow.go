//go:build linux

package sim

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/node"
)

// hardware describes the latencies of a simulated machine. The delays are added to Raft's calls to
// its log store, stable store and state machine, so the node's own disk monitoring does not see
// them.
type hardware struct {
	// sync is the mean duration of a disk sync. One sync in a hundred is a hiccup, which takes a
	// random time instead; the field hiccup is its maximum duration.
	sync, hiccup time.Duration
	// apply is the mean time that it takes to apply a batch of committed entries.
	apply time.Duration
}

// slow returns a function that wraps a node's components with the machine's latencies. Part of each
// delay comes before the call and part after it. A kill can therefore hit both a write that is not
// on disk yet and one that is on disk but not yet acknowledged.
//
// late holds an extra delay for each sync, in nanoseconds.
func slow(p *simnet.Process, hw hardware, late *atomic.Int64, seed uint64) func(node.Parts) node.Parts {
	d := &delays{process: p, late: late, rand: rand.New(rand.NewPCG(seed, 0x64656c6179))}
	return func(parts node.Parts) node.Parts {
		parts.Log = &slowLog{parts.Log, d, hw}
		parts.Stable = &slowStable{parts.Stable, d, hw}
		parts.FSM = &slowFSM{parts.FSM, d, hw}
		return parts
	}
}

// delays generates random delays. A delay does not end while the process is paused.
type delays struct {
	process *simnet.Process
	late    *atomic.Int64
	mu      sync.Mutex
	rand    *rand.Rand // guarded by mu
}

func (d *delays) draw(mean, hiccup time.Duration) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if hiccup > 0 && d.rand.IntN(100) == 0 {
		return time.Duration(d.rand.Int64N(int64(hiccup)))
	}
	return time.Duration(d.rand.ExpFloat64() * float64(mean))
}

// around generates a delay and runs call at a random point within it.
func (d *delays) around(mean, hiccup time.Duration, call func()) {
	whole := d.draw(mean, hiccup)
	before := time.Duration(0)
	if whole > 0 {
		before = d.draw(whole/2, 0)
	}
	time.Sleep(min(before, whole))
	d.process.WaitWhilePaused()
	call()
	time.Sleep(whole - min(before, whole))
	d.process.WaitWhilePaused()
}

// sync runs call with the latency of one disk sync.
func (d *delays) sync(hw hardware, call func()) {
	d.around(hw.sync, hw.hiccup, call)
	time.Sleep(time.Duration(d.late.Load()))
}

type slowLog struct {
	raft.LogStore
	d  *delays
	hw hardware
}

// IsMonotonic implements raft.MonotonicLogStore.
func (l *slowLog) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// StoreLog implements raft.LogStore.
func (l *slowLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (l *slowLog) StoreLogs(logs []*raft.Log) (err error) {
	l.d.sync(l.hw, func() { err = l.LogStore.StoreLogs(logs) })
	return err
}

// DeleteRange implements raft.LogStore.
func (l *slowLog) DeleteRange(first, last uint64) (err error) {
	l.d.sync(l.hw, func() { err = l.LogStore.DeleteRange(first, last) })
	return err
}

type slowStable struct {
	raft.StableStore
	d  *delays
	hw hardware
}

// Set implements raft.StableStore.
func (s *slowStable) Set(key, value []byte) (err error) {
	s.d.sync(s.hw, func() { err = s.StableStore.Set(key, value) })
	return err
}

// SetUint64 implements raft.StableStore.
func (s *slowStable) SetUint64(key []byte, value uint64) (err error) {
	if now, err := s.GetUint64(key); err == nil && now == value {
		return s.StableStore.SetUint64(key, value) // an unchanged value needs no sync
	}
	s.d.sync(s.hw, func() { err = s.StableStore.SetUint64(key, value) })
	return err
}

type slowFSM struct {
	node.FSM
	d  *delays
	hw hardware
}

// ApplyBatch implements raft.BatchingFSM.
func (f *slowFSM) ApplyBatch(logs []*raft.Log) (results []any) {
	f.d.around(f.hw.apply, 0, func() { results = f.FSM.ApplyBatch(logs) })
	return results
}

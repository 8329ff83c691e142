package wake

import (
	"context"
	"math"
	"sync"

	"golang.org/x/sync/semaphore"
)

// Mutex is like sync.RWMutex, but blocks on a channel. Use it for a lock that is held during a wait for
// the network, the Raft log or a timer. Under testing/synctest, a goroutine that waits for a sync.Mutex
// stops virtual time, so the holder's wait would never end. The zero value is unlocked.
type Mutex struct {
	once   sync.Once
	shares *semaphore.Weighted
}

func (m *Mutex) semaphore() *semaphore.Weighted {
	m.once.Do(func() { m.shares = semaphore.NewWeighted(math.MaxInt64) })
	return m.shares
}

// Lock locks m exclusively. Acquire cannot fail, because its context is never canceled.
func (m *Mutex) Lock() { _ = m.semaphore().Acquire(context.Background(), math.MaxInt64) }

// TryLock locks m exclusively if it is free, and reports whether it was.
func (m *Mutex) TryLock() bool { return m.semaphore().TryAcquire(math.MaxInt64) }

// Unlock undoes Lock or TryLock.
func (m *Mutex) Unlock() { m.semaphore().Release(math.MaxInt64) }

// RLock locks m for reading.
func (m *Mutex) RLock() { _ = m.semaphore().Acquire(context.Background(), 1) }

// RUnlock undoes RLock.
func (m *Mutex) RUnlock() { m.semaphore().Release(1) }

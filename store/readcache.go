package store

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// cacheAfter is how many reads a transaction of the file serves before any is cached: a node
	// with few readers gains nothing for the memory.
	cacheAfter = 1024
	// cacheBytes bounds a cache. A record counts with cacheOverhead beside its text.
	cacheBytes    = 8 << 20
	cacheOverhead = 192
	// cacheLargest bounds a record: for a larger one the way through the file is the least of the cost.
	cacheLargest = 4 << 10
)

// readCache holds records that were read from one transaction of a state file, and verified. It saves
// a read two descents of the tree and the checksums of their pages. What a transaction holds never
// changes, so no record is ever invalidated: a later transaction gets a cache of its own.
type readCache struct {
	tx     int
	misses atomic.Int64
	used   atomic.Bool // since trimCache has looked
	bytes  atomic.Int64

	mu      sync.RWMutex
	records map[string]command.Record // guarded by mu
}

// cache returns the cache of the transaction, nil when a later one has been read from.
func (t *fileTx) cache() *readCache {
	for id := int(t.shared.pages.tx); ; {
		switch c := t.file.cache.Load(); {
		case c == nil || c.tx < id:
			t.file.cache.CompareAndSwap(c, &readCache{tx: id})
		case c.tx == id:
			return c
		default:
			return nil
		}
	}
}

func (c *readCache) get(key string) (rec command.Record, ok bool) {
	if c == nil {
		return rec, false
	}
	if !c.used.Load() {
		c.used.Store(true)
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	rec, ok = c.records[key]
	return rec, ok
}

// add offers a record that shares no memory with the file.
func (c *readCache) add(rec command.Record) {
	size := int64(len(rec.Key) + len(rec.Session) + len(rec.Value))
	if c == nil || size > cacheLargest || c.misses.Add(1) <= cacheAfter || c.bytes.Add(size+cacheOverhead) > cacheBytes {
		return
	}
	rec.Key = strings.Clone(rec.Key) // the caller's may be part of a large request
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.records == nil {
		c.records = map[string]command.Record{}
	}
	c.records[rec.Key] = rec
}

// trimCache drops a cache that nobody has read since the last call, and a full one, so that the keys
// that are popular now get in.
func (f *stateFile) trimCache() {
	if c := f.cache.Load(); c != nil && (!c.used.Swap(false) || c.bytes.Load() > cacheBytes) {
		f.cache.CompareAndSwap(c, nil)
	}
}

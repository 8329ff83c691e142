package store

import (
	"bytes"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// cacheAfter is the number of reads that a file transaction serves before caching starts. A
	// node with few readers would gain nothing from the memory.
	cacheAfter = 1024
	// cacheBytes limits the size of a cache. Each record counts with cacheOverhead bytes in
	// addition to its contents.
	cacheBytes    = 8 << 20
	cacheOverhead = 192
	// cacheLargest is the size of the largest cached record. For larger records, the lookup in the
	// file is only a small part of the cost.
	cacheLargest = 4 << 10
)

// readCache holds verified records from one transaction of a state file. A hit saves two tree
// descents and their page checksums. The contents of a transaction never change, so entries are
// never invalidated. A later transaction gets a new cache instead.
type readCache struct {
	tx     int
	misses atomic.Int64
	used   atomic.Bool // read since the last trimCache
	bytes  atomic.Int64

	mu      sync.RWMutex
	records map[string]command.Record // guarded by mu
}

// cache returns the transaction's cache, or nil if a later transaction already has one.
func (t *fileTx) cache() *readCache {
	for id := int(t.shared.pages.TxID); ; {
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

// cache returns the cache of the view's transaction, or nil if the view must not use one.
func (v *View) cache() *readCache {
	if v.limit > 0 || v.file == nil {
		return nil
	}
	return v.file.cache()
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

// add caches a copy of rec if the limits allow it. The original may be part of the file, of a large
// request or of an arena.
func (c *readCache) add(rec command.Record) {
	if c.admits(&rec) {
		rec.Key, rec.Value = strings.Clone(rec.Key), bytes.Clone(rec.Value)
		c.put(rec)
	}
}

func (c *readCache) isFull() bool { return c != nil && c.bytes.Load() > cacheBytes }

// admits counts a miss, and reserves room for rec if the limits allow it.
func (c *readCache) admits(rec *command.Record) bool {
	size := int64(len(rec.Key) + len(rec.Session) + len(rec.Value))
	return c != nil && size <= cacheLargest && c.misses.Add(1) > cacheAfter && c.bytes.Add(size+cacheOverhead) <= cacheBytes
}

func (c *readCache) put(rec command.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.records == nil {
		c.records = map[string]command.Record{}
	}
	c.records[rec.Key] = rec
}

// trimCache drops the cache if it has not been read since the last call. It also drops a full
// cache, so that the keys that are popular now can enter.
func (f *stateFile) trimCache() {
	if c := f.cache.Load(); c != nil && (!c.used.Swap(false) || c.isFull()) {
		f.cache.CompareAndSwap(c, nil)
	}
}

package statefile

import (
	"bytes"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// CacheAfter is the number of reads that a file transaction serves before caching starts. A
	// node with few readers would gain nothing from the memory.
	CacheAfter = 1024
	// CacheBytes limits the size of a cache. Each record counts with cacheOverhead bytes in
	// addition to its contents.
	CacheBytes    = 8 << 20
	cacheOverhead = 192
	// CacheLargest is the size of the largest cached record. For larger records, the lookup in the
	// file is only a small part of the cost.
	CacheLargest = 4 << 10
)

// ReadCache holds verified records from one transaction of a state file. A hit saves two tree
// descents and their page checksums. The contents of a transaction never change, so entries are
// never invalidated. A later transaction gets a new cache instead.
type ReadCache struct {
	tx     int
	misses atomic.Int64
	used   atomic.Bool // read since the last TrimCache
	Bytes  atomic.Int64

	mu      sync.RWMutex
	Records map[string]command.Record // guarded by mu
}

// Cache returns the transaction's cache, or nil if a later transaction already has one.
func (t *Tx) Cache() *ReadCache {
	for id := int(t.shared.pages.TxID); ; {
		switch c := t.File.Cache.Load(); {
		case c == nil || c.tx < id:
			t.File.Cache.CompareAndSwap(c, &ReadCache{tx: id})
		case c.tx == id:
			return c
		default:
			return nil
		}
	}
}

// Get returns the cached record of key. c may be nil.
func (c *ReadCache) Get(key string) (rec command.Record, ok bool) {
	if c == nil {
		return rec, false
	}
	if !c.used.Load() {
		c.used.Store(true)
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	rec, ok = c.Records[key]
	return rec, ok
}

// Add caches a copy of rec if the limits allow it. The original may be part of the file, of a large
// request or of an arena.
func (c *ReadCache) Add(rec command.Record) {
	if c.Admits(&rec) {
		rec.Key, rec.Value = strings.Clone(rec.Key), bytes.Clone(rec.Value)
		c.Put(rec)
	}
}

// IsFull reports whether the cache has reached CacheBytes.
func (c *ReadCache) IsFull() bool { return c != nil && c.Bytes.Load() > CacheBytes }

// Admits counts a miss, and reserves room for rec if the limits allow it.
func (c *ReadCache) Admits(rec *command.Record) bool {
	size := int64(len(rec.Key) + len(rec.Session) + len(rec.Value))
	return c != nil && size <= CacheLargest && c.misses.Add(1) > CacheAfter && c.Bytes.Add(size+cacheOverhead) <= CacheBytes
}

// Put stores rec without copying it, after Admits has accepted it.
func (c *ReadCache) Put(rec command.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Records == nil {
		c.Records = map[string]command.Record{}
	}
	c.Records[rec.Key] = rec
}

// TrimCache drops the cache if it has not been read since the last call. It also drops a full
// cache, so that the keys that are popular now can enter.
func (f *File) TrimCache() {
	if c := f.Cache.Load(); c != nil && (!c.used.Swap(false) || c.IsFull()) {
		f.Cache.CompareAndSwap(c, nil)
	}
}

package store

import (
	"bytes"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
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

// recordScanner reads the records of a scan, through the cache where that is possible.
type recordScanner struct {
	v      *View
	cache  *readCache // may be nil
	values arena
	change schema.Change // holds the last record that was read
}

func (v *View) recordScanner() *recordScanner {
	s := &recordScanner{v: v}
	if v.limit == 0 && v.file != nil {
		s.cache = v.file.cache()
	}
	if s.cache.isFull() { // The misses of a long scan would cost more than its hits save.
		s.cache = nil
	}
	return s
}

// read returns the record that l refers to, which the next call overwrites. The key need be valid only during
// the call. The cache and the key's deadline apply only if l is the key's newest change.
func (s *recordScanner) read(key string, l *located, newest bool) (rec *command.Record, err error) {
	switch rec = &s.change.Rec; {
	case l.change != nil:
		*rec = l.change.Rec
	case newest && s.cache != nil:
		err = s.loadThroughCache(key, l.at)
	default:
		err = s.load(key, l.at)
	}
	if err == nil && newest {
		err = s.v.addExpiry(rec)
	}
	return rec, err
}

func (s *recordScanner) load(key string, at schema.Position) error {
	err := s.v.loadRecord(at, strings.Clone(key), &s.change)
	if err == nil {
		s.v.ownValue(&s.change.Rec, &s.values)
	}
	return err
}

func (s *recordScanner) loadThroughCache(key string, at schema.Position) error {
	rec, cached := &s.change.Rec, false
	if *rec, cached = s.cache.get(key); cached {
		return nil
	}
	err := s.load(key, at)
	if err == nil && s.cache.admits(rec) { // Unlike in add, the key is a copy already.
		own := *rec
		own.Value = bytes.Clone(rec.Value)
		s.cache.put(own)
	}
	return err
}

// trimCache drops the cache if it has not been read since the last call. It also drops a full
// cache, so that the keys that are popular now can enter.
func (f *stateFile) trimCache() {
	if c := f.cache.Load(); c != nil && (!c.used.Swap(false) || c.isFull()) {
		f.cache.CompareAndSwap(c, nil)
	}
}

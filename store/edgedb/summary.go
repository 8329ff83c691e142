package edgedb

import (
	"strings"
	"sync"
)

// maxSummaries is the number of summaries that a reader keeps.
const maxSummaries = 64

// summaries caches the results of scans over whole prefixes. Every listing needs the revision of its prefix, and
// an edge's keys are read far more often than they change. A reader's records never change, so no entry is invalidated.
type summaries struct {
	mu    sync.Mutex
	known map[summaryKey]prefixSummary
}

// summaryKey holds everything besides the records that a summary depends on.
type summaryKey struct {
	prefix                  string
	revision, oldest, limit uint64
	ofSize                  bool
}

// prefixSummary is the size of a prefix, or the revision of its last change.
type prefixSummary struct{ keys, bytes, last uint64 }

// summarize returns the cached summary, or calls scan to compute it.
func (v *View) summarize(key summaryKey, scan func(*prefixSummary) error) (prefixSummary, error) {
	c := &v.s.reader.summaries
	cacheable := !v.closed && v.s.served.Covers(key.prefix)
	c.mu.Lock()
	cached, ok := c.known[key]
	c.mu.Unlock()
	if ok && cacheable {
		return cached, nil
	}
	var sum prefixSummary
	if err := scan(&sum); err != nil || !cacheable {
		return sum, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.known == nil || len(c.known) == maxSummaries {
		c.known = map[summaryKey]prefixSummary{}
	}
	key.prefix = strings.Clone(key.prefix) // it may be part of a large request
	c.known[key] = sum
	return sum, nil
}

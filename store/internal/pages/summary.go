package pages

import (
	"bytes"
	"sync"

	"github.com/holdfast-db/holdfast/store/boltfile"
)

// Every blocking query on a prefix needs the prefix's key count, size or last revision, however
// many keys it has. The summary of the subtree below each page is therefore computed once and
// cached until that page is overwritten. A change replaces only the pages on the path to its key,
// so most summaries stay valid.

// Summary aggregates the pointers of a range of keys.
type Summary struct {
	Newest uint64 // highest revision
	Keys   uint64
	Bytes  uint64 // total size of the keys and values
}

func (t *Summary) add(o Summary) {
	t.Newest = max(t.Newest, o.Newest)
	t.Keys += o.Keys
	t.Bytes += o.Bytes
}

// maxLeafSummaries limits the number of leaves whose summary is cached. Branches need no limit,
// because they are about a hundred times fewer.
const maxLeafSummaries = 1 << 16

// summaryCache holds the summaries that have been computed for pages in use.
type summaryCache struct {
	mu               sync.Mutex
	leaves, branches map[uint64]Summary
}

func (p *summaryCache) get(id uint64) (t Summary, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t, ok = p.branches[id]; !ok {
		t, ok = p.leaves[id]
	}
	return t, ok
}

// put stores the summary of a page. When the cache has too many leaves, it forgets all of them.
// That costs little, because a leaf is needed again only after its branch has changed.
func (p *summaryCache) put(id uint64, leaf bool, t Summary) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leaves == nil {
		p.leaves, p.branches = map[uint64]Summary{}, map[uint64]Summary{}
	}
	if !leaf {
		p.branches[id] = t
		return
	}
	if len(p.leaves) >= maxLeafSummaries {
		clear(p.leaves)
	}
	p.leaves[id] = t
}

// drop forgets the summary of a page that has been overwritten.
func (p *summaryCache) drop(id uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.leaves, id)
	delete(p.branches, id)
}

func (p *summaryCache) dropAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leaves, p.branches = nil, nil
}

// CachedSummaries returns the number of pages whose summary is cached.
func (s *Checksums) CachedSummaries() int {
	s.summaries.mu.Lock()
	defer s.summaries.mu.Unlock()
	return len(s.summaries.leaves) + len(s.summaries.branches)
}

// Summarize aggregates the records in the key range [from, to) of the table whose root page is
// root. A nil bound is open. The last argument is a function that returns the summary of one
// record. Its results are cached, so all calls for a table must pass the same function.
func (v *View) Summarize(root uint64, from, to []byte, of func(k, v []byte) (Summary, error)) (Summary, error) {
	return v.summarize(root, of, from, to, 0)
}

// summarize aggregates the keys in the range [from, to) below page id. A nil bound is open.
func (v *View) summarize(id uint64, of func(k, v []byte) (Summary, error), from, to []byte, depth int) (sum Summary, err error) {
	// Cache only pages that are marked as used. Any other page is either new and not yet recorded,
	// or already freed and visible only to this transaction.
	whole := from == nil && to == nil && v.sums.table.Load().used.has(id)
	if whole {
		if t, ok := v.sums.summaries.get(id); ok {
			return t, nil
		}
	}

	p, err := v.node(id)
	if err != nil {
		return sum, err
	}
	if depth > boltfile.MaxDepth {
		return sum, v.corrupt(id, "is part of a reference cycle")
	}
	if from != nil && !p.Search(from) {
		return sum, v.corrupt(id, "is malformed")
	}

	for first := p.At; p.At < p.Count; p.At++ {
		if to != nil && (p.Leaf || p.At > first) && bytes.Compare(p.Key(p.At), to) >= 0 {
			break
		}
		var t Summary
		if p.Leaf {
			if k, value := current(&p); !IsMark(k, value) {
				t, err = of(k, value)
			}
		} else {
			least, limit := from, to
			if p.At > first {
				least = nil
			}
			if limit != nil && p.At+1 < p.Count && bytes.Compare(p.Key(p.At+1), to) <= 0 {
				limit = nil
			}
			t, err = v.summarize(p.Child(p.At), of, least, limit, depth+1)
		}
		if err != nil {
			return sum, err
		}
		sum.add(t)
	}

	if whole {
		v.sums.summaries.put(id, p.Leaf, sum)
	}
	return sum, nil
}

package store

import (
	"runtime/debug"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/store/boltfile"
)

// Every blocking query on a prefix needs the prefix's key count, size or last revision, however
// many keys it has. The summary of the subtree below each page is therefore computed once and
// cached until that page is overwritten. A change replaces only the pages on the path to its key,
// so most summaries stay valid.

// Summary aggregates the pointers of a range of keys.
type pagesSummary struct {
	Newest uint64 // highest revision
	Keys   uint64
	Bytes  uint64 // total size of the keys and values
}

func (t *pagesSummary) add(o pagesSummary) {
	t.Newest = max(t.Newest, o.Newest)
	t.Keys += o.Keys
	t.Bytes += o.Bytes
}

// summaryCache holds the summaries that have been computed for pages in use.
type summaryCache struct {
	mu     sync.Mutex
	byPage map[uint64]pagesSummary
}

func (p *summaryCache) get(id uint64) (t pagesSummary, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t, ok = p.byPage[id]
	return t, ok
}

func (p *summaryCache) put(id uint64, t pagesSummary) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byPage == nil {
		p.byPage = map[uint64]pagesSummary{}
	}
	p.byPage[id] = t
}

// drop forgets the summary of a page that has been overwritten.
func (p *summaryCache) drop(id uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byPage, id)
}

func (p *summaryCache) dropAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.byPage = nil
}

// summarize aggregates the keys in the range [from, to) below page id. A nil bound is open.
func (v *pagesView) summarize(id uint64, deleted bool, from, to []byte, depth int) (sum pagesSummary, err error) {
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
		return sum, v.corrupt(id, "leads to itself")
	}
	if from != nil {
		p.search(from)
	}
	for first := p.at; p.at < p.n; p.at++ {
		if to != nil && (p.leaf || p.at > first) && schemaStringOf(p.key(p.at)) >= schemaStringOf(to) {
			break
		}
		var t pagesSummary
		if p.leaf {
			t, err = p.tally(deleted)
		} else {
			least, limit := from, to
			if p.at > first {
				least = nil
			}
			if limit != nil && p.at+1 < p.n && schemaStringOf(p.key(p.at+1)) <= schemaStringOf(to) {
				limit = nil
			}
			t, err = v.summarize(p.child(p.at), deleted, least, limit, depth+1)
		}
		if err != nil {
			return sum, err
		}
		sum.add(t)
	}
	if whole {
		v.sums.summaries.put(id, sum)
	}
	return sum, nil
}

// summarizeKey and summarizeTomb return the summary of one record of the keys table and the tombs
// table.
func (p *node) tally(deleted bool) (pagesSummary, error) {
	k, b := p.item()
	if pagesIsMark(k, b) {
		return pagesSummary{}, nil
	}
	ptr, err := schemaDecodePointerIn(deleted, k, b)
	return pagesSummary{Newest: ptr.At.Rev, Keys: 1, Bytes: uint64(len(k)) + ptr.Size}, err
}

// summarize aggregates the records of a table whose keys start with prefix.
func (t *fileTx) summarize(table []byte, prefix string) (sum pagesSummary, err error) {
	defer pagesRecover(debug.SetPanicOnFault(true), &err)
	root, err := t.root(table)
	if err != nil {
		return sum, err
	}
	from, to := schemaBytesOf(prefix), prefixEnd(prefix)
	if prefix == "" {
		from = nil
	}
	return t.shared.pages.summarize(root, string(table) == string(schemaBucketTombs), from, to, 0)
}

// prefixEnd returns the lowest key that is greater than all keys with the prefix, or nil if there
// is none.
func prefixEnd(prefix string) []byte {
	for n := len(prefix); n > 0; n-- {
		if prefix[n-1] < 0xff {
			return append([]byte(prefix[:n-1]), prefix[n-1]+1)
		}
	}
	return nil
}

// under calls fn for each key under prefix in the memtable, until fn returns false.
func (l *memtable) under(prefix string, fn func(key string, c *schemaChange) bool) {
	if l == nil {
		return
	}
	l.keys.Ascend(prefix, func(key string, c *schemaChange) bool {
		return strings.HasPrefix(key, prefix) && fn(key, c)
	})
}

// newest returns the memtable's last change of any key under prefix, or nil. It checks the most
// recent changes first, which succeeds for a busy prefix. Otherwise it visits the keys under the
// prefix, of which there are then usually few.
func (l *memtable) newest(prefix string) (last *schemaChange) {
	if l == nil {
		return nil
	}
	for i := len(l.history) - 1; i >= max(len(l.history)-walkSteps, 0); i-- {
		if c := l.history[i]; c.Table == schemaTableKV && strings.HasPrefix(c.Rec.Key, prefix) {
			return c
		}
	}
	l.under(prefix, func(_ string, c *schemaChange) bool {
		if last == nil || last.At.Less(c.At) {
			last = c
		}
		return true
	})
	return last
}

// newestUnder returns the last revision at which a key under prefix was changed or deleted, or 0 if
// none is known. ok is false if the caller must scan the keys to find out.
func (o *overlay) newestUnder(prefix string) (rev uint64, ok bool) {
	if o.limit > 0 {
		return 0, false
	}
	for _, l := range [...]*memtable{o.top, o.under} {
		if c := l.newest(prefix); c != nil {
			return c.At.Rev, !o.isCompactedDelete(inMemory(c))
		}
	}
	t, err := o.tx()
	if err != nil {
		return 0, false
	}
	keys, err := t.summarize(schemaBucketKeys, prefix)
	if err != nil {
		return 0, false
	}
	tombs, err := t.summarize(schemaBucketTombs, prefix)
	if err != nil {
		return 0, false
	}
	if tombs.Newest < o.oldest {
		tombs.Newest = 0 // all of these deletes are compacted
	}
	return max(keys.Newest, tombs.Newest), true
}

// sizeUnder returns the number of keys under prefix and their total size, including values. ok is
// false if the caller must scan the keys, or if a scan is cheaper.
func (o *overlay) sizeUnder(prefix string) (keys, bytes uint64, ok bool) {
	if o.limit > 0 {
		return 0, 0, false
	}
	t, err := o.tx()
	if err != nil {
		return 0, 0, false
	}
	sum, err := t.summarize(schemaBucketKeys, prefix)
	if err != nil {
		return 0, 0, false
	}
	lookups := sum.Keys/stepsPerLookup + 1
	for _, l := range [...]*memtable{o.top, o.under} {
		l.under(prefix, func(key string, c *schemaChange) bool {
			if lookups--; lookups == 0 {
				return false
			}
			if l == o.under {
				if _, hidden := o.top.get(key); hidden {
					return true
				}
			}
			var filed schemaPointer
			var there bool
			if filed, there, err = t.find(key, false); err != nil {
				return false
			}
			if there {
				sum.Keys--
				sum.Bytes -= uint64(len(key)) + filed.Size
			}
			if !c.Deleted {
				sum.Keys++
				sum.Bytes += uint64(len(key) + len(c.Rec.Value))
			}
			return true
		})
		if err != nil || lookups == 0 {
			return 0, 0, false
		}
	}
	return sum.Keys, sum.Bytes, true
}

// stepsPerLookup is the number of scan steps that take as long as one key lookup.
const stepsPerLookup = 16

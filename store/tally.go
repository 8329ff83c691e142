package store

import (
	"runtime/debug"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/store/boltfile"
)

// How many keys a folder has, how large they are and when one was last changed is asked of
// folders of any size, by each client that waits for one. So what is below a page of the
// table of keys is counted once, and kept until another page takes its place: a change makes
// new pages on the way to its key only.

// tally is what the pointers below a page say together.
type tally struct {
	newest uint64 // the last revision
	keys   uint64
	bytes  uint64 // of keys and values
}

func (t *tally) add(o tally) {
	t.newest = max(t.newest, o.newest)
	t.keys += o.keys
	t.bytes += o.bytes
}

// pageTallies are the tallies of pages in use, as far as anybody has asked for them.
type pageTallies struct {
	mu sync.Mutex
	of map[uint64]tally
}

func (p *pageTallies) get(id uint64) (t tally, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t, ok = p.of[id]
	return t, ok
}

func (p *pageTallies) put(id uint64, t tally) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.of == nil {
		p.of = map[uint64]tally{}
	}
	p.of[id] = t
}

// drop forgets a page that something else is written to.
func (p *pageTallies) drop(id uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.of, id)
}

func (p *pageTallies) dropAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.of = nil
}

// tally counts the keys from one on and below another in the table below a page; nil is the
// end on either side. deleted says which of the two tables of keys it is.
func (v *pageView) tally(id uint64, deleted bool, from, to []byte, depth int) (sum tally, err error) {
	// One that is not in use is new and not taken in yet, or gone and open to this
	// transaction only.
	whole := from == nil && to == nil && v.sums.table.Load().used.has(id)
	if whole {
		if t, ok := v.sums.tallies.get(id); ok {
			return t, nil
		}
	}
	p, err := v.place(id)
	if err != nil {
		return sum, err
	}
	if depth > boltfile.MaxDepth {
		return sum, v.damaged(id, "leads to itself")
	}
	if from != nil {
		p.search(from)
	}
	for first := p.at; p.at < p.n; p.at++ {
		if to != nil && (p.leaf || p.at > first) && textOf(p.key(p.at)) >= textOf(to) {
			break
		}
		var t tally
		if p.leaf {
			t, err = p.tally(deleted)
		} else {
			least, limit := from, to
			if p.at > first {
				least = nil
			}
			if limit != nil && p.at+1 < p.n && textOf(p.key(p.at+1)) <= textOf(to) {
				limit = nil
			}
			t, err = v.tally(p.child(p.at), deleted, least, limit, depth+1)
		}
		if err != nil {
			return sum, err
		}
		sum.add(t)
	}
	if whole {
		v.sums.tallies.put(id, sum)
	}
	return sum, nil
}

// tally is that of the key a leaf stands at.
func (p *place) tally(deleted bool) (tally, error) {
	k, b := p.item()
	if isMark(k, b) {
		return tally{}, nil
	}
	ptr, err := decodePointerIn(deleted, k, b)
	return tally{newest: ptr.at.rev, keys: 1, bytes: uint64(len(k)) + ptr.size}, err
}

// tally counts what a table has under a prefix.
func (t *fileTx) tally(table []byte, prefix string) (sum tally, err error) {
	defer caught(debug.SetPanicOnFault(true), &err)
	root, err := t.root(table)
	if err != nil {
		return sum, err
	}
	from, to := bytesOf(prefix), prefixEnd(prefix)
	if prefix == "" {
		from = nil
	}
	return t.shared.pages.tally(root, string(table) == string(bucketTombs), from, to, 0)
}

// prefixEnd is the first key behind all that begin with a prefix; nil when there is none.
func prefixEnd(prefix string) []byte {
	for n := len(prefix); n > 0; n-- {
		if prefix[n-1] < 0xff {
			return append([]byte(prefix[:n-1]), prefix[n-1]+1)
		}
	}
	return nil
}

// under calls fn for each key of the memtable under a prefix, until it returns false.
func (l *memtable) under(prefix string, fn func(key string, c *change) bool) {
	if l == nil {
		return
	}
	l.keys.Ascend(prefix, func(key string, c *change) bool {
		return strings.HasPrefix(key, prefix) && fn(key, c)
	})
}

// newest is the last change of a key under a prefix, nil when there is none. Where much changes
// it is among the last ones; else few keys are there.
func (l *memtable) newest(prefix string) (last *change) {
	if l == nil {
		return nil
	}
	for i := len(l.history) - 1; i >= max(len(l.history)-walkSteps, 0); i-- {
		if c := l.history[i]; c.table == tableKV && strings.HasPrefix(c.rec.Key, prefix) {
			return c
		}
	}
	l.under(prefix, func(_ string, c *change) bool {
		if last == nil || last.at.less(c.at) {
			last = c
		}
		return true
	})
	return last
}

// newestUnder is the last revision at which a key under the prefix was changed or deleted, 0
// when nothing is known of any. ok is false when only a walk over all of them can tell.
func (o *overlay) newestUnder(prefix string) (rev uint64, ok bool) {
	if o.limit > 0 {
		return 0, false
	}
	for _, l := range [...]*memtable{o.top, o.under} {
		if c := l.newest(prefix); c != nil {
			return c.at.rev, !o.forgotten(inMemory(c))
		}
	}
	t, err := o.tx()
	if err != nil {
		return 0, false
	}
	keys, err := t.tally(bucketKeys, prefix)
	if err != nil {
		return 0, false
	}
	tombs, err := t.tally(bucketTombs, prefix)
	if err != nil {
		return 0, false
	}
	if tombs.newest < o.oldest {
		tombs.newest = 0 // all of them are forgotten
	}
	return max(keys.newest, tombs.newest), true
}

// sizeUnder is how many keys there are under the prefix, and their bytes with their values.
// ok is false when only a walk over all of them can tell, or that is cheaper.
func (o *overlay) sizeUnder(prefix string) (keys, bytes uint64, ok bool) {
	if o.limit > 0 {
		return 0, 0, false
	}
	t, err := o.tx()
	if err != nil {
		return 0, 0, false
	}
	sum, err := t.tally(bucketKeys, prefix)
	if err != nil {
		return 0, 0, false
	}
	lookups := sum.keys/stepsPerLookup + 1
	for _, l := range [...]*memtable{o.top, o.under} {
		l.under(prefix, func(key string, c *change) bool {
			if lookups--; lookups == 0 {
				return false
			}
			if l == o.under {
				if _, hidden := o.top.get(key); hidden {
					return true
				}
			}
			var filed pointer
			var there bool
			if filed, there, err = t.find(key, false); err != nil {
				return false
			}
			if there {
				sum.keys--
				sum.bytes -= uint64(len(key)) + filed.size
			}
			if !c.deleted {
				sum.keys++
				sum.bytes += uint64(len(key) + len(c.rec.Value))
			}
			return true
		})
		if err != nil || lookups == 0 {
			return 0, 0, false
		}
	}
	return sum.keys, sum.bytes, true
}

// stepsPerLookup is how many steps of a scan take as long as finding one key.
const stepsPerLookup = 16

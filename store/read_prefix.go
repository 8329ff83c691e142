package store

import (
	"strings"

	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// under calls fn for each key under prefix in the memtable, until fn returns false.
func (l *memtable) under(prefix string, fn func(key string, c *schema.Change) bool) {
	if l == nil {
		return
	}
	l.keys.Ascend(prefix, func(key string, c *schema.Change) bool {
		return strings.HasPrefix(key, prefix) && fn(key, c)
	})
}

// newest returns the memtable's last change of any key under prefix, or nil. It first looks through
// the memtable's most recent changes, which quickly finds one if the prefix changes often.
// Otherwise it visits all of the memtable's keys under the prefix. A prefix that changes rarely
// usually has few keys there.
func (l *memtable) newest(prefix string) (last *schema.Change) {
	if l == nil {
		return nil
	}
	for i := len(l.history) - 1; i >= max(len(l.history)-walkSteps, 0); i-- {
		if c := l.history[i]; c.Table == schema.TableKV && strings.HasPrefix(c.Rec.Key, prefix) {
			return c
		}
	}
	l.under(prefix, func(_ string, c *schema.Change) bool {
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
			if o.isCompactedDelete(inMemory(c)) {
				return 0, false
			}
			return c.At.Rev, true
		}
	}
	t, err := o.tx()
	if err != nil {
		return 0, false
	}
	keys, err := t.Summarize(schema.BucketKeys, prefix)
	if err != nil {
		return 0, false
	}
	tombs, err := t.Summarize(schema.BucketTombs, prefix)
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
	sum, err := t.Summarize(schema.BucketKeys, prefix)
	if err != nil {
		return 0, 0, false
	}

	lookups := sum.Keys/stepsPerLookup + 1
	for _, l := range [...]*memtable{o.top, o.under} {
		l.under(prefix, func(key string, c *schema.Change) bool {
			if lookups--; lookups == 0 {
				return false
			}
			if l == o.under {
				if _, hidden := o.top.get(key); hidden {
					return true
				}
			}

			var filed schema.Pointer
			var there bool
			if filed, there, err = t.Find(key, false); err != nil {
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

package remotecopy

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"math"
	"strconv"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// These limits bound the cost of one query, and so how long it keeps a view of the node's state
// open.
const (
	// A part is a range of keys that one hash covers. It costs about 100 bytes on the wire if both
	// sides are equal, and a listing of its keys otherwise.
	partKeys  = 1024
	partBytes = 2 << 20
	pageParts = 16

	pageKeys  = 4096
	pageBytes = 1 << 20 // bytes of keys and values in one page
	readBytes = pageParts * partBytes
)

// Range selects the keys in the interval [From, Before). A bound is a key followed by a zero byte,
// so it falls just after that key. An empty bound means no limit. The zero byte distinguishes "no
// limit" from the bound for the empty key, which is a valid key that names the prefix itself.
type Range struct {
	From   string `json:",omitempty"`
	Before string `json:",omitempty"`
}

// boundAfter returns the Range bound that falls just after key.
func boundAfter(key string) string { return key + "\x00" }

func (r Range) endsBefore(key string) bool { return r.Before != "" && key >= r.Before }

// Query is one read of a snapshot. If none of Split, Match and Keys is set, it lists the keys in
// the range.
type Query struct {
	Range
	// Split requests the hashed parts that start at From. Match passes such parts from the other
	// store, and asks which of them have the same hash in this store.
	Split bool   `json:",omitempty"`
	Match []Part `json:",omitempty"`
	// NoFlags excludes flags from the hashes of parts.
	NoFlags bool `json:",omitempty"`
	// ListTTLs makes Match report each part as different that has a key with a TTL.
	ListTTLs bool `json:",omitempty"`
	// Keys requests the given keys, in the given order. An absent key is returned as an item with
	// Deleted set.
	Keys []string `json:",omitempty"`
	// Values requests values instead of their hashes.
	Values bool `json:",omitempty"`
	// Limit, if nonzero, is the maximum number of items.
	Limit int `json:",omitempty"`
}

// Page is the response to a Query.
type Page struct {
	Items []Item `json:"-"`
	// More is true if further items did not fit into the page.
	More  bool   `json:",omitempty"`
	Parts []Part `json:",omitempty"`
	Same  []bool `json:",omitempty"`
}

// Part is a range of keys with its key count and hash. It starts where the previous part ends.
// Before is empty in the last part of a store.
type Part struct {
	Before string `json:",omitempty"`
	Keys   uint64
	Sum    []byte
}

// table is a sorted set of keys that a Query can be evaluated on. The values that it returns are
// valid only until the next call.
type table interface {
	// scan calls fn for each item, starting at the given lower bound (inclusive), until fn returns
	// false.
	scan(from string, fn func(*Item) bool) error
	// get returns the item for key, with Deleted set if the key does not exist.
	get(key string) (Item, error)
}

// evaluate runs the query on t.
func (q *Query) evaluate(t table) (Page, error) {
	switch {
	case q.Split:
		return q.split(t)
	case len(q.Match) > 0:
		return q.match(t)
	}
	return q.list(t)
}

func (q *Query) list(t table) (p Page, err error) {
	var read, carried uint64
	add := func(it *Item) bool {
		n := len(p.Items)
		atLimit := n == q.Limit && n > 0
		p.More = n == pageKeys || atLimit || read >= readBytes || carried >= pageBytes
		if p.More {
			return false
		}
		own := *it
		if q.Values {
			own.Value = bytesutil.AppendLarge(nil, it.Value)
		} else if it.Size > 0 {
			sum := sha256.Sum256(it.Value)
			own.Value, own.Sum = nil, [16]byte(sum[:])
		}
		p.Items, read, carried = append(p.Items, own), read+it.bytes(), carried+uint64(len(own.Key)+len(own.Value))
		return true
	}
	if len(q.Keys) == 0 {
		err = t.scan(q.From, func(it *Item) bool { return !q.endsBefore(it.Key) && add(it) })
		return p, err
	}
	for _, key := range q.Keys {
		if it, err := t.get(key); err != nil || !add(&it) {
			return p, err
		}
	}
	return p, nil
}

func (q *Query) split(t table) (p Page, err error) {
	h := partHash{hash: sha256.New(), noFlags: q.NoFlags}
	err = t.scan(q.From, func(it *Item) bool {
		h.add(it)
		if h.full() {
			p.Parts = append(p.Parts, h.end(boundAfter(it.Key)))
		}
		return len(p.Parts) < pageParts
	})
	if len(p.Parts) < pageParts {
		p.Parts = append(p.Parts, h.end(""))
	}
	return p, err
}

// match compares the hashes in q.Match with those of the same ranges in t. It reads at most one
// part's worth of keys from each range, even if t has many more there.
func (q *Query) match(t table) (p Page, err error) {
	if len(q.Match) > pageParts {
		return p, command.ErrInvalidJob.With("the query has %d parts, but the limit is %d", len(q.Match), pageParts)
	}
	h, r := partHash{hash: sha256.New(), noFlags: q.NoFlags}, Range{Before: q.From}
	for _, theirs := range q.Match {
		r = Range{r.Before, theirs.Before}
		surplus := false
		if err := t.scan(r.From, func(it *Item) bool {
			if r.endsBefore(it.Key) {
				return false
			}
			if surplus = h.full() || (q.ListTTLs && it.TTL != 0); !surplus {
				h.add(it)
			}
			return !surplus
		}); err != nil {
			return p, err
		}
		p.Same = append(p.Same, bytes.Equal(h.end("").Sum, theirs.Sum) && !surplus)
	}
	return p, nil
}

// partHash computes the hash of a part: the first 16 bytes of the SHA-256 of all its items. Each
// item is encoded as follows, with numbers as uvarints:
//
//	length of key | key | flags | length of value | value
//
// An item that expires is preceded by lifetimeMark, its TTL and Held. Older releases do not hash those,
// which only causes its part to be listed.
type partHash struct {
	hash        hash.Hash
	noFlags     bool
	keys, bytes uint64
	head        []byte
}

// lifetimeMark cannot be mistaken for the length of a key.
const lifetimeMark = math.MaxUint64

func (h *partHash) add(it *Item) {
	flags := it.Flags
	if h.noFlags {
		flags = 0
	}
	h.head = h.head[:0]
	if it.expires() {
		h.head = binary.AppendUvarint(binary.AppendUvarint(h.head, lifetimeMark), uint64(it.TTL))
		h.head = strconv.AppendBool(h.head, it.Locked)
	}
	h.head = append(binary.AppendUvarint(h.head, uint64(len(it.Key))), it.Key...)
	h.head = binary.AppendUvarint(binary.AppendUvarint(h.head, flags), it.Size)
	h.hash.Write(h.head)
	bytesutil.WriteLarge(h.hash, it.Value)
	h.keys, h.bytes = h.keys+1, h.bytes+it.bytes()
}

func (h *partHash) full() bool { return h.keys >= partKeys || h.bytes >= partBytes }

// end returns the finished part, and resets h for the next one.
func (h *partHash) end(before string) Part {
	p := Part{Before: before, Keys: h.keys, Sum: h.hash.Sum(nil)[:16]}
	h.hash.Reset()
	h.keys, h.bytes = 0, 0
	return p
}

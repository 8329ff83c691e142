package transfer

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// What one query may cost. A view of a node's state is open for that long.
const (
	// A part is what one hash stands for: some 100 bytes on the wire when it is equal, a list of its keys when not.
	partKeys  = 1024
	partBytes = 2 << 20
	pageParts = 16

	pageKeys  = 4096
	pageBytes = 1 << 20 // that a page carries
	readBytes = pageParts * partBytes
)

// Range is the keys above one key and up to another. Each bound is that key followed by a zero byte, or empty for none:
// the empty key is a key, too, that of the prefix itself.
type Range struct {
	From   string `json:",omitempty"`
	Before string `json:",omitempty"`
}

// boundAfter is the bound that follows a key.
func boundAfter(key string) string { return key + "\x00" }

func (r Range) endsBefore(key string) bool { return r.Before != "" && key >= r.Before }

// Query is one read of a snapshot. Without Split, Match or Keys it lists the range.
type Query struct {
	Range
	// Split asks for the parts from From on, and Match which of these parts, from From on, are the same here.
	Split bool   `json:",omitempty"`
	Match []Part `json:",omitempty"`
	// NoFlags leaves flags out of the hashes of parts.
	NoFlags bool `json:",omitempty"`
	// Keys asks for these, in this order. One that is absent comes as Deleted.
	Keys []string `json:",omitempty"`
	// Values asks for values instead of their hashes.
	Values bool `json:",omitempty"`
	// Limit, unless 0, bounds the items.
	Limit int `json:",omitempty"`
}

// Page answers a Query.
type Page struct {
	Items []Item `json:"-"`
	// More: the page was full before all items were in it.
	More  bool   `json:",omitempty"`
	Parts []Part `json:",omitempty"`
	Same  []bool `json:",omitempty"`
}

// Part is the keys from where the part before it ends. That of the last keys has no Before.
type Part struct {
	Before string `json:",omitempty"`
	Keys   uint64
	Sum    []byte
}

// table is keys in order. The values it gives are valid until it is asked again.
type table interface {
	// scan calls fn for each item from a bound on, until fn returns false.
	scan(from string, fn func(*Item) bool) error
	// get returns the item of a key; Deleted when there is none.
	get(key string) (Item, error)
}

// evaluate evaluates a query.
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
		if p.More = n == pageKeys || n == q.Limit && n > 0 || read >= readBytes || carried >= pageBytes; p.More {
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
		if h.add(it); h.full() {
			p.Parts = append(p.Parts, h.end(boundAfter(it.Key)))
		}
		return len(p.Parts) < pageParts
	})
	if len(p.Parts) < pageParts {
		p.Parts = append(p.Parts, h.end(""))
	}
	return p, err
}

// match reads no more of a range than a part can hold, however much this side has there.
func (q *Query) match(t table) (p Page, err error) {
	if len(q.Match) > pageParts {
		return p, command.ErrInvalidJob.With("%d parts in one query, %d are allowed", len(q.Match), pageParts)
	}
	h, r := partHash{hash: sha256.New(), noFlags: q.NoFlags}, Range{Before: q.From}
	for _, theirs := range q.Match {
		r = Range{r.Before, theirs.Before}
		surplus := false
		if err := t.scan(r.From, func(it *Item) bool {
			if r.endsBefore(it.Key) {
				return false
			}
			if surplus = h.full(); !surplus {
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

// partHash is the first 16 bytes of SHA-256 over, for each item,
//
//	length of key | key | flags | length of value | value
//
// with numbers as uvarints.
type partHash struct {
	hash        hash.Hash
	noFlags     bool
	keys, bytes uint64
	head        []byte
}

func (h *partHash) add(it *Item) {
	flags := it.Flags
	if h.noFlags {
		flags = 0
	}
	h.head = append(binary.AppendUvarint(h.head[:0], uint64(len(it.Key))), it.Key...)
	h.head = binary.AppendUvarint(binary.AppendUvarint(h.head, flags), it.Size)
	h.hash.Write(h.head)
	bytesutil.WriteLarge(h.hash, it.Value)
	h.keys, h.bytes = h.keys+1, h.bytes+it.bytes()
}

func (h *partHash) full() bool { return h.keys >= partKeys || h.bytes >= partBytes }

// end returns the part so far, and begins the next.
func (h *partHash) end(before string) Part {
	p := Part{Before: before, Keys: h.keys, Sum: h.hash.Sum(nil)[:16]}
	h.hash.Reset()
	h.keys, h.bytes = 0, 0
	return p
}

// Package largeitem encodes a large record or change once for all the watchers that receive it.
//
// Each request still reads and authorizes its own data, and finds the encoded form by content. So it can only
// get the bytes that it would have produced itself, whatever its token, root prefix and revision are.
package largeitem

import (
	"hash/maphash"
	"runtime"
	"strings"
	"sync"
	"weak"

	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
)

// MinSize is the size of the smallest values that are worth sharing.
const MinSize = 16 << 10

// Item is an encoded record or change. It is shared for as long as any request holds the pointer.
type Item struct {
	// Bytes must not be modified.
	Bytes []byte
	once  sync.Once
}

// identity is the encoded form of an item without its values, and the hashes of those.
type identity struct {
	key, outline string
	value, prev  uint64
}

var (
	seed  = maphash.MakeSeed()
	mu    sync.Mutex
	items = map[identity]weak.Pointer[Item]{} // guarded by mu
)

// Is reports whether c is large.
func Is(c *compact.Change) bool { return size(c) >= MinSize }

func size(c *compact.Change) int {
	if c.Prev == nil {
		return len(c.Record.Value)
	}
	return len(c.Record.Value) + len(c.Prev.Value)
}

// Of returns the bytes that encode appends for c. Different encodings must also differ for empty values.
func Of(c compact.Change, encode func([]byte, *compact.Change) []byte) *Item {
	outline, id := c, identity{key: strings.Clone(c.Record.Key), value: maphash.Bytes(seed, c.Record.Value)}
	outline.Record.Value = nil
	if c.Prev != nil {
		id.prev = maphash.Bytes(seed, c.Prev.Value)
		outline.Prev = new(*c.Prev)
		outline.Prev.Value = nil
	}
	id.outline = string(encode(nil, &outline))
	item := find(id)
	item.once.Do(func() { item.Bytes = encode(nil, &c) })
	return item
}

func find(id identity) *Item {
	mu.Lock()
	defer mu.Unlock()
	item := items[id].Value()
	if item == nil {
		item = new(Item)
		items[id] = weak.Make(item)
		runtime.AddCleanup(item, forget, id)
	}
	return item
}

func forget(id identity) {
	mu.Lock()
	defer mu.Unlock()
	if items[id].Value() == nil { // otherwise a new item has taken its place
		delete(items, id)
	}
}

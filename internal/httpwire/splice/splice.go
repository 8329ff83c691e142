// Package splice keeps large values out of the buffers of responses, so that all watchers of a value share one copy
// of it, and one of its base64 form. However slow they are, their memory then depends on the size of a revision and not
// on their number.
//
// Each request still reads and authorizes its own data, and finds the shared copy by content. So it can only get the
// bytes that it would have produced itself, whatever its token, root prefix and revision are.
package splice

import (
	"encoding/base64"
	"hash/maphash"
	"iter"
	"runtime"
	"sync"
	"weak"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// MinSize is the size of the smallest values that are worth sharing.
const MinSize = 16 << 10

// List holds the shared values of one buffer. A nil List shares nothing, and appends every value to the buffer.
type List struct {
	// From is the size of the smallest value that is shared. It must be positive.
	From int
	size int
	all  []splice
}

// splice is a value that belongs at an offset of the buffer.
type splice struct {
	at    int
	value *shared
}

// shared exists for as long as any List holds it.
type shared struct{ bytes []byte }

type identity struct {
	hash     uint64
	size     int
	isBase64 bool
}

var (
	seed   = maphash.MakeSeed()
	mu     sync.Mutex
	values = map[identity]weak.Pointer[shared]{} // guarded by mu
)

// Append appends value to b, or notes that it belongs at the end of b.
func (l *List) Append(b, value []byte) []byte {
	return l.add(b, value, false, bytesutil.AppendLarge[[]byte])
}

// AppendBase64 is like Append, for the value in standard base64.
func (l *List) AppendBase64(b, value []byte) []byte { return l.add(b, value, true, appendBase64) }

func appendBase64(b, value []byte) []byte { return base64.StdEncoding.AppendEncode(b, value) }

func (l *List) add(b, value []byte, isBase64 bool, encode func(b, value []byte) []byte) []byte {
	if l == nil || len(value) < l.From {
		return encode(b, value)
	}
	id := identity{maphash.Bytes(seed, value), len(value), isBase64}
	s := findOrAdd(id, nil)
	if s == nil {
		// A few requests may do this at once. If they waited for the first, hundreds would hold the value that they have read.
		s = findOrAdd(id, &shared{encode(nil, value)})
	}
	l.all, l.size = append(l.all, splice{len(b), s}), l.size+len(s.bytes)
	return b
}

// Size returns the total size of the shared values.
func (l *List) Size() int {
	if l == nil {
		return 0
	}
	return l.size
}

// Parts yields the pieces of b and the values between them, in order. The caller must not modify them.
func (l *List) Parts(b []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		from := 0
		for _, s := range l.all {
			if !yield(b[from:s.at]) || !yield(s.value.bytes) {
				return
			}
			from = s.at
		}
		yield(b[from:])
	}
}

// Reset releases the values.
func (l *List) Reset() { l.all, l.size = nil, 0 }

// findOrAdd returns the shared value with an identity. If there is none, it adds and returns s, which may be nil.
func findOrAdd(id identity, s *shared) *shared {
	mu.Lock()
	defer mu.Unlock()
	if known := values[id].Value(); known != nil || s == nil {
		return known
	}
	values[id] = weak.Make(s)
	runtime.AddCleanup(s, forget, id)
	return s
}

func forget(id identity) {
	mu.Lock()
	defer mu.Unlock()
	if values[id].Value() == nil { // otherwise a new value has taken its place
		delete(values, id)
	}
}

package multiplex

import (
	"hash/fnv"
	"strings"
	"sync/atomic"
)

// plainAfterDecline is the number of times that a read uses plain HTTP after it was declined.
const plainAfterDecline = 64

// declinedReads remembers the reads that a server has declined, because their responses are too
// long or the server is too old. They would otherwise be sent twice every time. Each counter is the
// number of plain requests that remain for the paths that hash to it.
type declinedReads struct{ lists, keys [256]atomic.Int32 }

func (d *declinedReads) counter(target string, lists bool) *atomic.Int32 {
	path, _, _ := strings.Cut(target, "?")
	h, counters := fnv.New32a(), &d.keys
	_, _ = h.Write([]byte(path))
	if lists {
		counters = &d.lists
	}
	return &counters[h.Sum32()%uint32(len(counters))]
}

func (d *declinedReads) note(target string, lists bool) {
	d.counter(target, lists).Store(plainAfterDecline)
}

// skip reports whether this read should use plain HTTP.
func (d *declinedReads) skip(target string, lists bool) bool {
	left := d.counter(target, lists)
	return left.Load() > 0 && left.Add(-1) >= 0
}

// forgetKey returns the reads of a single key to the shared connections.
func (d *declinedReads) forgetKey(target string) { d.counter(target, false).Store(0) }

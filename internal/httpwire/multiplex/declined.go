package multiplex

import (
	"hash/crc32"
	"strings"
	"sync/atomic"
)

// plainAfterDecline is the number of times that a listing uses plain HTTP after it was declined.
const plainAfterDecline = 64

// declinedLists remembers the listings that a server has declined, because their responses are too
// long or the server is too old. They would otherwise be sent twice every time. Each counter is the
// number of plain requests that remain for the paths that hash to it.
type declinedLists [64]atomic.Int32

func (d *declinedLists) counter(target string) *atomic.Int32 {
	path, _, _ := strings.Cut(target, "?")
	return &d[crc32.ChecksumIEEE([]byte(path))%uint32(len(d))]
}

func (d *declinedLists) note(target string) { d.counter(target).Store(plainAfterDecline) }

// skip reports whether this request for a listing should use plain HTTP.
func (d *declinedLists) skip(target string) bool {
	left := d.counter(target)
	return left.Load() > 0 && left.Add(-1) >= 0
}

package transport

import (
	"encoding/binary"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/zstd"
)

// Replication to another site is compressed where that pays: when the peer has said
// that it understands it, the request is worth a look, its like has shrunk before,
// and the link is not so fast that plain bytes are there sooner. A packed request is
// of kind raftPacked, with the body
//
//	length of the plain body (uvarint) | a zstd frame of it
const (
	// packLeast is the least body that is packed: less is mostly headers.
	packLeast = 1 << 10
	// usualEntryHead is about what an entry takes in a body beside its bytes.
	usualEntryHead = 16
	// firstSkip and mostSkip are how many bytes travel plain after a request that
	// did not shrink: the first after one, doubled for each further one.
	firstSkip = 64 << 10
	mostSkip  = 64 << 20
)

// PackCount counts compressed replication to a peer since this process started.
type PackCount struct {
	Requests    uint64
	Plain, Wire uint64 // bytes before and after
}

type packCounter struct{ requests, plain, wire atomic.Uint64 }

func (c *packCounter) count() PackCount {
	return PackCount{Requests: c.requests.Load(), Plain: c.plain.Load(), Wire: c.wire.Load()}
}

// shrinkage is what is known of how requests to a peer shrink.
type shrinkage struct {
	mu     sync.Mutex
	skip   int // guarded by mu: bytes that travel plain before the next try
	misses int // guarded by mu: requests in a row that did not shrink
}

// worth reports whether a body of n bytes is to be packed.
func (p *shrinkage) worth(n int) bool {
	if n < packLeast {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.skip = max(p.skip-n, 0)
	return p.skip == 0
}

// shrank notes whether packing has made a request smaller.
func (p *shrinkage) shrank(yes bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if yes {
		p.misses = 0
		return
	}
	p.skip = min(firstSkip<<min(p.misses, 20), mostSkip)
	p.misses++
}

// worthPacking reports whether to try pack on a request with these entries.
func (rc *raftConn) worthPacking(entries []*raft.Log) bool {
	p := rc.peer
	if !rc.packs || rc.far == nil || p.shortest.below(nearby) || p.pace.fast() {
		return false
	}
	size := 0
	for _, e := range entries {
		size += len(e.Data) + len(e.Extensions) + usualEntryHead
	}
	return p.shrinkage.worth(size)
}

// pack compresses a finished request of kind raftAppend. If that does not pay, it gives
// it back as it is.
func (rc *raftConn) pack(frame []byte) []byte {
	p := rc.peer
	plain := frame[raftHeader:]
	if rc.zstd == nil {
		// As for copies: no goroutines, and options that cannot fail.
		rc.zstd, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(true))
	}
	b := append(rc.packed[:0], make([]byte, raftHeader)...)
	b = binary.AppendUvarint(b, uint64(len(plain)))
	b = rc.zstd.EncodeAll(plain, b)
	if cap(b) <= keepScratch {
		rc.packed = b
	}
	ok := float64(len(b)) <= worthwhile*float64(len(frame))
	p.shrinkage.shrank(ok)
	if !ok || finishFrame(b, raftPacked, 0) != nil {
		return frame
	}
	p.packs.requests.Add(1)
	p.packs.plain.Add(uint64(len(frame)))
	p.packs.wire.Add(uint64(len(b)))
	return b
}

// unpacker undoes pack, on the goroutine of a connection.
type unpacker struct{ zstd *zstd.Decoder }

// unpack returns the plain body. No more is made room for than it claims to have.
func (u *unpacker) unpack(body []byte) ([]byte, error) {
	size, n := binary.Uvarint(body)
	if n <= 0 || size > maxRaftBody {
		return nil, fmt.Errorf("%w: packed request of %d bytes", errMessage, size)
	}
	if u.zstd == nil {
		d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
			zstd.WithDecoderMaxMemory(maxRaftBody), zstd.WithDecodeAllCapLimit(true))
		if err != nil {
			return nil, err
		}
		u.zstd = d
	}
	plain, err := u.zstd.DecodeAll(body[n:], make([]byte, 0, size))
	if err != nil || uint64(len(plain)) != size {
		return nil, fmt.Errorf("%w: packed request: %w", errMessage, err)
	}
	return plain, nil
}

const (
	// requestTime is about how long one request may take on a slow link: what is
	// lost when it breaks, and how long it is until the next says what was committed.
	requestTime = 2 * time.Second
	// nearby is the round trip of a local network, on which plain bytes are there sooner
	// than packed ones, whatever site is at its other end.
	nearby = time.Millisecond
	// paceRequest is the least request by which a link's pace is measured.
	paceRequest = 32 << 10
	// leastAppendBytes is the least bound of a request, and farAppendBytes that of
	// the first one to another site.
	leastAppendBytes = 32 << 10
	farAppendBytes   = 256 << 10
	// fastLink is how many bytes per second need no packing: see slowLink.
	fastLink = float64(1<<20) / (float64(slowLink) / float64(time.Second))
)

// replicationPace is how many bytes of entries per second a peer has lately taken
// and answered.
type replicationPace struct {
	mu        sync.Mutex
	perSecond float64 // guarded by mu, as all below; 0: not known
	// bytes were taken in seconds, each request counting for less the more time went by since. So
	// one that was quick because it found buffers empty does not count as much as one that took long.
	bytes, seconds float64
	taken          uint64 // the last entry
	at             time.Time
	last           time.Duration // how long the last request took
}

// paceMemory is the time behind which a request counts for little.
const paceMemory = 4 * time.Second

// took notes how long a request with so many bytes of entries took to be answered.
func (p *replicationPace) took(bytes int, d time.Duration) {
	if bytes < paceRequest || d <= 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	kept := math.Exp(-float64(d) / float64(paceMemory))
	p.bytes, p.seconds = p.bytes*kept+float64(bytes), p.seconds*kept+d.Seconds()
	p.perSecond = p.bytes / p.seconds
}

// took up to an entry, with a request that took so long.
func (p *replicationPace) through(index uint64, at time.Time, d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.taken, p.at, p.last = index, at, d
}

// moving is how far the peer has come and how fast, and how many bytes of the next request must be there
// by now. Without a pace nothing has come through for longer than that takes.
func (p *replicationPace) moving(now time.Time) (taken uint64, perSecond, underWay float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	since := now.Sub(p.at)
	if since > 3*max(p.last, requestTime) {
		return p.taken, 0, 0
	}
	return p.taken, p.perSecond, p.perSecond * min(since, requestTime).Seconds()
}

// mostAppendBytes returns how many bytes of entries one request may carry. The pace is measured
// from request to response, so the round trip is added to the time. Otherwise requests on a long
// link would shrink until they reach the minimum.
func (p *peer) mostAppendBytes() int {
	p.pace.mu.Lock()
	perSecond := p.pace.perSecond
	p.pace.mu.Unlock()
	switch far := p.far.Load(); {
	case perSecond > 0:
		d := requestTime + min(p.shortest.get(), p.measuredRoundTrip())
		return int(min(max(perSecond*d.Seconds(), leastAppendBytes), maxAppendBytes))
	case far:
		return farAppendBytes
	}
	return maxAppendBytes
}

// fast reports whether the link was seen to be so fast that packing slows it down.
func (p *replicationPace) fast() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.perSecond > fastLink
}

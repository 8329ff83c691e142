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

// Replication to another site is compressed if the peer supports it, the request is large enough,
// recent requests have compressed well, and the link is slow enough for compression to save time. A
// compressed request has kind raftCompressed and the body
//
//	length of the uncompressed body (uvarint) | zstd frame
const (
	// minCompressSize is the smallest body that is compressed. Smaller bodies consist mostly of
	// headers.
	packLeast = 1 << 10
	// typicalEntryOverhead is the approximate size of an encoded entry without its data.
	usualEntryHead = 16
	// After a request fails to compress, the next firstSkip bytes are sent uncompressed. The amount
	// doubles with each consecutive failure, up to maxSkip.
	firstSkip = 64 << 10
	mostSkip  = 64 << 20
)

// CompressionCount holds statistics for compressed replication to a peer since the process started.
type PackCount struct {
	Requests    uint64
	Plain, Wire uint64 // bytes before and after compression
}

type packCounter struct{ requests, plain, wire atomic.Uint64 }

func (c *packCounter) count() PackCount {
	return PackCount{Requests: c.requests.Load(), Plain: c.plain.Load(), Wire: c.wire.Load()}
}

// compressBackoff suspends compression for a peer after requests have failed to compress.
type shrinkage struct {
	mu     sync.Mutex
	skip   int // guarded by mu; bytes to send uncompressed before the next attempt
	misses int // guarded by mu; consecutive requests that failed to compress
}

// shouldTry reports whether to try compressing a body of n bytes, and counts those bytes against
// the backoff.
func (p *shrinkage) worth(n int) bool {
	if n < packLeast {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.skip = max(p.skip-n, 0)
	return p.skip == 0
}

// record notes whether compression made a request sufficiently smaller.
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

// shouldCompress reports whether to try compressing a request with these entries.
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

// compress returns a compressed version of a complete raftAppend frame. If compression saves too
// little, it returns frame unchanged.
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

// decompressor reverses raftConn.compress. It is used only by its connection's goroutine.
type unpacker struct{ zstd *zstd.Decoder }

// decompress returns the uncompressed body. It allocates no more than the length that body
// declares.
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
	// requestTime is the target duration of one request on a slow link. It bounds the work that is
	// lost when a request fails, and the delay until the next request brings the peer a new commit
	// index.
	requestTime = 2 * time.Second
	// lanRoundTrip is the round-trip time below which a peer counts as being on the local network,
	// even if it belongs to another site. Compression would only slow down replication to such a
	// peer.
	nearby = time.Millisecond
	// minRateSample is the size of the smallest request that is used to measure the replication
	// rate.
	paceRequest = 32 << 10
	// minAppendBytes is the lowest value of appendLimit. firstWANAppendBytes is the limit for a
	// peer at another site until its rate has been measured.
	leastAppendBytes = 32 << 10
	farAppendBytes   = 256 << 10
	// fastLinkRate is the rate in bytes per second above which compression is not used. It
	// corresponds to slowLinkCost.
	fastLink = float64(1<<20) / (float64(slowLink) / float64(time.Second))
)

// replicationRate estimates how many bytes of entries per second a peer has recently received and
// acknowledged.
type replicationPace struct {
	mu        sync.Mutex
	perSecond float64 // 0 if unknown; mu guards this and the fields below
	// bytes and seconds are sums over past requests, with a weight that decays over time. A request
	// that finished quickly because the buffers were empty therefore counts less than a request
	// that took long.
	bytes, seconds float64
	taken          uint64 // index of the last acknowledged entry
	at             time.Time
	last           time.Duration // duration of the last request
}

// rateDecay is the time constant with which the weight of a request decays.
const paceMemory = 4 * time.Second

// record notes that the peer responded to a request with the given bytes of entries after d.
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

// advance notes that the peer acknowledged all entries up to index at the given time, in a request
// that took d.
func (p *replicationPace) through(index uint64, at time.Time, d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.taken, p.at, p.last = index, at, d
}

// estimate returns the last acknowledged index, the rate in bytes per second, and an estimate of
// how many bytes of the next request have been delivered by now. The last two are 0 if the next
// acknowledgment is long overdue.
func (p *replicationPace) moving(now time.Time) (taken uint64, perSecond, underWay float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	since := now.Sub(p.at)
	if since > 3*max(p.last, requestTime) {
		return p.taken, 0, 0
	}
	return p.taken, p.perSecond, p.perSecond * min(since, requestTime).Seconds()
}

// appendLimit returns how many bytes of entries one request may carry. The rate is measured from
// request to response, so the round-trip time is added to requestTime. Otherwise requests on a
// high-latency link would shrink until they reach the minimum.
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

// fast reports whether the measured rate is so high that compression would slow replication down.
func (p *replicationPace) fast() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.perSecond > fastLink
}

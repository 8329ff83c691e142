package transport

import (
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"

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
	minCompressSize = 1 << 10
	// typicalEntryOverhead is the approximate size of an encoded entry without its data.
	typicalEntryOverhead = 16
	// After a request fails to compress, the next firstSkip bytes are sent uncompressed. The amount
	// doubles with each consecutive failure, up to maxSkip.
	firstSkip = 64 << 10
	maxSkip   = 64 << 20
)

// CompressionCount holds statistics for compressed replication to a peer since the process started.
type CompressionCount struct {
	Requests    uint64
	Plain, Wire uint64 // bytes before and after compression
}

type compressionCounter struct{ requests, plain, wire atomic.Uint64 }

func (c *compressionCounter) count() CompressionCount {
	return CompressionCount{Requests: c.requests.Load(), Plain: c.plain.Load(), Wire: c.wire.Load()}
}

// compressBackoff suspends compression for a peer after requests have failed to compress.
type compressBackoff struct {
	mu     sync.Mutex
	skip   int // guarded by mu; bytes to send uncompressed before the next attempt
	misses int // guarded by mu; consecutive requests that failed to compress
}

// shouldTry reports whether to try compressing a body of n bytes, and counts those bytes against
// the backoff.
func (p *compressBackoff) shouldTry(n int) bool {
	if n < minCompressSize {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.skip = max(p.skip-n, 0)
	return p.skip == 0
}

// record notes whether compression made a request sufficiently smaller.
func (p *compressBackoff) record(shrank bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if shrank {
		p.misses = 0
		return
	}
	p.skip = min(firstSkip<<min(p.misses, 20), maxSkip)
	p.misses++
}

// shouldCompress reports whether to try compressing a request with these entries.
func (rc *raftConn) shouldCompress(entries []*raft.Log) bool {
	p := rc.peer
	if rc.shaper == nil || p.minRTT.below(lanRoundTrip) || p.rate.fast() {
		return false
	}
	size := 0
	for _, e := range entries {
		size += entryBytes(e) + typicalEntryOverhead
	}
	return p.backoff.shouldTry(size)
}

// compress returns a compressed version of a complete raftAppend frame. If compression saves too
// little, it returns frame unchanged.
func (rc *raftConn) compress(frame []byte) []byte {
	p := rc.peer
	plain := frame[raftHeader:]
	if rc.zstd == nil {
		// The encoder starts no goroutines, and its constant options cannot fail.
		rc.zstd, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(true))
	}
	b := append(rc.compressed[:0], make([]byte, raftHeader)...)
	b = binary.AppendUvarint(b, uint64(len(plain)))
	b = rc.zstd.EncodeAll(plain, b)
	if cap(b) <= keepScratch {
		rc.compressed = b
	}
	ok := float64(len(b)) <= maxCompressedRatio*float64(len(frame))
	p.backoff.record(ok)
	if !ok || finishFrame(b, raftCompressed, 0) != nil {
		return frame
	}
	p.compressed.requests.Add(1)
	p.compressed.plain.Add(uint64(len(frame)))
	p.compressed.wire.Add(uint64(len(b)))
	return b
}

// decompressor reverses raftConn.compress. It is used only by its connection's goroutine.
type decompressor struct{ zstd *zstd.Decoder }

// decompress returns the uncompressed body. It allocates no more than the length that body
// declares.
func (u *decompressor) decompress(body []byte) ([]byte, error) {
	size, n := binary.Uvarint(body)
	if n <= 0 || size > maxRaftBody {
		return nil, fmt.Errorf("%w: compressed request of %d bytes", errMessage, size)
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
		return nil, fmt.Errorf("%w: compressed request: %w", errMessage, err)
	}
	return plain, nil
}

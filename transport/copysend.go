package transport

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/time/rate"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// keepAlivesPerIdle is how many times per IdleTimeout the sender checks whether it must send a
	// keep-alive. The connection is silent for at most two of these intervals.
	beatsPerIdle = 3
	// maxSilentTimeouts is the number of IdleTimeouts without a write from the handler after which
	// the sender stops sending keep-alives. The receiver then times out and can try another node,
	// for example when the handler hangs on a failed disk.
	longestSilence = 20
	// burstsPerSecond is the number of bursts into which a rate limiter divides one second. The
	// bursts are large enough to be cheap. They are also small enough that other connections do not
	// wait long, and that each of many transfers gets a turn within IdleTimeout.
	piecesPerSecond = 64
	// maxUnsentBytes limits the data that a transfer connection queues in the kernel, not counting
	// data in flight. By default the kernel accepts megabytes at once, and then nothing until a
	// third of them has been sent. On a slow link that pause could exceed IdleTimeout, and the
	// sender would be late to notice that the link is slow. This amount is enough for 10 Gbit/s.
	unsentBytes = 2 * chunkSize
)

// newLimiter returns a rate limiter for several streams to share, or nil if bytesPerSecond is 0.
// Each stream reserves at most one burst at a time and reservations are served in order, so the
// streams get equal shares. Capacity that one stream does not use goes to the others.
func newLimiter(bytesPerSecond int64) *rate.Limiter {
	if bytesPerSecond == 0 {
		return nil
	}
	return rate.NewLimiter(rate.Limit(bytesPerSecond), int(min(max(bytesPerSecond/piecesPerSecond, 1), chunkHeader+chunkSize)))
}

// serveTransfer handles the single request on a state transfer connection.
func (t *Transport) serveCopy(c *conn) error {
	r := idleReader{c}
	var h [4]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(h[:])
	if n > maxCopyAsk {
		return fmt.Errorf("copy request of %d bytes", n)
	}
	req := make([]byte, n)
	if _, err := io.ReadFull(r, req); err != nil {
		return err
	}
	if err := c.SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(t.ctx)
	defer cancel()
	// The receiver sends nothing after its request, so this read returns only when the connection
	// closes.
	watching := t.spawn(func() {
		defer cancel()
		var b [1]byte
		_, _ = c.Read(b[:])
	})
	w := newCopyWriter(ctx, c)
	if !watching || !t.spawn(w.keepAlive) {
		return net.ErrClosed
	}
	if err := limitUnsent(c, unsentBytes); err != nil {
		t.log.Debug("copy connection keeps the system's buffer", "peer", c.remote.Name, "error", err)
	}
	w.count.begin()
	defer w.count.end()
	return w.finish(t.handler.Copy(ctx, c.remote, req, w))
}

// transferWriter is the sending side of a state transfer. It collects writes into chunks.
type copyWriter struct {
	ctx   context.Context // canceled when the receiver disconnects
	c     *conn
	limit *rate.Limiter // nil if there is no rate limit
	count copyMeter

	mu     sync.Mutex // guards the fields below
	buf    []byte     // header and data of the current chunk
	packed []byte     // header and data of a compressed chunk
	zstd   *zstd.Encoder
	pace   pace
	total  uint64 // stream bytes sent so far
	err    error  // once set, nothing more is sent
	sent   bool   // a chunk was sent since the last tick
	silent int    // ticks since the last Write
}

func newCopyWriter(ctx context.Context, c *conn) *copyWriter {
	return &copyWriter{
		ctx:   ctx,
		c:     c,
		limit: c.t.copyLimit,
		count: copyMeter{&c.peer.copies.sent, &c.t.copies.sent},
		buf:   make([]byte, chunkHeader, chunkHeader+chunkSize),
	}
}

// Write implements io.Writer.
func (w *copyWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.silent = 0
	var done int
	for done < len(b) && w.err == nil {
		n := min(len(b)-done, chunkHeader+chunkSize-len(w.buf))
		w.buf = append(w.buf, b[done:done+n]...)
		done += n
		if len(w.buf) == chunkHeader+chunkSize {
			w.flush()
		}
	}
	return done, w.err
}

// flush sends the current chunk. The caller holds w.mu.
func (w *copyWriter) flush() {
	n := len(w.buf) - chunkHeader
	if n == 0 || w.err != nil {
		return
	}
	began := time.Now()
	chunk, kind := w.buf, chunkPlain
	if w.pace.packed {
		if packed := w.pack(w.buf[chunkHeader:]); float64(len(packed)) <= worthwhile*float64(len(w.buf)) {
			chunk, kind = packed, chunkZstd
		}
	}
	w.send(chunk, kind)
	w.pace.took(n, time.Since(began))
	if w.err == nil {
		w.total += uint64(n)
		w.count.payload(n)
	}
	w.buf = w.buf[:chunkHeader]
}

// compress returns b compressed, preceded by room for the chunk header.
func (w *copyWriter) pack(b []byte) []byte {
	if w.zstd == nil {
		// Without a stream it has no goroutines, so that it need not be closed. Its
		// options are constants, so that there is no error.
		w.zstd, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithLowerEncoderMem(true), zstd.WithWindowSize(chunkSize), zstd.WithEncoderCRC(false))
		w.packed = make([]byte, chunkHeader, chunkHeader+w.zstd.MaxEncodedSize(chunkSize))
	}
	return w.zstd.EncodeAll(b, w.packed)
}

// send fills in the chunk's header and writes the chunk, split into bursts if there is a rate
// limit. The caller holds w.mu.
func (w *copyWriter) send(chunk []byte, kind chunkKind) {
	seal(chunk, kind)
	for w.sent = true; len(chunk) > 0 && w.err == nil; {
		piece := chunk
		if w.limit != nil {
			piece = chunk[:min(len(chunk), w.limit.Burst())]
			if err := w.limit.WaitN(w.ctx, len(piece)); err != nil {
				w.fail(err)
				return
			}
		}
		n, err := w.c.writeBulk(piece, w.c.t.cfg.IdleTimeout)
		w.count.wire(n)
		if err != nil {
			w.fail(err)
		}
		chunk = chunk[n:]
	}
}

func (w *copyWriter) fail(err error) {
	w.err = fmt.Errorf("copy to %s: %w", w.c.remote.Name, broken(w.c, w.total, err))
}

// keepAlive calls tick periodically until the transfer is over. This keeps the receiver from timing
// out while the handler is busy but not writing.
func (w *copyWriter) keepAlive() {
	ticker := time.NewTicker(w.c.t.cfg.IdleTimeout / beatsPerIdle)
	defer ticker.Stop()
	for {
		select {
		case <-w.ctx.Done():
			return
		case <-ticker.C:
			w.beat()
		}
	}
}

func (w *copyWriter) beat() {
	if !w.mu.TryLock() {
		return // a chunk is being sent, which shows that this node is alive
	}
	defer w.mu.Unlock()
	w.silent++
	if !w.sent && w.err == nil && w.silent < longestSilence*beatsPerIdle {
		if len(w.buf) > chunkHeader {
			w.flush()
		} else {
			w.send(make([]byte, chunkHeader), chunkAlive)
		}
	}
	w.sent = false
}

// finish terminates the stream with an end chunk, or with an error chunk if the handler returned an
// error.
func (w *copyWriter) finish(err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil {
		w.flush()
	}
	switch {
	case w.err != nil: // the connection has failed
	case err != nil && w.ctx.Err() != nil: // the handler was only interrupted
	case err != nil:
		w.send(append(make([]byte, chunkHeader), command.EncodeError(err)...), chunkError)
	default:
		w.send(binary.BigEndian.AppendUint64(make([]byte, chunkHeader), w.total), chunkEnd)
	}
	if err == nil {
		err = w.err
	}
	w.err = net.ErrClosed // prevents keep-alives after the last chunk
	return err
}

const (
	// slowLinkCost is the time per MiB (equal to 52 MB/s) at or above which a link is slow enough
	// for compression. One core compresses at least 200 MB/s of records. On a much slower link,
	// compression uses part of a core and makes a transfer several times faster. On a faster link,
	// the leader has better uses for its CPU.
	slowLink = 20 * time.Millisecond
	// maxCompressedRatio is the fraction of the uncompressed cost that compression must reach to be
	// worth using. It applies to the size when deciding how to send one chunk, and to the time when
	// deciding whether to keep compressing.
	worthwhile = 0.9
	// The cost is measured over costWindow bytes of the stream. A measurement finishes early, after
	// at least minCostWindow bytes, once it has taken as long as a full window would on a slow
	// link.
	paceWindow = 4 << 20
	paceLeast  = 1 << 20
	// remeasureAfter is the number of bytes sent in one mode after which the cost of the other mode
	// is measured again.
	paceSpell = 64 << 20
)

// compressionChooser decides whether to compress a state transfer. For each mode it measures the
// time to process one MiB of the stream and hand it to the kernel, as fast as the link and
// Config.CopyRate allow. The measurement therefore reflects incompressible data and a busy CPU as
// well as the speed of the link.
type pace struct {
	packed                bool
	plainCost, packedCost time.Duration // time per MiB; 0 if unknown
	spell                 int           // bytes sent since the mode last changed
	bytes                 int           // bytes in the current measurement
	busy                  time.Duration // time spent on those bytes
}

// record notes that sending the given number of stream bytes took d, and chooses the mode again
// when a measurement is complete.
func (p *pace) took(bytes int, d time.Duration) {
	p.spell += bytes
	p.bytes += bytes
	p.busy += d
	if p.bytes < paceLeast || p.bytes < paceWindow && p.busy < slowLink*paceWindow>>20 {
		return
	}
	this, other := &p.plainCost, &p.packedCost
	if p.packed {
		this, other = other, this
	}
	*this = time.Duration(float64(p.busy) / float64(p.bytes) * (1 << 20))
	if p.spell >= paceSpell {
		*other, p.spell = 0, 0
	}
	// An unknown compressed cost is 0, so compression is tried. An unknown plain cost is 0 too, so
	// plain mode is tried.
	packed := p.plainCost >= slowLink && float64(p.packedCost) < worthwhile*float64(p.plainCost)
	if packed != p.packed {
		p.packed, p.spell = packed, 0
	}
	p.bytes, p.busy = 0, 0
}

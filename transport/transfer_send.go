package transport

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/time/rate"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/tcpopt"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

const (
	// keepAlivesPerIdle is how many times per IdleTimeout the sender checks whether it must send a
	// keep-alive. The connection is silent for at most two of these intervals.
	keepAlivesPerIdle = 3
	// maxSilentTimeouts is the number of IdleTimeouts without a write from the handler after which
	// the sender stops sending keep-alives. The receiver then times out and can try another node,
	// for example when the handler hangs on a failed disk.
	maxSilentTimeouts = 20
	// burstsPerSecond is the number of bursts into which a rate limiter divides one second. The
	// bursts are large enough to be cheap. They are also small enough that other connections do not
	// wait long, and that each of many transfers gets a turn within IdleTimeout.
	burstsPerSecond = 64
	// maxUnsentBytes limits the data that a transfer connection queues in the kernel, not counting
	// data in flight. By default the kernel accepts megabytes at once, and then nothing until a
	// third of them has been sent. On a slow link that pause could exceed IdleTimeout, and the
	// sender would be late to notice that the link is slow. This amount is enough for 10 Gbit/s.
	maxUnsentBytes = 2 * chunkSize
)

// newLimiter returns a rate limiter for several streams to share, or nil if bytesPerSecond is 0.
// Each stream reserves at most one burst at a time and reservations are served in order, so the
// streams get equal shares. Capacity that one stream does not use goes to the others.
func newLimiter(bytesPerSecond int64) *rate.Limiter {
	if bytesPerSecond == 0 {
		return nil
	}
	return rate.NewLimiter(rate.Limit(bytesPerSecond), int(min(max(bytesPerSecond/burstsPerSecond, 1), chunkHeader+chunkSize)))
}

// serveTransfer handles the single request on a state transfer connection.
func (t *Transport) serveTransfer(c *conn) error {
	r := idleReader{c}
	var h [4]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(h[:])
	if n > maxTransferRequest {
		return fmt.Errorf("state transfer request of %d bytes is too large", n)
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
	w := newTransferWriter(ctx, c)
	if !watching || !t.spawn(w.keepAlive) {
		return net.ErrClosed
	}
	if err := tcpopt.LimitUnsent(c.Conn, maxUnsentBytes); err != nil {
		t.log.Debug("cannot limit the send buffer of a state transfer", "peer", c.remote.Name, "error", err)
	}
	w.count.begin()
	defer w.count.end()
	return w.finish(t.handler.ServeTransfer(ctx, c.remote, req, w))
}

// copyWriter is the sending side of a state transfer. It collects writes into chunks.
type transferWriter struct {
	ctx   context.Context // canceled when the receiver disconnects
	c     *conn
	limit *rate.Limiter // nil if there is no rate limit
	count transferMeter

	mu         wake.Mutex // guards the fields below
	buf        []byte     // header and data of the current chunk
	compressed []byte     // header and data of a compressed chunk
	zstd       *zstd.Encoder
	chooser    compressionChooser
	total      uint64 // stream bytes sent so far
	err        error  // once set, nothing more is sent
	sent       bool   // a chunk was sent since the last tick
	silent     int    // ticks since the last Write
}

func newTransferWriter(ctx context.Context, c *conn) *transferWriter {
	return &transferWriter{
		ctx:   ctx,
		c:     c,
		limit: c.t.transferLimit,
		count: transferMeter{&c.peer.transfers.sent, &c.t.transfers.sent},
		buf:   make([]byte, chunkHeader, chunkHeader+chunkSize),
	}
}

// Write implements io.Writer.
func (w *transferWriter) Write(b []byte) (int, error) {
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
func (w *transferWriter) flush() {
	n := len(w.buf) - chunkHeader
	if n == 0 || w.err != nil {
		return
	}
	began := time.Now()
	chunk, kind := w.buf, chunkPlain
	if w.chooser.compress {
		if compressed := w.compress(w.buf[chunkHeader:]); float64(len(compressed)) <= maxCompressedRatio*float64(len(w.buf)) {
			chunk, kind = compressed, chunkZstd
		}
	}
	w.send(chunk, kind)
	w.chooser.record(n, time.Since(began))
	if w.err == nil {
		w.total += uint64(n)
		w.count.payload(n)
	}
	w.buf = w.buf[:chunkHeader]
}

// compress returns b compressed, preceded by room for the chunk header.
func (w *transferWriter) compress(b []byte) []byte {
	if w.zstd == nil {
		// An encoder without an output stream starts no goroutines, so it does not need to be
		// closed. The options are constants and cannot fail.
		w.zstd, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithLowerEncoderMem(true), zstd.WithWindowSize(chunkSize), zstd.WithEncoderCRC(false))
		w.compressed = make([]byte, chunkHeader, chunkHeader+w.zstd.MaxEncodedSize(chunkSize))
	}
	return w.zstd.EncodeAll(b, w.compressed)
}

// send fills in the chunk's header and writes the chunk, split into bursts if there is a rate
// limit. The caller holds w.mu.
func (w *transferWriter) send(chunk []byte, kind chunkKind) {
	finishChunk(chunk, kind)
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

func (w *transferWriter) fail(err error) {
	w.err = fmt.Errorf("send to %s: %w", w.c.remote.Name, wrapStreamError(w.c, w.total, err))
}

// keepAlive calls tick periodically until the transfer is over. This keeps the receiver from timing
// out while the handler is busy but not writing.
func (w *transferWriter) keepAlive() {
	retry.Every(w.ctx, w.c.t.cfg.IdleTimeout/keepAlivesPerIdle, w.tick)
}

func (w *transferWriter) tick() {
	if !w.mu.TryLock() {
		return // a chunk is being sent, which shows that this node is alive
	}
	defer w.mu.Unlock()
	w.silent++
	if !w.sent && w.err == nil && w.silent < maxSilentTimeouts*keepAlivesPerIdle {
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
func (w *transferWriter) finish(err error) error {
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
	// slowLinkCost is the threshold for compressing a state transfer. A link counts as slow if
	// sending one MiB takes at least this long, which corresponds to 52 MB/s. One core compresses
	// at least 200 MB/s of records. On a much slower link, compression uses part of a core and
	// makes a transfer several times faster. On a faster link, the leader has better uses for its
	// CPU.
	slowLinkCost = 20 * time.Millisecond
	// maxCompressedRatio is the largest ratio of compressed to uncompressed cost at which
	// compression is worth using. When deciding how to send one chunk, the cost is the chunk's
	// size. When deciding whether to keep compressing, the cost is the time that sending takes.
	maxCompressedRatio = 0.9
	// costWindow is the number of stream bytes over which the time per MiB is measured. A
	// measurement finishes early if it has covered at least minCostWindow bytes and has already
	// taken as long as costWindow bytes would take at slowLinkCost.
	costWindow    = 4 << 20
	minCostWindow = 1 << 20
	// remeasureAfter is the number of bytes after which a transfer tries its other mode again
	// (compressed instead of uncompressed, or the reverse), to measure whether that mode has become
	// faster.
	remeasureAfter = 64 << 20
)

// compressionChooser decides whether to compress a state transfer. For each mode it measures the
// time to process one MiB of the stream and hand it to the kernel, as fast as the link and
// Config.CopyRate allow. The measurement therefore reflects incompressible data and a busy CPU as
// well as the speed of the link.
type compressionChooser struct {
	compress                  bool
	plainCost, compressedCost time.Duration // time per MiB; 0 if unknown
	sinceSwitch               int           // bytes sent since the mode last changed
	bytes                     int           // bytes in the current measurement
	busy                      time.Duration // time spent on those bytes
}

// record notes that sending the given number of stream bytes took d, and chooses the mode again
// when a measurement is complete.
func (p *compressionChooser) record(bytes int, d time.Duration) {
	p.sinceSwitch += bytes
	p.bytes += bytes
	p.busy += d
	if p.bytes < minCostWindow || (p.bytes < costWindow && p.busy < slowLinkCost*costWindow>>20) {
		return
	}
	this, other := &p.plainCost, &p.compressedCost
	if p.compress {
		this, other = other, this
	}
	*this = time.Duration(float64(p.busy) / float64(p.bytes) * (1 << 20))
	if p.sinceSwitch >= remeasureAfter {
		*other, p.sinceSwitch = 0, 0
	}
	// A cost of 0 means that the mode must be measured, and this condition then selects that mode.
	// A plainCost of 0 turns compression off, and a compressedCost of 0 turns it on if the link is
	// slow.
	compressed := p.plainCost >= slowLinkCost && float64(p.compressedCost) < maxCompressedRatio*float64(p.plainCost)
	if compressed != p.compress {
		p.compress, p.sinceSwitch = compressed, 0
	}
	p.bytes, p.busy = 0, 0
}

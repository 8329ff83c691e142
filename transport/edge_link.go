package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/tcpopt"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

const (
	// edgeTimeout is how long the upstream may be silent after a response is due, before the edge
	// pings it. edgeIdleTimeout applies while no call is pending.
	edgeTimeout     = 500 * time.Millisecond
	edgeIdleTimeout = 5 * time.Second
	// edgePingTimeout is how long an edge waits for any data after a ping, in addition to three
	// round trips. It is doubled for an upstream at another site.
	edgePingTimeout = time.Second
	// edgeFrameTimeout replaces that timeout while a frame from another site is arriving. The response
	// to the ping has to wait for the frame, whose bytes a slow link delivers in bursts: TLS holds them
	// back until a record is complete, and TCP until a lost packet has been sent again.
	edgeFrameTimeout = 15 * time.Second
	// edgeSlowFrame is how long a frame may take to arrive before the receiver confirms that it is
	// arriving.
	edgeSlowFrame = 500 * time.Millisecond
	// edgeAbandonedAfter is how long an upstream keeps the link of a silent edge.
	edgeAbandonedAfter = 20 * time.Second
	// maxEdgeCalls is the number of calls that an upstream serves concurrently for one link. Their
	// requests together may have maxCall bytes.
	maxEdgeCalls = 4096
)

var (
	errEdgeLinkClosed = errors.New("the connection was closed")
	errEdgeSilent     = errors.New("the other node has stopped responding")
)

// EdgeLink is the connection between an edge and its upstream. The edge makes calls, and the
// upstream serves them. The link sends nothing on its own while responses arrive on time, so an
// idle edge costs only its own requests.
type EdgeLink struct {
	// Peer is the node at the other end, and PeerIsEdge tells whether it is an edge or a member.
	Peer       command.Hello
	PeerIsEdge bool
	// Paged lists the methods whose responses the edge sizes to suit the link, and which are therefore
	// not sent in parts. It must be set before Serve is called.
	Paged []uint8

	conn      net.Conn
	accepted  bool          // this node is the upstream
	compress  bool          // the peer is at another site
	roundTrip time.Duration // of the handshake; 0 on the upstream
	limit     *rate.Limiter // nil if unlimited
	reader    edgeReader
	out       *recordWriter // nil on an encrypted connection
	writing   chan struct{} // held while a frame is written
	signaling atomic.Bool   // a ping or an edgeAlive frame is waiting to be written
	receiving atomic.Bool   // a frame has begun to arrive

	outdated <-chan struct{} // see outdatingConn; nil without TLS
	replace  atomic.Bool     // the upstream has sent edgeReplace

	inParts     bool // large frames are sent in parts
	window      partWindow
	peerRoom    *semaphore.Weighted // the bytes of parts that the peer is willing to hold
	unconfirmed atomic.Int64        // the number of parts that have arrived and are not confirmed yet

	opened              time.Time
	lastHeard, lastSent atomic.Int64  // as times since opened
	written             atomic.Uint64 // for recordWriter

	ctx     context.Context // canceled with the reason when the link fails
	cancel  context.CancelCauseFunc
	running sync.WaitGroup

	mu       sync.Mutex
	next     uint64               // guarded by mu
	calls    map[uint64]*edgeCall // guarded by mu
	draining bool                 // guarded by mu
	called   chan struct{}        // wakes monitor; capacity 1
}

// edgeCall is a call that is waiting for its response.
type edgeCall struct {
	due      time.Duration // when the response is expected, as a time since the link was opened
	response chan edgeFrame
}

// newEdgeLink returns the link for a completed handshake. The arguments sent and received are the
// checksums of the two greetings.
func newEdgeLink(nc net.Conn, mine, theirs *greeting, sent, received uint32) *EdgeLink {
	l := &EdgeLink{
		Peer: theirs.Hello, PeerIsEdge: theirs.Edge, conn: nc, compress: mine.Site != theirs.Site,
		writing: make(chan struct{}, 1), opened: time.Now(), called: make(chan struct{}, 1),
	}
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	if c, ok := tcpopt.Unwrap[outdatingConn](nc); ok {
		l.outdated = c.Outdated()
	}
	l.inParts, l.peerRoom = l.compress && mine.Parts && theirs.Parts, semaphore.NewWeighted(maxCall)
	l.window.turn, l.window.confirmed = make(chan struct{}, 1), make(chan struct{}, 1)
	l.reader = edgeReader{l: l, began: -1, parts: map[uint64][]byte{}}
	l.reader.buf = bufio.NewReaderSize(&l.reader, edgeReadBuffer)
	if mine.Records && theirs.Records {
		seed := bytesutil.CRC32C(0, binary.BigEndian.AppendUint32(nil, sent^received))
		l.reader.records, l.out = &recordReader{sum: seed}, &recordWriter{sum: seed}
	}
	return l
}

func (l *EdgeLink) startDialed() {
	l.calls = map[uint64]*edgeCall{}
	l.running.Go(func() { l.fail(l.readResponses()) })
	l.running.Go(l.monitor)
}

func (l *EdgeLink) fail(err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		err = errEdgeLinkClosed
	}
	l.cancel(err)
	_ = l.conn.Close()
}

// Close closes the link and fails its pending calls.
func (l *EdgeLink) Close() {
	l.fail(errEdgeLinkClosed)
	l.running.Wait()
}

// Drain closes the link as soon as no call is pending, so that changing the upstream does not
// leave the outcome of a write unknown.
func (l *EdgeLink) Drain() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.draining = true
	if len(l.calls) == 0 {
		l.fail(errEdgeLinkClosed)
	}
}

// IsOutdated reports whether either end will soon close the link, so that the edge should replace it.
func (l *EdgeLink) IsOutdated() bool {
	select {
	case <-l.outdated:
		return true
	default:
		return l.replace.Load()
	}
}

// announceOutdated tells the edge when the upstream's connection is outdated.
func (l *EdgeLink) announceOutdated() {
	select {
	case <-l.outdated:
		_, _ = l.send(l.ctx, edgeFrame{kind: edgeReplace}) // a failure ends the link
	case <-l.Done():
	}
}

// Done returns a channel that is closed when the link has failed or was closed.
func (l *EdgeLink) Done() <-chan struct{} { return l.ctx.Done() }

// Err returns the reason why the link is done, or nil.
func (l *EdgeLink) Err() error { return context.Cause(l.ctx) }

// RoundTrip returns the round-trip time that the dialing side measured in the handshake.
func (l *EdgeLink) RoundTrip() time.Duration { return l.roundTrip }

// Encrypted reports whether the peer has presented a certificate.
func (l *EdgeLink) Encrypted() bool { return IsEncrypted(l.conn) }

// Silence returns the time since data last arrived.
func (l *EdgeLink) Silence() time.Duration {
	return time.Since(l.opened) - time.Duration(l.lastHeard.Load())
}

// Call sends a request to the upstream and returns the response. hold is how long the upstream may
// delay the response on purpose. Errors are as for [Transport.Call].
func (l *EdgeLink) Call(ctx context.Context, method uint8, req []byte, hold time.Duration) ([]byte, error) {
	c := &edgeCall{due: time.Since(l.opened) + hold, response: make(chan edgeFrame, 1)}
	l.mu.Lock()
	id := l.next
	l.next++
	l.calls[id] = c
	l.mu.Unlock()
	defer l.forget(id)
	wake.TrySend(l.called, struct{}{})
	sent, err := l.send(ctx, edgeFrame{kind: edgeRequest, method: method, id: id, body: req})
	if !sent {
		return nil, fmt.Errorf("request to %s not sent: %w", l.Peer.Name, err)
	}
	select {
	case f := <-c.response:
		return l.resultOf(f)
	case <-ctx.Done():
		err = ctx.Err()
	case <-l.Done():
		err = l.Err()
	}
	select {
	case f := <-c.response:
		return l.resultOf(f)
	default:
		return nil, fmt.Errorf("%w: %w", command.ErrOutcomeUnknown.With("no response from %s", l.Peer.Name), err)
	}
}

func (l *EdgeLink) resultOf(f edgeFrame) ([]byte, error) {
	if f.kind == edgeError {
		return nil, decodePeerError(l.Peer, f.body)
	}
	return f.body, nil
}

func (l *EdgeLink) forget(id uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.calls, id)
	if l.draining && len(l.calls) == 0 {
		l.fail(errEdgeLinkClosed)
	}
}

func (l *EdgeLink) readResponses() error {
	for {
		f, err := l.reader.next()
		if err != nil {
			return err
		}
		switch f.kind {
		case edgeReplace:
			l.replace.Store(true)
		case edgeResponse, edgeError:
			l.mu.Lock()
			if c := l.calls[f.id]; c != nil {
				wake.TrySend(c.response, f)
			}
			l.mu.Unlock()
		}
	}
}

// signal sends a frame without a body in the background, unless one is already waiting.
func (l *EdgeLink) signal(kind uint8) {
	if l.signaling.CompareAndSwap(false, true) {
		l.running.Go(func() {
			defer l.signaling.Store(false)
			_, _ = l.send(l.ctx, edgeFrame{kind: kind}) // a failure ends the link
		})
	}
}

// monitor pings an upstream that is silent for longer than expected, and fails the link if that
// brings no data either.
func (l *EdgeLink) monitor() {
	timeout := edgePingTimeout + 3*l.roundTrip
	if l.compress {
		timeout += edgePingTimeout
	}
	for l.ctx.Err() == nil {
		if wait := l.untilOverdue(); wait > 0 {
			retry.SleepOr(l.ctx, wait, l.called)
			continue
		}
		heard := l.lastHeard.Load()
		l.signal(edgePing)
		limit := timeout
		if l.compress && l.receiving.Load() {
			limit = max(limit, edgeFrameTimeout)
		}
		for deadline := time.Now().Add(limit); retry.Sleep(l.ctx, min(timeout, time.Until(deadline))) && l.lastHeard.Load() == heard; {
			if !time.Now().Before(deadline) {
				l.fail(errEdgeSilent)
			}
		}
	}
}

// untilOverdue returns how much longer the upstream may stay silent.
func (l *EdgeLink) untilOverdue() time.Duration {
	heard := time.Duration(l.lastHeard.Load())
	l.mu.Lock()
	defer l.mu.Unlock()
	overdue := heard + edgeIdleTimeout
	for _, c := range l.calls {
		overdue = min(overdue, max(c.due, heard)+edgeTimeout)
	}
	return overdue + l.roundTrip - time.Since(l.opened)
}

// Serve runs handle for each call of the edge, concurrently, until the link fails or ctx is done.
// It then closes the link, waits for the handlers, and returns the reason.
func (l *EdgeLink) Serve(ctx context.Context, handle func(ctx context.Context, method uint8, req []byte) ([]byte, error)) error {
	defer context.AfterFunc(ctx, func() { l.fail(command.ErrStopping) })()
	l.accepted = true
	l.running.Go(l.announceOutdated)
	room := semaphore.NewWeighted(maxCall)
	for l.ctx.Err() == nil {
		switch f, err := l.reader.next(); {
		case err != nil:
			l.fail(err)
		case f.kind == edgePing:
			l.signal(edgeAlive)
		case f.kind == edgeRequest:
			cost := max(int64(len(f.body)), maxCall/maxEdgeCalls)
			if room.Acquire(l.ctx, cost) != nil {
				break
			}
			l.running.Go(func() {
				defer room.Release(cost)
				response, err := handle(l.ctx, f.method, f.body)
				l.respond(f.id, f.method, response, err)
			})
		}
	}
	l.running.Wait()
	return l.Err()
}

func (l *EdgeLink) respond(id uint64, method uint8, response []byte, err error) {
	f := edgeFrame{kind: edgeResponse, id: id, body: response, whole: slices.Contains(l.Paged, method)}
	if err == nil && len(response) > maxCall {
		err = errTooLarge
	}
	if err != nil {
		f.kind, f.body = edgeError, command.EncodeError(err)
	}
	_, _ = l.send(l.ctx, f) // if the link has failed, the response is dropped
}

package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// After the handshake, the dialing side of a watch connection sends only pings:
//
//	timestamp (8)
//
// The other side responds to each ping with its current condition:
//
//	timestamp (8) | term (8) | is leader (1) | length (2) | reason why it must not lead
const (
	pingSize       = 8
	pongSize       = 8 + 8 + 1 + 2
	maxReasonBytes = 512 // limit on the length of that reason
)

// longPauseIntervals is the length of a pause of this process, in ping intervals, after which the
// count of missed pings restarts from zero.
const longPauseIntervals = 4

// Watch tracks whether a peer's process is alive until ctx is done. It calls notify with a liveness
// report whenever the report changes. The calls are never concurrent, and notify must not block.
// Watch returns after the last call.
//
// Watch pings the peer once per interval on a dedicated connection that carries no bulk data, and
// redials immediately if the connection is lost. Data from the peer on any connection counts as a
// sign of life, so packet loss on one connection does not look like silence. The watched process is
// the one from the peer's latest handshake before the call, or else the first one that responds.
func (t *Transport) Watch(ctx context.Context, id string, interval time.Duration, notify func(peerproto.Liveness)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()
	p := t.peer(id)
	p.mu.Lock()
	w := &watch{t: t, peer: p, interval: interval, process: p.hello.Incarnation, notify: notify}
	p.mu.Unlock()
	ended := make(chan struct{})
	if !t.spawn(func() { defer close(ended); w.keepConnected(ctx) }) {
		return
	}
	w.countMisses(ctx)
	<-ended
}

// watch holds the state of one call to Watch.
type watch struct {
	t        *Transport
	peer     *peer
	interval time.Duration
	notify   func(peerproto.Liveness)

	mu       sync.Mutex
	process  string             // guarded by mu; incarnation of the watched process
	liveness peerproto.Liveness // guarded by mu
}

// update applies change to the liveness report, and calls notify if the report has changed.
func (w *watch) update(change func(p *peerproto.Liveness)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	old := w.liveness
	change(&w.liveness)
	if w.liveness != old {
		w.notify(w.liveness)
	}
}

// countMisses counts the consecutive intervals in which nothing arrived from the peer. It runs on
// the goroutine that called Watch.
func (w *watch) countMisses(ctx context.Context) {
	timer := time.NewTimer(w.interval)
	defer timer.Stop()
	last, heard := time.Now(), w.peer.received.Load()
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		now, before := time.Now(), heard
		heard = w.peer.received.Load()
		// A late timer means that this process was stalled, and data from the peer may still be
		// waiting to be read. Such an interval does not count as missed, and a long stall resets
		// the count.
		took := now.Sub(last)
		last = now
		w.update(func(p *peerproto.Liveness) {
			switch {
			case heard != before, took > longPauseIntervals*w.interval:
				p.Missed = 0
			case took <= 2*w.interval:
				p.Missed++
			}
		})
		timer.Reset(w.interval) // unlike a ticker, this never shortens an interval
	}
}

// keepConnected dials the peer and reads its responses, redialing until ctx is done.
func (w *watch) keepConnected(ctx context.Context) {
	backoff := retry.Backoff{Min: max(w.interval/8, time.Millisecond), Max: w.interval}
	for ctx.Err() == nil {
		c, refused, err := w.dial(ctx)
		if err == nil {
			backoff.Reset()
			w.noteIncarnation(c.remote.Incarnation)
			w.listen(ctx, c)
			continue
		}
		if refused {
			w.update(func(p *peerproto.Liveness) { p.Refused = true })
		}
		backoff.Wait(ctx)
	}
}

// dial connects to the peer. refused is true if every known address of the peer refused the
// connection.
func (w *watch) dial(ctx context.Context) (c *conn, refused bool, err error) {
	addrs := w.t.addresses(w.peer.id)
	refused = len(addrs) > 0
	err = fmt.Errorf("the address of %s is unknown", w.peer.id)
	for _, addr := range addrs {
		if c, err = w.t.dial(ctx, purposeWatch, w.peer.id, addr); err == nil {
			return c, false, nil
		}
		refused = refused && errors.Is(err, syscall.ECONNREFUSED)
	}
	return nil, refused, err
}

// noteIncarnation records which process responded, and whether it has replaced the watched process.
func (w *watch) noteIncarnation(incarnation string) {
	w.update(func(p *peerproto.Liveness) {
		if w.process == "" {
			w.process = incarnation
		}
		if incarnation == w.process {
			p.Refused = false
		} else {
			p.Replaced = true
		}
	})
}

// listen pings the peer and reads the responses until the connection fails. It gives up on a
// connection that is silent for Config.DeadAfter, even if the peer is active on other connections.
func (w *watch) listen(ctx context.Context, c *conn) {
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	epoch := time.Now()
	if !w.t.spawn(func() { c.ping(w.interval, epoch) }) {
		return
	}
	r := bufio.NewReader(c)
	for {
		if err := c.SetReadDeadline(time.Now().Add(w.t.cfg.DeadAfter)); err != nil {
			return
		}
		stamp, said, err := readPong(r)
		if err != nil {
			return
		}
		if rtt := time.Since(epoch) - time.Duration(stamp); rtt > 0 {
			c.peer.recordPing(rtt)
		}
		w.update(func(p *peerproto.Liveness) {
			if !p.Replaced {
				p.Reported = said
			}
		})
	}
}

// ping writes a ping once per interval until the connection is closed.
func (c *conn) ping(interval time.Duration, epoch time.Time) {
	defer c.Close()
	tick := time.NewTicker(interval)
	defer tick.Stop()
	var b [pingSize]byte
	for {
		binary.BigEndian.PutUint64(b[:], uint64(time.Since(epoch)))
		if err := c.SetWriteDeadline(time.Now().Add(c.t.cfg.DeadAfter)); err != nil {
			return
		}
		if _, err := c.Write(b[:]); err != nil {
			return
		}
		select {
		case <-tick.C:
		case <-c.done:
			return
		}
	}
}

// serveWatch responds to the pings on one connection.
func (t *Transport) serveWatch(c *conn) error {
	var ping [pingSize]byte
	var out []byte
	for {
		if err := c.SetDeadline(time.Now().Add(t.cfg.IdleTimeout)); err != nil {
			return err
		}
		if _, err := io.ReadFull(c, ping[:]); err != nil {
			if err == io.EOF {
				err = nil
			}
			return err
		}
		out = appendPong(out[:0], binary.BigEndian.Uint64(ping[:]), t.cfg.Node.Condition())
		if _, err := c.Write(out); err != nil {
			return err
		}
	}
}

func appendPong(b []byte, stamp uint64, said peerproto.Condition) []byte {
	unfit := said.Unfit[:min(len(said.Unfit), maxReasonBytes)]
	b = binary.BigEndian.AppendUint64(b, stamp)
	b = binary.BigEndian.AppendUint64(b, said.Term)
	b = appendBool(b, said.Leads)
	b = binary.BigEndian.AppendUint16(b, uint16(len(unfit)))
	return append(b, unfit...)
}

func readPong(r io.Reader) (stamp uint64, said peerproto.Condition, err error) {
	var b [pongSize]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return 0, said, err
	}
	said.Term, said.Leads = binary.BigEndian.Uint64(b[8:]), b[16] != 0
	n := binary.BigEndian.Uint16(b[17:])
	if n > maxReasonBytes {
		return 0, said, fmt.Errorf("reason of %d bytes is too long", n)
	}
	unfit := make([]byte, n)
	if _, err := io.ReadFull(r, unfit); err != nil {
		return 0, said, err
	}
	said.Unfit = string(unfit)
	return binary.BigEndian.Uint64(b[:]), said, nil
}

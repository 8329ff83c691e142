package transport

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// On a slow link, a large frame would hold up session renewals and revocations for a long time. Between
// sites it is therefore sent as a series of edgePart frames, followed by the frame itself with the end of
// the body. Other frames, including the parts of other calls, pass in between.
//
// That alone would only move the queue into the kernel, a router or a proxy. So the receiver confirms
// the parts, and the sender keeps only as many under way as the link delivers soon.

const (
	// edgePartSize is the size of a part, which takes a quarter of a second at 128 kbit/s.
	edgePartSize = 4 << 10
	// minPartsUnderWay is the number of parts that may be unconfirmed, however slow the link is.
	minPartsUnderWay = 2
	// drainInterval is how often a sender that never pauses waits for all confirmations, to measure the round trip again.
	drainInterval = 10 * time.Second
)

var errUnsentPartsConfirmed = errors.New("the other node has confirmed data that was not sent")

// sendInParts sends a large frame. Until the end of its body is written, the frame counts as not sent,
// and the peer is told to discard it if ctx is done.
func (l *EdgeLink) sendInParts(ctx context.Context, f edgeFrame) (sent bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	size := int64(len(f.body))
	if err = l.peerRoom.Acquire(ctx, size); err == nil {
		defer l.peerRoom.Release(size)
		for ; err == nil && len(f.body) > edgePartSize; f.body = f.body[edgePartSize:] {
			if err = l.window.reserve(ctx); err == nil {
				// The window has counted the part, so it must be written even if ctx is done.
				_, err = l.sendWhole(l.ctx, edgeFrame{kind: edgePart, id: f.id, body: f.body[:edgePartSize]})
			}
		}
		if err == nil {
			sent, err = l.sendWhole(ctx, f)
		}
		if !sent {
			_, _ = l.sendWhole(l.ctx, edgeFrame{kind: edgeDiscard, id: f.id}) // a failure ends the link
		}
	}
	if err != nil && l.Err() != nil {
		err = l.Err()
	}
	return sent, err
}

// partWindow limits the parts that are under way to the number that the peer has confirmed within the
// last round trip and maxQueueDelay. That number grows with each round trip until the link is
// full. Unlike window, it needs no measurements from the kernel, which sees only the path to the first proxy.
//
// The round trip counts only once, because it includes the wait behind parts in the opposite direction.
// Any part can lower it. A route can also become longer, but only a part that has had the link to itself
// can show that, because any other may have waited in a queue.
type partWindow struct {
	turn      chan struct{} // held by the sender that is next, so that senders alternate; capacity 1
	confirmed chan struct{} // wakes that sender; capacity 1

	mu        sync.Mutex    // guards the fields below
	roundTrip time.Duration // 0 until a part has been confirmed
	underWay  []time.Time   // when each unconfirmed part was sent
	recent    []time.Time   // when each of the latest parts was confirmed
	drained   time.Time     // when a part was last sent with no other under way
	alone     bool          // underWay[0] is that part, and no part of the peer has arrived since
}

// reserve waits until another part may be sent, and counts it as under way.
func (w *partWindow) reserve(ctx context.Context) error {
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		if w.tryReserve() {
			return nil
		}
		select {
		case <-w.confirmed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func (w *partWindow) tryReserve() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if len(w.underWay) == 0 {
		w.drained, w.alone = now, true
		w.skipPause(now)
	}
	old, _ := slices.BinarySearchFunc(w.recent, now.Add(-w.roundTrip-maxQueueDelay), time.Time.Compare)
	w.recent = w.recent[old:]
	if len(w.underWay) >= max(len(w.recent), minPartsUnderWay) || now.Sub(w.drained) > drainInterval {
		return false
	}
	w.underWay = append(w.underWay, now)
	return true
}

// skipPause keeps the confirmations from aging during a short pause, so that each of a series of large
// writes starts with the window that the last one has reached.
func (w *partWindow) skipPause(now time.Time) {
	if len(w.recent) == 0 {
		return
	}
	if pause := now.Sub(w.recent[len(w.recent)-1]); pause < speedLifetime {
		for i, at := range w.recent {
			w.recent[i] = at.Add(pause)
		}
	}
}

// notePeerPart notes that a part of the peer has arrived, behind which confirmations may have to wait.
func (w *partWindow) notePeerPart() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.alone = false
}

// confirm notes that n more parts have arrived.
func (w *partWindow) confirm(n uint64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n > uint64(len(w.underWay)) {
		return errUnsentPartsConfirmed
	}
	now := time.Now()
	for _, sent := range w.underWay[:n] {
		if took := now.Sub(sent); w.alone || w.roundTrip == 0 || took < w.roundTrip {
			w.roundTrip = took
		}
		w.recent, w.alone = append(w.recent, now), false
	}
	w.underWay = w.underWay[n:]
	wake.TrySend(w.confirmed, struct{}{})
	return nil
}

// assemble handles the frames that concern parts. Any other frame gets the parts that belong in front of
// its body, and complete is true.
func (r *edgeReader) assemble(f *edgeFrame) (complete bool, err error) {
	switch f.kind &^ edgeCompressed {
	case edgeConfirm:
		return false, r.l.window.confirm(f.id)
	case edgePart:
		if len(f.body) != edgePartSize {
			return false, errors.New("the other node has sent a part of the wrong size")
		}
		r.partBytes += len(f.body)
		if r.partBytes > maxCall {
			return false, errTooLarge
		}
		r.parts[f.id] = append(r.parts[f.id], f.body...)
		r.l.window.notePeerPart()
		r.l.confirmPart()
		return false, nil
	case edgeDiscard:
		r.takeParts(f.id)
		return false, nil
	case edgeRequest, edgeResponse, edgeError:
		if parts := r.takeParts(f.id); parts != nil {
			f.body = append(parts, f.body...)
			if len(f.body) > maxCall {
				return false, errTooLarge
			}
		}
	}
	return true, nil
}

// takeParts removes and returns the parts that have arrived for a call.
func (r *edgeReader) takeParts(id uint64) []byte {
	parts := r.parts[id]
	delete(r.parts, id)
	r.partBytes -= len(parts)
	return parts
}

// confirmPart confirms a part in the background, because reading must never wait for writing. Parts that
// arrive in the meantime are confirmed together.
func (l *EdgeLink) confirmPart() {
	if l.unconfirmed.Add(1) > 1 {
		return
	}
	l.running.Go(func() {
		for n := l.unconfirmed.Load(); n > 0; n = l.unconfirmed.Add(-n) {
			_, _ = l.sendWhole(l.ctx, edgeFrame{kind: edgeConfirm, id: uint64(n)}) // a failure ends the link
		}
	})
}

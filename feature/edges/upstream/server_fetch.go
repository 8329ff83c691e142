package upstream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// feed is what an upstream has sent to an edge. An edge that fails to apply an update sends its
// position again, so its next fetch acknowledges all of this.
type feed struct {
	subset command.Subset
	// held is as in batch.
	held  command.Subset
	head  edgedb.Head
	route []byte
	// sent is the position up to which all changes were sent, or are in unsent. It is after head.Revision
	// while a revision or a change is sent in parts.
	sent   command.Position
	unsent []byte
	// backlog is set from a synchronization until the edge has caught up.
	backlog *backlog
	// shortcut is the one that is being sent, if any. nextSurvey is the time at which to look for another,
	// and is zero while the edge keeps up.
	shortcut   shortcut
	nextSurvey time.Time
	// wasted is the number of bytes that the edge has received on its last link, and could not use.
	wasted int
	// complete is set if the edge has all of subset. Otherwise it acknowledges nothing.
	complete bool
	// acked is what the edge has acknowledged, and offered what it will have with the last update.
	acked, offered Progress
}

const (
	// searchStep is the number of revisions that a fetch searches between looks at the clock, and
	// searchTime is how long it may search.
	searchStep = 1024
	searchTime = 250 * time.Millisecond
	// driftShare is the share of a duration that is deducted before another node relies on it, because
	// clocks differ slightly in speed.
	driftShare = 1000
)

// fetch serves protocol.MethodFetch. It responds as soon as there is something to send.
func (ss *session) fetch(ctx context.Context, b []byte) ([]byte, error) {
	clock := ss.backend.Clock()
	arrived := clock.Monotonic()
	req, err := protocol.DecodeFetchRequest(b)
	if err == nil {
		err = ss.acknowledge(req.Report)
	}
	if err != nil {
		return nil, err
	}

	timeout := time.NewTimer(req.Wait)
	defer timeout.Stop()
	for due := req.Wait == 0; ; {
		if clock.Monotonic()-arrived > protocol.PageIdleTime {
			req.MaxBytes = min(req.MaxBytes, protocol.InitialPage)
		}
		hurry, rerouted, proved := ss.hurry.Wait(), ss.source.Rerouted(), ss.source.Proved()
		proof, proven := ss.backend.Proof() // before the view, so that it holds for the view
		// A relay may pass on a change just before it records the proof that came with it. The sibling's
		// blocking queries then wait for that proof.
		due = due || (proved != nil && proven && proof.Monotonic-ss.feed.offered.proof.Monotonic > protocol.SiblingWait)

		u, changed, err := ss.nextUpdate(ctx, req.MaxBytes, ss.nudged.Swap(false) || due)
		switch {
		case err != nil:
			return nil, err
		case u != nil && proven && !u.More && !u.Restart:
			now := node.Now(clock)
			held := now.Monotonic - arrived
			u.Proof, u.HasProof, ss.feed.offered.proof = held-held/driftShare-proof.Age(now), true, proof
			fallthrough
		case u != nil:
			if req.Wait > 0 && !u.More { // the edge has nothing else to do
				f := &ss.feed
				f.backlog.close()
				f.backlog = nil
			}
			return u.Encode(), nil
		}

		select {
		case <-changed:
		case <-hurry:
		case <-rerouted:
		case <-proved:
		case <-timeout.C:
			due = true
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// acknowledge records that the edge has applied the last update.
func (ss *session) acknowledge(encoded []byte) error {
	if f := &ss.feed; f.complete && f.offered.Revision > 0 {
		f.acked = f.offered
	}
	if len(encoded) > 0 {
		return ss.receiveReport(encoded)
	}
	ss.track(ss, nil, nil)
	return nil
}

// receiveReport records an edge's new report.
func (ss *session) receiveReport(encoded []byte) error {
	if len(encoded) > maxReport {
		return fmt.Errorf("a report of %d bytes is too long", len(encoded))
	}
	r, err := protocol.FromJSON[protocol.Report](encoded, nil)
	if err != nil {
		return err
	}
	return ss.trackReport(&r)
}

// trackReport is like Server.track, but first checks that the edge is still registered.
func (ss *session) trackReport(r *protocol.Report) error {
	o, err := ss.open()
	if err != nil {
		return err
	}
	defer o.View.Close()
	ss.track(ss, r, o.Catalog)
	return nil
}

// nextUpdate returns the update that brings the edge closer to the current state. If there is no
// reason to send one and due is false, it returns a channel that signals the next change instead.
func (ss *session) nextUpdate(ctx context.Context, maxBytes int, due bool) (*protocol.Update, <-chan struct{}, error) {
	done, err := ss.scanning(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer done()
	o, err := ss.open()
	if err != nil {
		return nil, nil, err
	}
	defer o.View.Close()

	f := &ss.feed
	synchronizing := f.backlog != nil && ss.inGeneration(o)
	if (!synchronizing && !ss.isPlaced(o)) || !slices.Equal(o.Subset, f.subset) {
		return &protocol.Update{Restart: true}, nil, nil
	}

	if ss.isPlaced(o) {
		f.considerShortcut(o, maxBytes)
	}
	f.shortcut.inherit(o, f.sent)

	b := batch{held: f.held, maxBytes: maxBytes, omits: f.shortcut.omits}
	reached, err := f.collect(o, &b)
	if errors.Is(err, command.ErrCompacted) {
		return &protocol.Update{Restart: true}, nil, nil
	} else if err != nil {
		return nil, nil, err
	}

	u, head := &protocol.Update{Skipped: edgedb.Coalesce(b.skipped, protocol.MaxSpans)}, o.Head
	u.Encoded, f.unsent = cutPart(b.encoded, maxBytes)
	u.Continued = len(f.unsent) > 0
	u.More = u.Continued || reached != command.EndOf(head.Revision)
	if u.Continued {
		head = f.head.WithCatalogOf(o.Head)
	} else if u.More {
		head = headWithin(o, f.head, reached)
	}
	if f.shortcut.Hides(head.Revision) {
		head = f.head.WithCatalogOf(o.Head)
	} else if head.Revision >= f.shortcut.Until {
		u.Deferred, f.shortcut = f.shortcut.Deferred, shortcut{}
	}

	if !u.More {
		f.nextSurvey = time.Time{}
	} else if f.nextSurvey.IsZero() {
		f.nextSurvey = time.Now().Add(surveyAfter)
	}

	if u.Catalog, u.Gap = ss.catalog.advance(o, maxBytes); u.Gap != protocol.GapNone {
		u.More, u.Head = true, &head // the catalog may change further while the edge closes the gap
	}
	route := bytesutil.MustJSON(ss.source.Route())
	if !bytes.Equal(route, f.route) {
		u.Route = route
	}

	hasChanges := u.More || len(u.Encoded) > 0 || len(u.Skipped) > 0 || u.Deferred.Until != 0
	hasNews := hasChanges || u.ChangesCatalog() || u.Route != nil
	if !due && !hasNews && !ss.isWanted(f.head.Revision, head.Revision) {
		f.sent = reached
		return nil, o.Changed, nil
	}

	if head != f.head {
		u.Head = &head
	}
	f.head, f.route, f.sent = head, route, reached
	f.offered = Progress{Revision: head.Revision, Catalog: o.Catalog.Digest(), Generation: o.Generation, subset: o.Subset, proof: f.offered.proof}
	return u, nil, nil
}

// collect adds to b the next changes to send, and returns the position that they reach.
func (f *feed) collect(o *Offer, b *batch) (reached command.Position, err error) {
	switch {
	case len(f.unsent) > 0:
		b.encoded = f.unsent
		return f.sent, nil
	case f.backlog != nil:
		return f.backlog.collect(o, f.sent, b)
	}
	return collect(o, f.sent, b)
}

// collect adds to b the site's changes after the given position, and returns the position that it
// has reached. It stops early when b is full, or after searchTime.
func collect(o *Offer, after command.Position, b collector) (reached command.Position, err error) {
	began, full := time.Now(), false
	add := func(c command.Change) bool {
		if !o.Subset.Covers(c.Record.Key) {
			return true
		}
		if full = b.isFull(); !full {
			b.add(&c)
			reached = c.At
		}
		return !full
	}
	reached = after
	for s := range o.Spans(after.WholeRevision()) {
		s.Last = min(s.Last, o.Head.Revision)
		if s.First > s.Last {
			break
		}
		if skipped := command.EndOf(s.First - 1); reached.Before(skipped) {
			reached = skipped
		}
		for reached.Before(command.EndOf(s.Last)) {
			if time.Since(began) > searchTime {
				return reached, nil
			}
			to := min(o.View.Reach(reached.Revision, searchStep), s.Last)
			if err := o.View.ChangesAfter("", reached, to, add); err != nil || full {
				return reached, err
			}
			reached = command.EndOf(to)
		}
	}
	return command.EndOf(o.Head.Revision), nil
}

// headWithin returns the head for an edge that had the head old, and now gets the changes up to
// reached, which is before the end of o.
func headWithin(o *Offer, old edgedb.Head, reached command.Position) edgedb.Head {
	whole := reached.WholeRevision()
	if whole <= old.Revision {
		return old.WithCatalogOf(o.Head)
	}
	h := o.Head
	h.Revision, h.Wall = whole, old.Wall
	h.Lineage, _ = o.View.LineageAt(whole) // zero means unknown
	h.KVRevision, h.Oldest, h.Buried = min(h.KVRevision, whole), min(h.Oldest, whole), min(h.Buried, whole)
	return h
}

// want makes the pending or next fetch respond as soon as it can give the edge a revision.
func (ss *session) want(revision uint64) {
	ss.mu.Lock()
	ss.wanted = max(ss.wanted, revision)
	ss.mu.Unlock()
	ss.hurry.Notify()
}

// isWanted reports whether an edge that is at the revision has is waiting for a later one, and
// whether the revision available would bring it closer.
func (ss *session) isWanted(has, available uint64) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return has < min(ss.wanted, available)
}

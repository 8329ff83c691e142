package edge

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/subset"
)

// errUnconfirmed means that an edge may know more than its upstream, and that only the leader can
// tell which of the two has the cluster's history.
var errUnconfirmed = errors.New("the upstream's state must be confirmed by the leader")

// begin serves methodBegin. It decides whether the edge can continue from its position.
func (ss *session) begin(ctx context.Context, req []byte) ([]byte, error) {
	if len(req) > maxReport+command.MaxSubsetPrefixes*2*command.MaxKey {
		return nil, fmt.Errorf("a position of %d bytes is too long", len(req))
	}
	p, err := fromJSON[position](req, nil)
	if err != nil {
		return nil, err
	}
	ss.awaitCatalogChange(ctx, &p)
	ss.setPlaced(false)
	result, err := ss.plan(ctx, &p, false)
	if errors.Is(err, errUnconfirmed) {
		if err = ss.reportWitness(ctx, p.Head, false); err == nil {
			_, err = ss.readConsistently(ctx)
		}
		if err != nil {
			return nil, fmt.Errorf("%s is behind this edge or has a different history, and cannot reach the leader: %v", ss.name, err)
		}
		result, err = ss.plan(ctx, &p, true)
	}
	if err == nil && result.Lost && !p.Reconciles { // such an edge is too old to report its locks
		err = ss.reportWitness(ctx, p.Head, true)
	}
	if err == nil {
		result, err = ss.restrict(ctx, &p, result)
	}
	if errors.Is(err, command.ErrNotReady) || err == nil && result.Later {
		// The edge waits for this relay and asks again, so it must not appear to be unreachable.
		if ss.feed.acked, ss.feed.offered = (progress{}), (progress{}); !ss.waiting {
			ss.waiting = ss.trackReport(&p.Report) == nil
		}
		return toJSON(result, err)
	} else if err != nil {
		return nil, err
	}
	ss.waiting = false
	ss.setPlaced(result.Target == nil)
	return toJSON(result, ss.trackReport(&p.Report))
}

// awaitCatalogChange waits for up to p.Wait until the site's catalog differs from the edge's.
func (ss *session) awaitCatalogChange(ctx context.Context, p *position) {
	for end := time.Now().Add(min(p.Wait, remoteWait)); time.Now().Before(end); {
		o, err := ss.open()
		if err != nil {
			return // plan reports it
		}
		differs := o.catalog.Digest() != p.Catalog
		if o.view.Close(); differs || !retry.SleepOr(ctx, time.Until(end), o.changed) {
			return
		}
	}
}

// reportWitness tells the leader of an edge's position, which a rollback may have lost.
func (ss *session) reportWitness(ctx context.Context, h subset.Head, locksUnknown bool) error {
	w := command.Witness{Epoch: h.Epoch, Revision: h.Revision, Unreadable: locksUnknown}
	// A catalog that is very far ahead may be from a later epoch than h.Epoch.
	if h.CatalogRevision > h.Revision && h.CatalogRevision-h.Revision < 1<<31 {
		w.Revision = h.CatalogRevision
	} else if h.Lineage != (command.Lineage{}) {
		w.Lineage = hex.EncodeToString(h.Lineage[:])
	}
	_, err := ss.source.query(ctx, ss.peer.Site, query{queryWitness, string(bytesutil.MustJSON(w))})
	if errors.Is(err, command.ErrNotOnEdge) { // this relay's upstream runs an older version
		return nil
	}
	return err
}

// plan compares an edge's position with the current state, and resets the feed accordingly.
// confirmed is true if a consistent read has succeeded since the position arrived.
func (ss *session) plan(ctx context.Context, p *position, confirmed bool) (result plan, err error) {
	o, err := ss.open()
	if err != nil {
		return result, err
	}
	defer o.view.Close()
	if err := ss.catalog.check(p, o); err != nil {
		return result, err
	}
	f, ready := &ss.feed, ss.canFeed(o, p)
	switch {
	case (!ready || p.isAheadOf(o)) && p.Head.Epoch == o.head.Epoch && p.Head.CatalogRevision < o.head.CatalogRevision:
		u := ss.catalog.begin(p, o)
		return plan{Catalog: u.encode(), Later: true}, nil
	case !ready:
		return result, command.ErrNotReady.With("%s is still fetching the site's keys", ss.name)
	case p.Head.Epoch > o.head.Epoch:
		return result, fmt.Errorf("%s is in epoch %d, but this edge has followed epoch %d", ss.name, o.head.Epoch, p.Head.Epoch)
	case p.Synced && ss.inGeneration(o) && p.Head.Revision == f.head.Revision && ss.canFollow(o, p):
	default:
		// If this node's state was replaced, what it has sent before may have been wrong.
		p.Doubt = p.Doubt || f.subset != nil && !ss.inGeneration(o)
		if result, err = planFor(p, o, confirmed, ss.canFollow(o, p)); err != nil {
			return result, err
		}
	}
	keys, earlier, sent := f.subset, f.backlog, f.sent
	if *f = (feed{head: p.Head, subset: o.subset, held: o.subset}); ss.interleaves() {
		f.held = o.subset.Intersect(p.Held)
	}
	if result.Target != nil {
		f.head = *result.Target
		result.LostAfter = o.catalog.Cluster().Outages.LostAfter(p.Head.Revision, p.Head.Wall)
	} else if f.complete = slices.Equal(p.Held, o.subset); f.complete {
		f.acked = progress{revision: p.Head.Revision, catalog: p.Catalog, generation: o.generation, subset: o.subset}
	}
	f.sent = command.EndOf(f.head.Revision)
	result.Resumes = result.Target == nil && f.resume(o, p.Resume)
	if p.Synced && result.Target == nil && !result.Resumes && f.sent == sent && ss.inGeneration(o) && slices.Equal(o.subset, keys) {
		f.backlog = earlier // it may have changes that have been compacted since
	} else if earlier.close(); !f.complete && ss.interleaves() {
		f.backlog = ss.startBacklog(ctx, o, f.sent)
	}
	if result.HistoryFrom = max(o.unfilledUpTo(o.subset), o.deferred.Until); o.partial {
		result.Subset = o.subset
	}
	u := ss.catalog.begin(p, o)
	result.Catalog = u.encode()
	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.generation = o.generation
	return result, nil
}

// canFeed reports whether o has enough to feed an edge at p. A relay that is still fetching prefixes or
// history can feed the edges that hold no other prefixes, if they know how to add the rest later.
func (ss *session) canFeed(o *offer, p *position) bool {
	switch {
	case o.head.Revision == 0 || o.partial && len(o.subset) == 0:
		return false
	case !ss.interleaves():
		return !o.partial && o.unfilledUpTo(o.subset) == 0 && o.deferred.Until == 0
	}
	return o.subset.Includes(p.Held.Intersect(o.catalog.Subset()))
}

// canFollow reports whether the prefixes that an edge holds allow it to follow o.
func (ss *session) canFollow(o *offer, p *position) bool {
	return slices.Equal(p.Held, o.subset) || ss.interleaves() && o.subset.Includes(p.Held)
}

// unfilledUpTo returns the last revision of which a relay may lack changes of some keys, or 0.
func (o *offer) unfilledUpTo(keys command.Subset) uint64 {
	if o.historyFrom == nil {
		return 0
	}
	return o.historyFrom(keys)
}

// isAheadOf reports whether the edge knows of a revision whose keys o lacks.
func (p *position) isAheadOf(o *offer) bool {
	return max(p.Head.Revision, p.Head.CatalogRevision) > o.head.Revision
}

// planFor decides whether an edge at p must synchronize, and to which head. canFollow is false if it
// must do so because of the prefixes that it holds.
func planFor(p *position, o *offer, confirmed, canFollow bool) (plan, error) {
	at := p.Head.Revision
	lineage, err := o.view.LineageAt(at)
	comparable := err == nil && lineage != command.Lineage{} && p.Head.Lineage != command.Lineage{}
	lost := p.isAheadOf(o) || o.view.Given(at) != nil || skips(o.catalog, at) || comparable && lineage != p.Head.Lineage
	// Without lineages, only the time shows that the edge has seen a newer history than this node,
	// such as the one after a rollback of the home site.
	doubtful := !comparable && p.Head.Wall > o.head.Wall
	target := o.head
	switch {
	case (lost || doubtful) && !confirmed:
		return plan{}, errUnconfirmed
	case lost:
		if p.Head.Epoch == o.head.Epoch {
			// The cluster assigns the lost revisions a second time. Drop the history, so that the
			// edge's clients start over instead of resuming at such a revision.
			target.Oldest = target.Revision
		}
		return plan{Target: &target, Lost: true}, nil
	case at == 0 || at < max(o.head.Oldest, o.head.Restored, o.unfilledUpTo(p.Held)):
		return plan{Target: &target}, nil
	case o.deferred.Hides(at):
		// A relay cannot compare the keys at this revision, but the outages show whether the cluster has lost it.
		if c := o.catalog.Cluster(); p.Doubt || !canFollow || !recordsOutages(c) || c.Outages.LostAfter(at, p.Head.Wall) > 0 {
			return plan{Target: &target}, nil
		}
		return plan{}, nil
	case comparable && !p.Doubt && canFollow:
		return plan{}, nil
	}
	// Synchronize at the edge's own revision, at which it should already have most of the data.
	target = p.Head.WithCatalogOf(o.head)
	compaction{o.head.Oldest, o.head.Buried}.applyTo(&target)
	if !comparable {
		target.Lineage = command.Lineage{}
	}
	return plan{Target: &target}, nil
}

func (ss *session) setPlaced(placed bool) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.placed = placed
}

// inGeneration reports whether the state has not been replaced since the edge's last plan.
func (ss *session) inGeneration(o *offer) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return ss.generation == o.generation
}

// isPlaced reports whether the edge's data is known to be part of the history of o.
func (ss *session) isPlaced(o *offer) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return ss.placed && ss.generation == o.generation
}

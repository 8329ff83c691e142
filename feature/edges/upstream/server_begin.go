package upstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/recovery"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// errUnconfirmed means that an edge may know more than its upstream, and that only the leader can
// tell which of the two has the cluster's history.
var errUnconfirmed = errors.New("the upstream's state must be confirmed by the leader")

// begin serves protocol.MethodBegin. It decides whether the edge can continue from its position.
func (ss *session) begin(ctx context.Context, req []byte) ([]byte, error) {
	if len(req) > maxReport+siterules.MaxSubsetPrefixes*2*command.MaxKey {
		return nil, fmt.Errorf("a position of %d bytes is too long", len(req))
	}
	p, err := protocol.FromJSON[protocol.FollowStart](req, nil)
	if err != nil {
		return nil, err
	}
	ss.awaitCatalogChange(ctx, &p)
	ss.setPlaced(false)
	result, err := ss.plan(ctx, &p, false)
	if errors.Is(err, errUnconfirmed) {
		if err = ss.reportWitness(ctx, p.Head); err == nil {
			_, err = ss.readConsistently(ctx)
		}
		if err != nil {
			return nil, fmt.Errorf("%s is behind this edge or has a different history, and cannot reach the leader: %v", ss.name, err)
		}
		result, err = ss.plan(ctx, &p, true)
	}
	if err == nil {
		result, err = ss.restrict(ctx, &p, result)
	}
	if errors.Is(err, command.ErrNotReady) || (err == nil && result.Later) {
		// The edge waits for this relay and asks again, so it must not appear to be unreachable.
		ss.feed.acked, ss.feed.offered = (Progress{}), (Progress{})
		if !ss.waiting {
			ss.waiting = ss.trackReport(&p.Report) == nil
		}
		return protocol.ToJSON(result, err)
	} else if err != nil {
		return nil, err
	}
	ss.waiting = false
	ss.setPlaced(result.Target == nil)
	return protocol.ToJSON(result, ss.trackReport(&p.Report))
}

// awaitCatalogChange waits for up to p.Wait until the site's catalog differs from the edge's.
func (ss *session) awaitCatalogChange(ctx context.Context, p *protocol.FollowStart) {
	for end := time.Now().Add(min(p.Wait, protocol.RemoteWait)); time.Now().Before(end); {
		o, err := ss.open()
		if err != nil {
			return // plan reports it
		}
		differs := o.Catalog.Digest() != p.Catalog
		o.View.Close()
		if differs || !retry.SleepOr(ctx, time.Until(end), o.Changed) {
			return
		}
	}
}

// reportWitness tells the leader of an edge's position, which a disk revert may have lost.
func (ss *session) reportWitness(ctx context.Context, h edgedb.Head) error {
	w := command.Witness{Epoch: h.Epoch, Revision: h.Revision, Lineage: recovery.Hex(h.Lineage)}
	// A catalog that is very far ahead may be from a later epoch than h.Epoch.
	if h.CatalogRevision > h.Revision && h.CatalogRevision-h.Revision < 1<<31 {
		w.Revision, w.Lineage = h.CatalogRevision, ""
	}
	_, err := ss.source.Query(ctx, ss.peer.Site, protocol.Query{Kind: protocol.QueryWitness, Arg: string(bytesutil.MustJSON(w))})
	return err
}

// plan compares an edge's position with the current state, and resets the feed accordingly.
// confirmed is true if a consistent read has succeeded since the position arrived.
func (ss *session) plan(ctx context.Context, p *protocol.FollowStart, confirmed bool) (result protocol.Plan, err error) {
	o, err := ss.open()
	if err != nil {
		return result, err
	}
	defer o.View.Close()
	if err := ss.catalog.check(p, o); err != nil {
		return result, err
	}

	f, ready := &ss.feed, ss.canFeed(o, p)
	switch {
	case (!ready || isAheadOf(p, o)) && p.Head.Epoch == o.Head.Epoch && p.Head.CatalogRevision < o.Head.CatalogRevision:
		u := ss.catalog.begin(p, o)
		return protocol.Plan{Catalog: u.Encode(), Later: true}, nil
	case !ready:
		return result, command.ErrNotReady.With("%s is still fetching the site's keys", ss.name)
	case p.Head.Epoch > o.Head.Epoch:
		return result, fmt.Errorf("%s is in epoch %d, but this edge has followed epoch %d", ss.name, o.Head.Epoch, p.Head.Epoch)
	case p.Synced && ss.inGeneration(o) && p.Head.Revision == f.head.Revision && o.Subset.Includes(p.Held):
	default:
		// If this node's state was replaced, what it has sent before may have been wrong.
		p.Doubt = p.Doubt || (f.subset != nil && !ss.inGeneration(o))
		if result, err = planFor(p, o, confirmed, o.Subset.Includes(p.Held)); err != nil {
			return result, err
		}
	}

	keys, earlier, sent := f.subset, f.backlog, f.sent
	*f = (feed{head: p.Head, subset: o.Subset, held: o.Subset.Intersect(p.Held)})
	if result.Target != nil {
		f.head = *result.Target
		result.LostAfter = cmp.Or(o.Catalog.Cluster().Outages.LostAfter(p.Head.Revision, p.Head.Wall), result.LostAfter)
	} else {
		f.complete = slices.Equal(p.Held, o.Subset)
		if f.complete {
			f.acked = Progress{Revision: p.Head.Revision, Catalog: p.Catalog, Generation: o.Generation, subset: o.Subset}
		}
	}

	f.sent = command.EndOf(f.head.Revision)
	result.Resumes = result.Target == nil && f.resume(o, p.Resume)
	continues := p.Synced && result.Target == nil && !result.Resumes && f.sent == sent
	if continues && ss.inGeneration(o) && slices.Equal(o.Subset, keys) {
		f.backlog = earlier // it may have changes that have been compacted since
	} else {
		earlier.close()
		if !f.complete {
			f.backlog = ss.startBacklog(ctx, o, f.sent)
		}
	}

	result.HistoryFrom = max(o.unfilledUpTo(o.Subset), o.Deferred.Until)
	if o.Partial {
		result.Subset = o.Subset
	}
	u := ss.catalog.begin(p, o)
	result.Catalog = u.Encode()

	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.generation = o.Generation
	return result, nil
}

// canFeed reports whether o has enough to feed an edge at p. A relay that is still fetching prefixes or
// history can feed the edges that hold no other prefixes.
func (ss *session) canFeed(o *Offer, p *protocol.FollowStart) bool {
	if o.Head.Revision == 0 || (o.Partial && len(o.Subset) == 0) {
		return false
	}
	return o.Subset.Includes(p.Held.Intersect(o.Catalog.Subset()))
}

// isAheadOf reports whether the edge knows of a revision whose keys o lacks.
func isAheadOf(p *protocol.FollowStart, o *Offer) bool {
	return max(p.Head.Revision, p.Head.CatalogRevision) > o.Head.Revision
}

// planFor decides whether an edge at p must synchronize, and to which head. canFollow is false if it
// must do so because of the prefixes that it holds.
func planFor(p *protocol.FollowStart, o *Offer, confirmed, canFollow bool) (protocol.Plan, error) {
	at := p.Head.Revision
	history := recovery.History{Revision: o.Head.Revision, Forks: o.Catalog.Cluster().Forks, LineageAt: o.View.LineageAt}
	found := history.Compare(recovery.LastWrite{Revision: at, Lineage: recovery.Hex(p.Head.Lineage)})
	comparable, lost := found.Relation == recovery.Shared, found.Relation == recovery.Lost || isAheadOf(p, o) || o.View.Given(at) != nil
	if fork, _ := epochs.ForkAfter(history.Forks, p.Head.Epoch); at > 0 && fork.Succeeds > p.Head.Epoch {
		lost = true // the backup did not record where the edge's epoch ended, so the edge compares its keys
	}
	// Without lineages, only the time shows that the edge has seen a newer history than this node,
	// such as the one after a revert of the home site.
	doubtful := !comparable && p.Head.Wall > o.Head.Wall

	target := o.Head
	switch {
	case (lost || doubtful) && !confirmed:
		return protocol.Plan{}, errUnconfirmed
	case lost:
		if p.Head.Epoch == o.Head.Epoch {
			// The cluster assigns the lost revisions a second time. Drop the history, so that the
			// edge's clients start over instead of resuming at such a revision.
			target.Oldest = target.Revision
		}
		return protocol.Plan{Target: &target, Lost: true, LostAfter: found.Common}, nil
	case at == 0 || at < max(o.Head.Oldest, o.Head.Restored, o.unfilledUpTo(p.Held)):
		return protocol.Plan{Target: &target}, nil
	case o.Deferred.Hides(at):
		// A relay cannot compare the keys at this revision, but the outages show whether the cluster has lost it.
		if c := o.Catalog.Cluster(); p.Doubt || !canFollow || !protocol.RecordsOutages(c) || c.Outages.LostAfter(at, p.Head.Wall) > 0 {
			return protocol.Plan{Target: &target}, nil
		}
		return protocol.Plan{}, nil
	case comparable && !p.Doubt && canFollow:
		return protocol.Plan{}, nil
	}

	// Synchronize at the edge's own revision, at which it should already have most of the data.
	target = p.Head.WithCatalogOf(o.Head)
	protocol.Compaction{Oldest: o.Head.Oldest, Buried: o.Head.Buried}.ApplyTo(&target)
	if !comparable {
		target.Lineage = command.Lineage{}
	}
	return protocol.Plan{Target: &target}, nil
}

func (ss *session) setPlaced(placed bool) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.placed = placed
}

// inGeneration reports whether the state has not been replaced since the edge's last plan.
func (ss *session) inGeneration(o *Offer) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return ss.generation == o.Generation
}

// isPlaced reports whether the edge's data is known to be part of the history of o.
func (ss *session) isPlaced(o *Offer) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return ss.placed && ss.generation == o.Generation
}

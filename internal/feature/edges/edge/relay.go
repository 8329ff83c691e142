package edge

import (
	"context"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// relay is an edge as a source for the other edges of its site. They hold the same subset, so it
// passes on everything that it has.
type relay struct {
	edge *Edge
	// lastChange is the revision of the last update that had changes. It is set before the update is
	// applied.
	lastChange atomic.Uint64
	// older holds the IDs of the siblings that were below command.LevelFleets at their last contact.
	older sync.Map
}

// noteSibling records the command level of a sibling.
func (r *relay) noteSibling(id string, level uint32) {
	if level < command.LevelFleets {
		r.older.Store(id, true)
	} else {
		r.older.Delete(id)
	}
}

// hasOlderSibling reports whether a registered edge of the site is known to be below command.LevelFleets.
func (r *relay) hasOlderSibling() bool {
	for id := range r.older.Range {
		if slices.ContainsFunc(edgesIn(r.edge.cfg.Replica.State().Catalog), func(e command.EdgeRecord) bool { return e.ID == id }) {
			return true
		}
	}
	return false
}

func (r *relay) open(string) (*offer, error) {
	replica := r.edge.cfg.Replica
	if r.edge.Paused() {
		return nil, command.ErrPaused
	}
	changed := replica.Changed()
	v, err := replica.View()
	if err != nil {
		return nil, err
	}
	v.AllowPartial()
	// The view may lack history. planFor checks that the sibling needs none that has yet to be backfilled,
	// and a shortcut tells the sibling which changes it must replay later.
	v.AllowUnfilled()
	state := v.State()
	if state.HasLostEntries() { // a sibling would delete its own copies of them
		v.Close()
		return nil, command.ErrCorrupt.With("%s has lost some of the site's tokens or settings", r.edge.cfg.Self.Name)
	}
	o := &offer{view: v, head: state.Head, catalog: state.Catalog, deferred: v.Deferred(), generation: state.Generation + 1, changed: changed}
	o.subset, o.partial, o.historyFrom = state.Served(), !slices.Equal(state.Served(), state.Wanted()), v.HistoryFrom
	o.spans = func(after uint64) iter.Seq[span] {
		return func(yield func(span) bool) {
			if after < o.head.Revision {
				yield(span{after + 1, o.head.Revision})
			}
		}
	}
	return o, nil
}

func (r *relay) applied(_ string, p progress) (revision uint64, level bool) {
	state := r.edge.cfg.Replica.State()
	switch {
	case p.generation != 0 && p.generation != state.Generation+1:
		return 0, false
	case p.revision == 0 || p.revision < r.lastChange.Load() || p.catalog != state.Catalog.Digest():
		return p.revision, false
	}
	return state.Head.Revision, true
}

// admit registers an edge through this edge's upstream, if it can. A site that is cut off feeds a new
// edge anyway, because the edge's certificate proves that it belongs to the site.
func (r *relay) admit(ctx context.Context, cluster string, record command.EdgeRecord) error {
	known := recordIn(r.edge.cfg.Replica.State().Catalog, record.Name)
	if err := known.CheckRemoved(record.ID); err != nil {
		return err
	}
	u := r.edge.upstream.Load()
	if u == nil || !u.currentRoute().Home || known.SameAs(record) {
		return nil
	}
	if err := checkSameCluster(cluster, u.welcome.Cluster.ID); err != nil {
		return err
	}
	if rival := known.ID != "" && known.ID != record.ID; !rival && slices.Contains(u.currentRoute().Path, record.Name) {
		return nil // it feeds this edge, and so registers itself
	}
	_, err := u.link.Call(ctx, methodGreet, bytesutil.MustJSON(greeting{EdgeRecord: record, Datacenter: r.datacenter(), Level: command.Level}), 0)
	if isRefusal(err) {
		return err
	}
	return nil
}

// checkUnregistered rejects an edge that the cluster does not know, unless the site is cut off. The
// cluster would not wait for such an edge, although its clients would take it for up to date.
func (r *relay) checkUnregistered(edge command.Hello) error {
	if r.edge.route().Fresh {
		// If the edge has just registered, its record is about to arrive. Otherwise it registers again.
		return command.ErrNotReady.With("%s has no record of %s", r.edge.cfg.Self.Name, edge.ID)
	}
	return nil
}

func (r *relay) route() route {
	e := r.edge
	var above route
	if u := e.upstream.Load(); u != nil && !e.isStalled() && e.canRelay() {
		above = u.currentRoute()
		above.RoundTrip += u.link.RoundTrip()
	}
	above.Path = append([]string{e.cfg.Self.Name}, above.Path...)
	above.FreshAsOf = time.Time{}
	if _, proven := e.Proof(); !proven {
		above.FreshAsOf = e.cfg.Replica.LastFresh()
	}
	return above
}

func (r *relay) datacenter() string { return r.edge.cfg.Datacenter }

func (r *relay) transfer() (copying, interrupted bool) {
	return r.edge.copying.Load(), r.edge.interrupted.Load()
}

func (r *relay) rerouted() <-chan struct{} { return r.edge.rerouted.Wait() }

func (r *relay) proved() <-chan struct{} { return r.edge.reader.Proved() }

func (r *relay) query(ctx context.Context, _ string, q query) ([]byte, error) {
	return r.edge.ask(ctx, q)
}

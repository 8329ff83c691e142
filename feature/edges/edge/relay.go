package edge

import (
	"context"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/feature/edges/upstream"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// relay is an edge as a source for the other edges of its site. They hold the same subset, so it
// passes on everything that it has.
type relay struct {
	edge *Edge
	// lastChange is the revision of the last update that had changes. It is set before the update is
	// applied.
	lastChange atomic.Uint64
}

func (r *relay) Open(string) (*upstream.Offer, error) {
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
	o := &upstream.Offer{View: v, Head: state.Head, Catalog: state.Catalog, Deferred: v.Deferred(), Generation: state.Generation + 1, Changed: changed}
	o.Subset, o.Partial, o.HistoryFrom = state.Served(), !slices.Equal(state.Served(), state.Wanted()), v.HistoryFrom
	o.Spans = func(after uint64) iter.Seq[upstream.Span] {
		return func(yield func(upstream.Span) bool) {
			if after < o.Head.Revision {
				yield(upstream.Span{First: after + 1, Last: o.Head.Revision})
			}
		}
	}
	return o, nil
}

func (r *relay) Applied(_ string, p upstream.Progress) (revision uint64, caughtUp bool) {
	state := r.edge.cfg.Replica.State()
	switch {
	case p.Generation != 0 && p.Generation != state.Generation+1:
		return 0, false
	case p.Revision == 0 || p.Revision < r.lastChange.Load() || p.Catalog != state.Catalog.Digest():
		return p.Revision, false
	}
	return state.Head.Revision, true
}

// Admit registers an edge through this edge's upstream, if it can. A site that is cut off feeds a new
// edge anyway, because the edge's certificate proves that it belongs to the site.
func (r *relay) Admit(ctx context.Context, cluster string, record command.EdgeRecord) error {
	known := protocol.RecordIn(r.edge.cfg.Replica.State().Catalog, record.Name)
	if err := known.CheckRemoved(record.ID); err != nil {
		return err
	}
	u := r.edge.upstream.Load()
	if u == nil || !u.currentRoute().Home || known.SameAs(record) {
		return nil
	}
	if err := protocol.CheckSameCluster(cluster, u.welcome.Cluster.ID); err != nil {
		return err
	}
	if rival := known.ID != "" && known.ID != record.ID; !rival && slices.Contains(u.currentRoute().Path, record.Name) {
		return nil // it feeds this edge, and so registers itself
	}
	greeting := protocol.Greeting{EdgeRecord: record, Datacenter: r.Datacenter(), Protocol: command.Protocol}
	_, err := u.link.Call(ctx, protocol.MethodGreet, bytesutil.MustJSON(greeting), 0)
	if isRefusal(err) {
		return err
	}
	return nil
}

// CheckUnregistered rejects an edge that the cluster does not know, unless the site is cut off. The
// cluster would not wait for such an edge, although its clients would take it for up to date.
func (r *relay) CheckUnregistered(edge command.Hello) error {
	if r.edge.route().Fresh {
		// If the edge has just registered, its record is about to arrive. Otherwise it registers again.
		return command.ErrNotReady.With("%s has no record of %s", r.edge.cfg.Self.Name, edge.ID)
	}
	return nil
}

func (r *relay) Route() protocol.Route {
	e := r.edge
	var above protocol.Route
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

func (r *relay) Datacenter() string { return r.edge.cfg.Datacenter }

func (r *relay) Transfer() (copying, interrupted bool) {
	return r.edge.copying.Load(), r.edge.interrupted.Load()
}

func (r *relay) Rerouted() <-chan struct{} { return r.edge.rerouted.Wait() }

func (r *relay) Proved() <-chan struct{} { return r.edge.reader.Proved() }

func (r *relay) Query(ctx context.Context, _ string, q protocol.Query) ([]byte, error) {
	return r.edge.ask(ctx, q)
}

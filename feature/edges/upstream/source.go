package upstream

import (
	"context"
	"iter"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// Backend is the member or edge that carries out the requests of the edges that it feeds.
type Backend interface {
	command.ViewReader
	Clock() node.Clock
	// Proof returns the time as of which the node's state is proven to be up to date.
	Proof() (t node.Instant, ok bool)
	Propose(ctx context.Context, c command.Command) (command.Result, error)
	AwaitWrite(ctx context.Context, res command.Result) bool
	RenewSession(ctx context.Context, id string) (command.Session, error)
}

// Source is the part of an upstream that differs between a member and a relay.
type Source interface {
	// Admit returns an error unless the edge may be fed. It registers the edge if necessary. cluster is
	// the ID from the link's handshake, or "" if the other side had no replica.
	Admit(ctx context.Context, cluster string, r command.EdgeRecord) error
	// CheckUnregistered returns an error unless an edge may be fed although the site's catalog has
	// no record of it.
	CheckUnregistered(edge command.Hello) error
	// Open returns the current state, as far as the site may have it.
	Open(site string) (*Offer, error)
	// Applied returns the revision up to which an edge that has reached p has every change that
	// concerns it, and whether it lacks nothing.
	Applied(site string, p Progress) (revision uint64, caughtUp bool)
	Datacenter() string
	// Transfer returns a relay's Edge.copying and Edge.interrupted.
	Transfer() (copying, interrupted bool)
	Route() protocol.Route
	// Rerouted returns a channel that is closed when the route may have changed. It is nil if no such
	// change is urgent.
	Rerouted() <-chan struct{}
	// Proved returns a channel that is closed at the next freshness proof. It is nil if a proof is not
	// worth an update of its own, as between sites.
	Proved() <-chan struct{}
	Query(ctx context.Context, site string, q protocol.Query) ([]byte, error)
}

// Offer is one revision of an upstream's state. The caller must close its view.
type Offer struct {
	View    View
	Head    edgedb.Head
	Catalog *edgedb.Catalog
	// Subset holds the site's prefixes, or those that a relay has so far. Partial is set in that case.
	Subset  command.Subset
	Partial bool
	// HistoryFrom is nil on a member. On a relay it is edgedb.View.HistoryFrom.
	HistoryFrom func(command.Subset) uint64
	// Deferred describes the changes that a relay has yet to replay.
	Deferred edgedb.Deferred
	// Generation changes when the state is replaced, after which the positions of edges must be
	// checked again.
	Generation uint64
	// Spans yields, in order, the revisions after the given one that may concern the site.
	Spans func(after uint64) iter.Seq[Span]
	// Changed is closed when the site may have something new.
	Changed <-chan struct{}
}

// Span is the revisions from first to last, inclusive.
type Span struct{ First, Last uint64 }

// View is a view of an upstream's state.
type View interface {
	command.View
	ScanVersions(sel command.Versions, fn func(command.Change) bool) error
}

// unfilledUpTo returns the last revision of which a relay may lack changes of some keys, or 0.
func (o *Offer) unfilledUpTo(keys command.Subset) uint64 {
	if o.HistoryFrom == nil {
		return 0
	}
	return o.HistoryFrom(keys)
}

// Progress is a point that an edge has reached.
type Progress struct {
	Revision   uint64
	Catalog    uint64 // digest
	Generation uint64
	subset     command.Subset
	proof      node.Instant // on this node's clock; zero if there is none
}

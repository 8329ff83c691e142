package upstream

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/transport"
)

// Server feeds the edges that connect to a member or to a relay.
type Server struct {
	name    string
	backend Backend
	source  Source
	log     hclog.Logger
	// scans limits concurrent scans of the state, so that a thousand edges that reconnect at once
	// leave the node CPU time for its other work.
	scans chan struct{}
	acked wake.Signal // an edge has acknowledged an update, or has left
	// regrouped signals that an edge has come or gone, or has sent a new report.
	regrouped wake.Signal
	links     atomic.Int64 // the number of open links

	mu    sync.Mutex
	edges map[string][]*tracked // the links of each edge, oldest first, by ID; guarded by mu
}

// NewServer returns a Server for the node with the given name.
func NewServer(name string, b Backend, s Source, log hclog.Logger) *Server {
	return &Server{name: name, backend: b, source: s, log: log, scans: make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1)), edges: map[string][]*tracked{}}
}

// session is the upstream's side of one link.
type session struct {
	*Server
	link   *transport.EdgeLink
	peer   command.Hello
	serial uint32 // see protocol.FedEdge.Link
	// turn is held during protocol.MethodBegin, protocol.MethodFetch and protocol.MethodCatalog. It guards the next five fields.
	turn    chan struct{}
	feed    feed
	catalog catalogFeed
	waiting bool // the edge has been reported as waiting for this relay's data
	// responded is when the last call in turn has ended. The next call proves that the edge was still
	// following at that time, however long it was on its way, and alive is then set to it.
	responded, alive time.Time
	// admitting is held while an edge is registered.
	admitting chan struct{}
	// host is from the edge's greeting, and reported is its last report, beginning with the edge
	// itself. Server.mu guards them.
	host      edgeinfo.EdgeHost
	reported  []reportedEdge
	inquiries inquiries
	unsent    unsentParts
	// hurry wakes a waiting fetch when wanted has been raised or nudged has been set.
	hurry  wake.Signal
	nudged atomic.Bool
	// toldFresh is protocol.Route.Fresh as of the last welcome, or the last report of a paused edge.
	toldFresh atomic.Bool
	running   sync.WaitGroup

	mu       sync.Mutex
	admitted bool // guarded by mu
	// placed is set while the edge's data is known to be part of this node's history, in the given
	// generation of its state. A plan sets generation even while placed is false.
	placed     bool   // guarded by mu
	generation uint64 // guarded by mu
	wanted     uint64 // guarded by mu; a revision that the edge is waiting for
}

// Serve feeds the edge at the other end of a link, until the link fails or ctx is done.
func (s *Server) Serve(ctx context.Context, l *transport.EdgeLink) {
	l.Paged = []uint8{protocol.MethodFetch, protocol.MethodVersions, protocol.MethodReplay, protocol.MethodCatalog}
	ss := &session{
		Server:    s,
		link:      l,
		peer:      l.Peer,
		serial:    rand.Uint32(),
		responded: time.Now(),
		turn:      make(chan struct{}, 1),
		admitting: make(chan struct{}, 1),
	}
	ss.inquiries.next, ss.inquiries.pending = make(chan protocol.Inquiry), map[uint64]chan protocol.Answer{}
	s.links.Add(1)
	defer s.links.Add(-1)
	err := l.Serve(ctx, ss.handle)
	ss.running.Wait()
	if s.leave(ss) {
		s.log.Debug("an edge has disconnected", "edge", ss.peer.Name, "site", ss.peer.Site, "reason", err)
	}
}

func (ss *session) handle(ctx context.Context, method uint8, req []byte) ([]byte, error) {
	if method == protocol.MethodGreet {
		return protocol.ToJSON(ss.greet(ctx, req))
	}

	ss.mu.Lock()
	admitted := ss.admitted
	ss.mu.Unlock()
	if !admitted {
		return nil, fmt.Errorf("%s has not been admitted", ss.peer.Name)
	}

	switch method {
	case protocol.MethodBegin:
		return ss.inTurn(ctx, req, ss.begin)
	case protocol.MethodFetch:
		return ss.inTurn(ctx, req, ss.fetch)
	case protocol.MethodCatalog:
		return ss.inTurn(ctx, req, ss.catalogPage)
	case protocol.MethodReport:
		return ss.inTurn(ctx, req, ss.serveReport)
	case protocol.MethodHashes:
		return ss.hashes(ctx, req)
	case protocol.MethodVersions:
		return ss.versions(ctx, req)
	case protocol.MethodReplay:
		return ss.replay(ctx, req)
	case protocol.MethodNextPart:
		return ss.unsent.next(req)
	case protocol.MethodConfirm:
		return ss.confirm(ctx)
	case protocol.MethodPropose:
		return ss.propose(ctx, req)
	case protocol.MethodRenew:
		return ss.renew(ctx, req)
	case protocol.MethodAwaitInquiry:
		return protocol.ToJSON(ss.inquiries.await(ctx))
	case protocol.MethodAnswer:
		return nil, ss.inquiries.receive(req)
	case protocol.MethodNudge:
		ss.nudged.Store(true)
		ss.hurry.Notify()
		return nil, nil
	case protocol.MethodQuery:
		q, err := protocol.FromJSON[protocol.Query](req, nil)
		if err != nil {
			return nil, err
		}
		return ss.source.Query(ctx, ss.peer.Site, q)
	}
	return nil, fmt.Errorf("this version of holdfast does not support edge method %d", method)
}

// inTurn runs a handler that uses ss.feed. An edge makes only one such call at a time.
func (ss *session) inTurn(ctx context.Context, req []byte, handle func(context.Context, []byte) ([]byte, error)) ([]byte, error) {
	if !wake.TrySend(ss.turn, struct{}{}) {
		return nil, fmt.Errorf("%s is already waiting for an update", ss.peer.Name)
	}
	ss.alive = ss.responded
	defer func() {
		ss.responded = time.Now()
		<-ss.turn
	}()
	return handle(ctx, req)
}

// greet serves protocol.MethodGreet. A relay also calls it to register another edge of its site.
func (ss *session) greet(ctx context.Context, req []byte) (w protocol.Welcome, err error) {
	g, err := protocol.FromJSON[protocol.Greeting](req, nil)
	if err != nil {
		return w, err
	}
	if dc := ss.source.Datacenter(); dc != "" && dc != g.Datacenter {
		// The edge gives up when it sees the name, so it must not be registered.
		return protocol.Welcome{Route: ss.source.Route(), Cluster: command.Cluster{Datacenter: dc}}, nil
	}

	r := g.EdgeRecord
	own := r.ID == ss.peer.ID && r.Name == ss.peer.Name
	ss.mu.Lock()
	admitted := ss.admitted
	ss.mu.Unlock()
	if r.Site != ss.peer.Site || (!own && !admitted) {
		return w, command.ErrWrongCertificate.With("%s at site %s cannot register %s at site %s", ss.peer.Name, ss.peer.Site, r.Name, r.Site)
	}
	if own && g.Protocol < command.MinProtocol { // Unlike ErrRemoved, this error erases nothing.
		ss.log.Warn("rejected an edge whose version is too old; it serves its old keys until it is upgraded",
			"edge", r.Name, "site", r.Site, "version", r.Version)
		return w, command.ErrCommandLevel.With("%s runs a protocol version below %d; upgrade it, and start it again; its data is kept",
			r.Name, command.MinProtocol)
	}
	if err := ss.admitInTurn(ctx, r); err != nil {
		return w, err
	}

	if own {
		ss.Server.mu.Lock()
		ss.host = edgeinfo.EdgeHost{Address: r.Address, Process: g.Process}
		ss.Server.mu.Unlock()
	}

	w.ProofAge = -1
	if proof, ok := ss.backend.Proof(); ok {
		w.ProofAge = proof.Age(node.Now(ss.backend.Clock()))
	}

	o, err := ss.source.Open(r.Site)
	if err != nil {
		return w, err
	}
	defer o.View.Close()
	w.Route, w.Cluster, w.Head, w.HasData, w.Siblings = ss.source.Route(), o.View.Cluster(), o.Head, o.Head.Revision > 0, protocol.EdgesIn(o.Catalog)
	if own {
		ss.toldFresh.Store(w.Route.Fresh)
	}

	copying, interrupted := ss.source.Transfer()
	w.Protocol, w.Copying, w.Interrupted = command.Protocol, !w.HasData && copying, interrupted
	if o.Partial {
		w.Lacks = protocol.Lacking(o.Catalog.Subset(), o.Subset)
	}
	if v, ok := o.View.(MemberView); ok {
		w.Backfilling = v.LacksHistory()
	}
	w.Feeds = len(w.Route.Path) > 1 && len(ss.Fed()) > 0

	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.admitted = true
	return w, nil
}

// admitInTurn admits one edge at a time for this link, so that a relay cannot flood the registry.
func (ss *session) admitInTurn(ctx context.Context, r command.EdgeRecord) error {
	select {
	case ss.admitting <- struct{}{}:
		defer func() { <-ss.admitting }()
		return ss.source.Admit(ctx, ss.peer.ClusterID, r)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// open returns the state that the edge may have, after checking that it has not been removed.
func (ss *session) open() (*Offer, error) {
	o, err := ss.source.Open(ss.peer.Site)
	if err != nil {
		return nil, err
	}
	record := protocol.RecordIn(o.Catalog, ss.peer.Name)
	if err = record.CheckRemoved(ss.peer.ID); err == nil && record.ID != ss.peer.ID {
		err = ss.source.CheckUnregistered(ss.peer)
	}
	if foreign := protocol.CheckSameCluster(ss.peer.ClusterID, o.View.Cluster().ID); foreign != nil {
		err = foreign
	}
	if err != nil {
		o.View.Close()
		return nil, err
	}
	return o, nil
}

// scanning waits for a turn to scan the state. The caller must call done afterwards.
func (s *Server) scanning(ctx context.Context) (done func(), err error) {
	select {
	case s.scans <- struct{}{}:
		return func() { <-s.scans }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

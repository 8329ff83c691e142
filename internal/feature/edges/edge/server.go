package edge

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/subset"
	"github.com/holdfast-db/holdfast/transport"
)

// Backend is the member or edge that carries out the requests of the edges that it feeds.
type Backend interface {
	Clock() node.Clock
	// Proof returns the time as of which the node's state is proven to be up to date.
	Proof() (t node.Instant, ok bool)
	Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error)
	Propose(ctx context.Context, c command.Command) (command.Result, error)
	AwaitWrite(ctx context.Context, res command.Result) bool
	RenewSession(ctx context.Context, id string) (command.Session, error)
}

// source is the part of an upstream that differs between a member and a relay.
type source interface {
	// admit returns an error unless the edge may be fed. It registers the edge if necessary. cluster is
	// the ID from the link's handshake, or "" if the other side had no replica.
	admit(ctx context.Context, cluster string, r command.EdgeRecord) error
	// checkUnregistered returns an error unless an edge may be fed although the site's catalog has
	// no record of it.
	checkUnregistered(edge command.Hello) error
	// open returns the current state, as far as the site may have it.
	open(site string) (*offer, error)
	// applied returns the revision up to which an edge that has reached p has every change that
	// concerns it, and whether it lacks nothing.
	applied(site string, p progress) (revision uint64, level bool)
	datacenter() string
	// transfer returns a relay's Edge.copying and Edge.interrupted.
	transfer() (copying, interrupted bool)
	route() route
	// rerouted returns a channel that is closed when the route may have changed. It is nil if no such
	// change is urgent.
	rerouted() <-chan struct{}
	// proved returns a channel that is closed at the next freshness proof. It is nil if a proof is not
	// worth an update of its own, as between sites.
	proved() <-chan struct{}
	query(ctx context.Context, site string, q query) ([]byte, error)
}

// offer is one revision of an upstream's state. The caller must close its view.
type offer struct {
	view    View
	head    subset.Head
	catalog *subset.Catalog
	// subset holds the site's prefixes, or those that a relay has so far. partial is set in that case.
	subset  command.Subset
	partial bool
	// historyFrom is nil on a member. On a relay it is subset.View.HistoryFrom.
	historyFrom func(command.Subset) uint64
	// deferred describes the changes that a relay has yet to replay.
	deferred subset.Deferred
	// generation changes when the state is replaced, after which the positions of edges must be
	// checked again.
	generation uint64
	// spans yields, in order, the revisions after the given one that may concern the site.
	spans func(after uint64) iter.Seq[span]
	// changed is closed when the site may have something new.
	changed <-chan struct{}
}

// span is the revisions from first to last, inclusive.
type span struct{ first, last uint64 }

// View is a view of an upstream's state.
type View interface {
	command.View
	ScanVersions(sel command.Versions, fn func(command.Change) bool) error
}

// Server feeds the edges that connect to a member or to a relay.
type Server struct {
	name    string
	backend Backend
	source  source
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

func newServer(name string, b Backend, s source, log hclog.Logger) *Server {
	return &Server{name: name, backend: b, source: s, log: log, scans: make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1)), edges: map[string][]*tracked{}}
}

// session is the upstream's side of one link.
type session struct {
	*Server
	link   *transport.EdgeLink
	peer   command.Hello
	serial uint32 // see fedEdge.Link
	// turn is held during methodBegin, methodFetch and methodCatalog. It guards the next five fields.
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
	host      command.EdgeHost
	reported  []reportedEdge
	inquiries inquiries
	unsent    unsentParts
	// hurry wakes a waiting fetch when wanted has been raised or nudged has been set.
	hurry  wake.Signal
	nudged atomic.Bool
	// level is the edge's command level, or 0 if that is below command.LevelExpiry.
	level atomic.Uint32
	// ignoresACLs is set once the edge has reported command.IgnoresACLs, and probed once it has had the chance to.
	ignoresACLs, probed atomic.Bool
	// inOrder is InOrder of the edge's last report.
	inOrder atomic.Bool
	// lostTTL is set once a TTL has been withheld from the edge.
	lostTTL atomic.Bool
	// toldFresh is route.Fresh as of the last welcome, or the last report of a paused edge.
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
	l.Paged = []uint8{methodFetch, methodVersions, methodReplay, methodCatalog}
	ss := &session{Server: s, link: l, peer: l.Peer, serial: rand.Uint32(), responded: time.Now(), turn: make(chan struct{}, 1), admitting: make(chan struct{}, 1)}
	ss.inquiries.next, ss.inquiries.pending = make(chan inquiry), map[uint64]chan answer{}
	s.links.Add(1)
	defer s.links.Add(-1)
	err := l.Serve(ctx, ss.handle)
	ss.running.Wait()
	if s.leave(ss) {
		s.log.Debug("an edge has disconnected", "edge", ss.peer.Name, "site", ss.peer.Site, "reason", err)
	}
}

// interleaves reports whether the edge fetches updates while it synchronizes, and adds prefixes and
// history while it follows.
func (ss *session) interleaves() bool { return ss.level.Load() >= command.LevelFleets }

func (ss *session) handle(ctx context.Context, method uint8, req []byte) ([]byte, error) {
	if method == methodGreet {
		return toJSON(ss.greet(ctx, req))
	}
	ss.mu.Lock()
	admitted := ss.admitted
	ss.mu.Unlock()
	if !admitted {
		return nil, fmt.Errorf("%s has not been admitted", ss.peer.Name)
	}
	switch method {
	case methodBegin:
		return ss.inTurn(ctx, req, ss.begin)
	case methodFetch:
		return ss.inTurn(ctx, req, ss.fetch)
	case methodCatalog:
		return ss.inTurn(ctx, req, ss.catalogPage)
	case methodReport:
		return ss.inTurn(ctx, req, ss.serveReport)
	case methodHashes:
		return ss.hashes(ctx, req)
	case methodVersions:
		return ss.versions(ctx, req)
	case methodReplay:
		return ss.replay(ctx, req)
	case methodNextPart:
		return ss.unsent.next(req)
	case methodConfirm:
		return ss.confirm(ctx)
	case methodPropose:
		return ss.propose(ctx, req)
	case methodRenew:
		return ss.renew(ctx, req)
	case methodAwaitInquiry:
		return toJSON(ss.inquiries.await(ctx))
	case methodAnswer:
		return nil, ss.inquiries.receive(req)
	case methodNudge:
		ss.nudged.Store(true)
		ss.hurry.Notify()
		return nil, nil
	case methodQuery:
		q, err := fromJSON[query](req, nil)
		if err != nil {
			return nil, err
		}
		return ss.source.query(ctx, ss.peer.Site, q)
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

// greet serves methodGreet. A relay also calls it to register another edge of its site.
func (ss *session) greet(ctx context.Context, req []byte) (w welcome, err error) {
	g, err := fromJSON[greeting](req, nil)
	if err != nil {
		return w, err
	}
	if dc := ss.source.datacenter(); dc != "" && dc != g.Datacenter {
		// The edge gives up when it sees the name, so it must not be registered.
		return welcome{Route: ss.source.route(), Cluster: command.Cluster{Datacenter: dc}}, nil
	}
	r := g.EdgeRecord
	own := r.ID == ss.peer.ID && r.Name == ss.peer.Name
	ss.mu.Lock()
	admitted := ss.admitted
	ss.mu.Unlock()
	if r.Site != ss.peer.Site || !own && !admitted {
		return w, command.ErrWrongCertificate.With("%s at site %s cannot register %s at site %s", ss.peer.Name, ss.peer.Site, r.Name, r.Site)
	}
	if err := ss.admitInTurn(ctx, r); err != nil {
		return w, err
	}
	if own {
		ss.level.Store(g.Level)
		if relay, ok := ss.source.(*relay); ok {
			relay.noteSibling(r.ID, g.Level)
		}
		ss.Server.mu.Lock()
		ss.host = command.EdgeHost{Address: r.Address, Process: g.Process}
		ss.Server.mu.Unlock()
	}
	w.ProofAge = -1
	if proof, ok := ss.backend.Proof(); ok {
		w.ProofAge = proof.Age(node.Now(ss.backend.Clock()))
	}
	o, err := ss.source.open(r.Site)
	if err != nil {
		return w, err
	}
	defer o.view.Close()
	w.Route, w.Cluster, w.Head, w.HasData, w.Siblings = ss.source.route(), o.view.Cluster(), o.head, o.head.Revision > 0, edgesIn(o.catalog)
	if o.deferred.Until > 0 && !ss.interleaves() {
		w.Route.Home = false // this relay cannot feed an older edge yet, which then dials a member
	}
	if own {
		ss.toldFresh.Store(w.Route.Fresh)
	}
	copying, interrupted := ss.source.transfer()
	w.Level, w.Copying, w.Interrupted = command.Level, !w.HasData && copying, interrupted
	if o.partial {
		w.Lacks = lacking(o.catalog.Subset(), o.subset)
	}
	if v, ok := o.view.(MemberView); ok {
		w.Backfilling = v.LacksHistory()
	}
	w.Feeds = len(w.Route.Path) > 1 && len(ss.fed()) > 0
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
		return ss.source.admit(ctx, ss.peer.ClusterID, r)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// checkSameCluster repeats a check of the handshake, which passes if the upstream has no cluster yet. An edge
// that followed the upstream into another cluster would replace its data.
func checkSameCluster(ofEdge, ofUpstream string) error {
	if ofEdge != "" && ofUpstream != "" && ofEdge != ofUpstream {
		return command.ErrWrongCluster.With("the edge is in cluster %s, and its upstream is in cluster %s", ofEdge, ofUpstream)
	}
	return nil
}

// open returns the state that the edge may have, after checking that it has not been removed.
func (ss *session) open() (*offer, error) {
	o, err := ss.source.open(ss.peer.Site)
	if err != nil {
		return nil, err
	}
	record := recordIn(o.catalog, ss.peer.Name)
	if err = record.CheckRemoved(ss.peer.ID); err == nil && record.ID != ss.peer.ID {
		err = ss.source.checkUnregistered(ss.peer)
	}
	if foreign := checkSameCluster(ss.peer.ClusterID, o.view.Cluster().ID); foreign != nil {
		err = foreign
	}
	if err == nil {
		err = ss.checkEnforces(o)
	}
	if err != nil {
		o.view.Close()
		return nil, err
	}
	if ss.level.Load() < command.LevelExpiry {
		o.view = withoutTTLs{o.view, ss}
	}
	return o, nil
}

// withoutTTLs is the view for an older edge, which gets keys without their TTLs. It still gets the
// deletes when they expire.
type withoutTTLs struct {
	View
	session *session
}

// dropTTL removes the TTL from the changes that fn gets, and logs the first loss on this link.
func (ss *session) dropTTL(fn func(command.Change) bool) func(command.Change) bool {
	return func(c command.Change) bool {
		if c.Record.TTL != 0 && !ss.lostTTL.Swap(true) {
			ss.log.Warn("an edge is too old for TTLs, and gets keys without them; upgrade it, or keys that are copied through it will not expire",
				"edge", ss.peer.Name, "site", ss.peer.Site)
		}
		c.Record.TTL = 0
		return fn(c)
	}
}

func (v withoutTTLs) ScanVersions(sel command.Versions, fn func(command.Change) bool) error {
	return v.View.ScanVersions(sel, v.session.dropTTL(fn))
}

func (v withoutTTLs) ChangesAfter(prefix string, after command.Position, to uint64, fn func(command.Change) bool) error {
	return v.View.ChangesAfter(prefix, after, to, v.session.dropTTL(fn))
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

// maxWait limits how long a fetch may wait for a change.
const maxWait = 10 * time.Second

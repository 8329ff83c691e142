package edge

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/feature/edges/upstream"
	"github.com/holdfast-db/holdfast/feature/rollouts/sitereport"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/homeclock"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/flight"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/readreplica"
	"github.com/holdfast-db/holdfast/store/edgedb"
	"github.com/holdfast-db/holdfast/transport"
)

// DefaultVerifyPeriod is the default of Config.VerifyPeriod.
const DefaultVerifyPeriod = time.Hour

// Config configures an Edge.
type Config struct {
	// Self describes the edge. Its Address is where other edges reach Listener.
	Self       command.EdgeRecord
	Datacenter string
	// Join lists the peer addresses of the nodes that the edge should follow.
	Join    []string
	Replica *edgedb.Replica
	// Known is used while the replica lists no members.
	Known KnownCluster

	// Listener accepts the connections of the site's other edges, and Dial connects to an upstream.
	// Both must add TLS if it is enabled. The Edge closes the listener.
	Listener net.Listener
	Dial     func(ctx context.Context, address string) (net.Conn, error)
	// HasCertificate reports whether the edge has a certificate. It may be nil.
	HasCertificate func() bool

	// Paused makes the edge start with replication paused. SavePaused, which may be nil, stores that
	// setting for the next start.
	Paused     bool
	SavePaused func(paused bool) error
	// Siblings is the list of the site's edges that SaveSiblings, which may be nil, has last received.
	// With it, an edge that has lost its replica can find the others although it is cut off.
	Siblings     []command.EdgeRecord
	SaveSiblings func([]command.EdgeRecord)
	// SetAside, which may be nil, saves the changes that only the replica at head has, before it is replaced.
	SetAside func(head edgedb.Head, l *edgedb.Loss) error
	// KeepReplica, which may be nil, preserves the file of a corrupt replica that is about to be replaced.
	KeepReplica func()
	// SetAsideFiles serves an operator's request for the files of SetAside and KeepReplica.
	SetAsideFiles func(command.SetAsideRequest) (command.SetAsideFiles, error)
	// Faults returns the conditions of the host that command.EdgeReport.Problem describes, and Health the rest
	// of the host's part in the edge's report. Both may be nil.
	Faults func() []command.Condition
	Health func() command.NodeHealth
	// ReplicaStatus returns the status that the edge's HTTP API serves, and RecentLog up to n of the last
	// lines of its log. They answer the inquiries of operators at home.
	ReplicaStatus func() command.ReplicaStatus
	RecentLog     func(n int) []string
	// VerifyPeriod is the longest time between two comparisons of the data with the upstream's. Zero
	// disables them.
	VerifyPeriod time.Duration
	// AskLeader makes default reads consistent, as readreplica.Config.AskLeader does.
	AskLeader bool
	// HomeClock is passed to readreplica.Config. It may be nil.
	HomeClock *homeclock.Clock
	Clock     node.Clock
	Log       hclog.Logger
}

// Edge is a running edge. It implements the interfaces that the HTTP API needs from a node.
type Edge struct {
	reader *readreplica.Reader
	cfg    Config
	log    hclog.Logger
	relay  *relay
	server *upstream.Server
	finder finder
	outbox *sitereport.Outbox
	// process is as in edgeinfo.EdgeHost.
	process string

	// upstream is the link that the edge follows, or nil. rerouted signals a change of it or of its
	// route.
	upstream atomic.Pointer[uplink]
	rerouted wake.Signal
	// applying is when the update that is being written to the disk arrived, in Unix nanoseconds, or 0.
	applying atomic.Int64
	// copying is set from the beginning of a synchronization until the edge has caught up. interrupted
	// is set if a link to a member has broken during that, or during a large change.
	copying, interrupted atomic.Bool
	// doubt is set when a comparison has found a difference.
	doubt atomic.Bool
	// hasLostWrites is set while the replica is known to have revisions that the cluster has lost.
	hasLostWrites atomic.Bool
	// keepsLostPrefixes is set while the edge does not synchronize because of feedReader.losesPrefixes.
	keepsLostPrefixes atomic.Bool
	// roomForPrefixes delays fetching added prefixes, and roomForSync every other synchronization.
	roomForPrefixes, roomForSync edgedb.RoomWait
	// historyWaits is set while older history is not fetched for lack of disk space.
	historyWaits atomic.Bool
	// rewritten is the replica's generation that has last replaced revisions, or is about to.
	rewritten  atomic.Uint64
	confirms   flight.Group[node.ReadIndex]
	waiters    node.WaiterList
	counts     counters
	status     statusLog
	unfinished unfinished

	paused       atomic.Bool
	pauseChanged wake.Signal
	pausing      sync.Mutex // serializes Pause and Resume

	ctx  context.Context // canceled when Run returns
	stop context.CancelFunc

	heard heardLocks

	conditions condition.Outbox
}

// New returns an Edge that serves reads from its replica. It connects to nothing until Run is called.
func New(cfg Config) *Edge {
	if cfg.Clock == nil {
		cfg.Clock = node.SystemClock{}
	}
	if cfg.Log == nil {
		cfg.Log = hclog.NewNullLogger()
	}
	e := &Edge{cfg: cfg, log: cfg.Log, process: rand.Text()[:8]}
	e.ctx, e.stop = context.WithCancel(context.Background())
	e.reader = readreplica.NewReader(readreplica.Config{AskLeader: cfg.AskLeader, HomeClock: cfg.HomeClock}, e, replicaState{cfg.Replica})
	e.relay = &relay{edge: e}
	e.relay.lastChange.Store(cfg.Replica.State().Head.Revision)
	e.server = upstream.NewServer(cfg.Self.Name, e, e.relay, cfg.Log)
	e.finder = finder{edge: e, siblings: cfg.Siblings, avoided: map[string]time.Time{}}
	e.outbox = sitereport.NewOutbox(cfg.Clock.Monotonic, sitereport.Link{Send: e.sendReports, Route: e.routeOfReports})
	e.status.start(cfg.Log)
	e.status.noteDisk(cfg.Replica.DiskError())
	e.paused.Store(cfg.Paused)
	e.endUselessPause()
	return e
}

// Run follows the cluster and feeds the site's other edges until ctx is done. It returns nil then,
// or command.ErrRemoved if the cluster has removed this edge.
func (e *Edge) Run(ctx context.Context) error {
	defer context.AfterFunc(ctx, e.stop)()
	var running sync.WaitGroup
	defer running.Wait()
	defer e.stop()
	running.Go(func() {
		<-e.ctx.Done()
		_ = e.cfg.Listener.Close()
	})
	running.Go(func() { e.accept(&running) })
	running.Go(func() { e.checkReplica(e.ctx) })
	running.Go(func() { e.outbox.Run(e.ctx) })
	for e.ctx.Err() == nil {
		changed, run := e.pauseChanged.Wait(), e.replicate
		if e.Paused() {
			run = e.standBy
		}
		unchanged, cancel := context.WithCancel(e.ctx)
		running.Go(func() {
			defer cancel()
			select {
			case <-changed:
			case <-unchanged.Done():
			}
		})
		err := run(unchanged)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

// replicate follows one upstream after another until ctx is done or the edge is removed.
func (e *Edge) replicate(ctx context.Context) error {
	var next *uplink
	defer func() {
		e.setUpstream(nil)
		next.close()
	}()
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	for ctx.Err() == nil {
		u, err := next, error(nil)
		next = nil
		if u == nil {
			if u, err = e.finder.find(ctx); u == nil {
				return err
			}
		}
		began := time.Now()
		e.setUpstream(u)
		if next, err = e.followUntilBetter(ctx, u); next != nil || ctx.Err() != nil {
			continue
		}
		if errors.Is(err, command.ErrRemoved) {
			return err
		}
		e.setUpstream(nil)
		if !u.link.PeerIsEdge && (e.copying.Load() || !e.unfinished.isEmpty()) {
			e.interrupted.Store(true)
		}
		e.finder.avoid(u.address, err)
		e.status.lost(u.link.Peer.Name, err)
		if time.Since(began) > backoff.Max {
			backoff.Reset()
		}
		backoff.Wait(ctx)
	}
	return nil
}

// setUpstream makes u, which may be nil, the link for all calls. The previous link stays open until
// the writes that it carries have their responses.
func (e *Edge) setUpstream(u *uplink) {
	if u != nil {
		u.followed, u.leave = context.WithCancel(context.Background())
		go e.answerInquiries(u.followed, u)
	}
	if old := e.upstream.Swap(u); old != nil {
		old.leave()
		old.link.Drain()
		stop := context.AfterFunc(e.ctx, old.link.Close)
		go func() {
			<-old.link.Done()
			stop()
		}()
	}
	e.status.rerouted(u)
	e.rerouted.Notify()
}

// accept feeds the edges that connect to this one.
func (e *Edge) accept(running *sync.WaitGroup) {
	backoff := retry.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	for {
		conn, err := e.cfg.Listener.Accept()
		if err != nil {
			if e.ctx.Err() != nil {
				return
			}
			e.log.Error("cannot accept a connection", "error", err)
			backoff.Wait(e.ctx)
			continue
		}
		backoff.Reset()
		running.Go(func() {
			defer context.AfterFunc(e.ctx, func() { _ = conn.Close() })()
			l, err := transport.AcceptEdge(conn, e.hello())
			if err != nil {
				e.log.Debug("rejected a connection", "from", conn.RemoteAddr(), "error", err)
				return
			}
			e.server.Serve(e.ctx, l)
		})
	}
}

// hello returns the edge's identity for a handshake.
func (e *Edge) hello() command.Hello {
	self := &e.cfg.Self
	return command.Hello{
		ClusterID: e.cluster().Cluster.ID, ID: self.ID, Name: self.Name, Site: self.Site,
		TLS: e.cfg.HasCertificate != nil && e.cfg.HasCertificate(),
	}
}

// greeting returns the request of protocol.MethodGreet.
func (e *Edge) greeting() []byte {
	return bytesutil.MustJSON(protocol.Greeting{EdgeRecord: e.record(), Datacenter: e.cfg.Datacenter, Protocol: command.Protocol, Process: e.process})
}

// cluster returns the cluster's identity and members, as stored in the edge's catalog.
func (e *Edge) cluster() edgedb.ClusterInfo { return e.cfg.Replica.State().Cluster() }

// Pause stops replication to this edge, also across restarts. The edges that it feeds move to
// another upstream.
func (e *Edge) Pause(context.Context) error { return e.setPaused(true) }

// Resume undoes Pause.
func (e *Edge) Resume(context.Context) error { return e.setPaused(false) }

// Paused reports whether replication to this edge is paused.
func (e *Edge) Paused() bool { return e.paused.Load() }

func (e *Edge) setPaused(paused bool) error {
	e.pausing.Lock()
	defer e.pausing.Unlock()
	if paused == e.Paused() {
		return nil
	}
	if e.cfg.SavePaused != nil {
		if err := e.cfg.SavePaused(paused); err != nil {
			return command.ErrNotStored.With("%v", err)
		}
	}
	e.paused.Store(paused)
	e.status.resumed()
	e.pauseChanged.Notify()
	e.rerouted.Notify()
	return nil
}

// replicaState adapts a replica to readreplica.State.
type replicaState struct{ *edgedb.Replica }

func (r replicaState) Revision() uint64       { return r.State().Head.Revision }
func (r replicaState) OldestRevision() uint64 { return r.State().Head.Oldest }

package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/edge"
	"github.com/holdfast-db/holdfast/feature/edges/upstream"
	"github.com/holdfast-db/holdfast/feature/teams/share"
	"github.com/holdfast-db/holdfast/fsm"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/readreplica"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
	"github.com/holdfast-db/holdfast/transport"
)

// preflightTimeout is how long an existing member waits at startup for the cluster to confirm its
// membership.
const preflightTimeout = 250 * time.Millisecond

// Timeouts for the steps of a clean shutdown.
const (
	transferLimit = 3 * time.Second
	requestsLimit = 5 * time.Second
	// leaderlessLimit replaces requestsLimit when a learner without a leader restarts. Its writes cannot succeed,
	// and new reads must not wait for them.
	leaderlessLimit = 200 * time.Millisecond
)

// Run runs a node on host until ctx is cancelled or the node fails for good. It restarts the node
// in this process when necessary, such as after a disk failure.
func Run(ctx context.Context, cfg Config, host Host) error {
	steps := &startup{ctx: ctx, cfg: cfg, log: newLogger(cfg, host, "")}
	if err := steps.step("inspect the standby directory", func() (err error) { cfg, err = selectDataDir(cfg, host); return err }); err != nil {
		return err
	}
	if err := steps.step("inspect the data directory", cfg.checkStoredAuth); err != nil {
		return err
	}
	r := &recovery{}
	if cfg.Role == command.RoleEdge {
		return runEdge(ctx, cfg, host, r)
	}
	defer r.ports.close()
	r.dataKept = dataKeptElsewhere(host, r)
	return runAgain(ctx, cfg, host, r, runMember)
}

// runAgain calls run repeatedly, for as long as r.nextStart asks for a restart, each time with the
// configuration that nextStart returns.
func runAgain(ctx context.Context, cfg Config, host Host, r *recovery, run func(context.Context, Config, Host, *recovery) error) error {
	log := newLogger(cfg, host, "")
	for {
		err := run(ctx, cfg, host, r)
		next, again := r.nextStart(ctx, cfg, err)
		switch {
		case !again:
			return err
		case ctx.Err() != nil:
			return nil
		}
		log.Warn("restarting the node", "because", err)
		cfg = next
	}
}

// runNode performs one run. It builds a node from its components, and serves until ctx is
// cancelled, the node fails, or the cluster rejects it permanently. The ports, the transport and
// the disk are released on return. It writes nothing before it has asked the cluster for admission,
// so a rejected node leaves no trace on disk.
func runNode(ctx context.Context, cfg Config, host Host, rec *recovery) (err error) {
	r := newNodeRun(ctx, cfg, host, rec)
	defer r.cancel()
	defer func() { err = r.closeParts() }()
	started := r.start(
		r.listenForClients,
		r.identify,
		r.formOnlyOnce,
		r.loadMembers,
		r.checkAddresses,
		r.obtainCertificate,
		r.listenForNodes,
		r.configureNode,
		r.resetIfOutdated,
		r.runPreflight,
		// The following steps write to the disk.
		r.openDir,
		r.openLogs,
		r.openState,
		r.checkMissingCertificate,
		r.newNode,
	)
	if started {
		r.recovery.unusableStarts = 0
		if err := r.dir.DropReplacement(); err != nil {
			r.log.Warn("cannot remove an unfinished copy of the data", "error", err)
		}
		r.serve(r.monitorDisk)
	}
	if r.isRestartingLearner() || (started && cfg.Role == command.RoleLearner && errors.Is(r.err, command.ErrAhead)) {
		rec.ports.keep()
	}
	if started {
		r.stop()
		r.recovery.forks = r.node.HeardForks()
	}
	return r.err
}

// isRestartingLearner reports whether the run of a learner ends with a restart, as in a promotion. The learner may be the
// only node that serves reads at its site.
func (r *nodeRun) isRestartingLearner() bool {
	return r.cfg.Role == command.RoleLearner && errors.As(r.err, new(*node.Restart))
}

func newNodeRun(ctx context.Context, cfg Config, host Host, rec *recovery) *nodeRun {
	ctx, cancel := context.WithCancel(ctx)
	return &nodeRun{
		ctx: ctx, cancel: cancel, cfg: cfg, host: host, log: newLogger(cfg, host, ""), recovery: rec,
		info: &nodeInfo{incarnation: rand.Text()}, failed: make(chan error, 2),
	}
}

// start runs the startup steps in order, and reports whether all have succeeded. If one fails, it
// sets r.err, unless the node was asked to stop.
func (r *nodeRun) start(steps ...func() error) bool {
	for _, step := range steps {
		if err := step(); err != nil {
			if !errors.Is(err, errStopped) {
				r.err = err
			}
			return false
		}
	}
	return true
}

// errStopped aborts startup when the node is asked to stop.
var errStopped = errors.New("stopped")

// nodeRun holds the state of one run. Each startup step sets fields that later steps use.
type nodeRun struct {
	ctx      context.Context
	cancel   context.CancelFunc
	cfg      Config
	host     Host
	log      hclog.Logger
	recovery *recovery
	info     *nodeInfo

	err     error    // the first error, which the run returns
	closers []func() // in the order in which the components were created

	// readOnly is the reason why this is a read-only run (see readonly.go), or nil.
	readOnly error
	// joinOnly is the reason why the node ignores BootstrapExpect (see formed.go), or nil.
	joinOnly error
	// dirFaults has the conditions of the data directory, and resources those of scarceResources.
	dirFaults, resources hostWatch
	front                apiNode // set on a member
	// replacementTooLarge is set while a read-only run waits for disk space.
	replacementTooLarge atomic.Bool

	// known is the content of membersFile at the start.
	known edge.KnownCluster

	warnedOfClientCAs bool // used only by the startup steps

	clients  *standIn
	late     []*lateListener // the ports whose addresses were absent at the start
	startup  *startup
	outdated datadir.Identity // the stored identity; reset if its Outdated is set
	// promoted is true if the stored identity records a promotion of this site to the home site,
	// and the node's flags already reflect that promotion.
	promoted     bool
	ranges       *nodeRanges
	checksTokens atomic.Bool // the node has begun to enforce ACLs
	// newName is the reason why a voter with a new host name is not ready (see new_name.go), or nil.
	newName atomic.Pointer[string]
	// certificates is nil without TLS.
	certificates *certificates
	transport    *transport.Transport
	nodeConfig   node.Config
	preflight    *preflight
	dir          *datadir.Dir
	disk         *disk.Disk
	logs         *raftlog.Logs
	state        *store.State
	failed       chan error // reports disk failures to the node
	node         *node.Node
	replica      *readreplica.Replica
	tasks        []func(context.Context) // of features; they end with ctx, before the node stops
	edges        *upstream.MemberServer
	monitor      *health.Monitor
	meter        *share.Meter
	rejections   health.Rejections
	api          *http.Server
	background   sync.WaitGroup // background goroutines of this run
}

// close closes a component, and records its error if the run has none yet.
func (r *nodeRun) close(what string, close func() error) {
	if err := closeUnlessHung(r.disk, r.log, what, close); r.err == nil {
		r.err = err
	}
}

// closeParts closes all components in reverse order of creation, and returns the run's error.
func (r *nodeRun) closeParts() error {
	for _, closePart := range slices.Backward(r.closers) {
		closePart()
	}
	return r.err
}

func (r *nodeRun) listenForClients() error {
	var listeners []net.Listener
	if r.cfg.HTTP != "" {
		l, err := r.listenForClient("--http", r.cfg.HTTP)
		if err != nil {
			return addressProblem("--http", r.cfg.HTTP, err)
		}
		listeners = append(listeners, l)
	}
	if r.cfg.HTTPS != "" {
		conf, err := r.clientTLSConfig()
		if err != nil {
			return err
		}
		l, err := r.listenForClient("--https", r.cfg.HTTPS)
		if err != nil {
			return addressProblem("--https", r.cfg.HTTPS, err)
		}
		listeners = append(listeners, &tlsListener{l, conf, withHTTP2(conf), &r.recovery.clientCA})
	}
	r.clients = &standIn{StandIn: http.NewStandIn(merge(listeners)), waiting: r.host.Waiting}
	r.clients.Node, r.clients.Site = r.cfg.Node, r.cfg.Site
	r.closers = append(r.closers, func() { _ = r.clients.Close() })
	r.startup = &startup{ctx: r.ctx, cfg: r.cfg, log: r.log, clients: r.clients}
	if !r.startup.backOff(r.recovery) {
		return errStopped
	}
	return nil
}

// identify loads or creates the node's identity.
func (r *nodeRun) identify() error {
	a := r.info
	if err := r.startup.step("inspect the data directory", func() (err error) { a.identity, err = identify(r.cfg); return err }); err != nil {
		return ifUnusable(err, false)
	}
	if o := a.identity.Outdated; o != nil && r.cfg.Role == command.RoleLearner && mayServeReadOnly(a.identity) {
		return &unusable{error: o.Err(), corrupt: true}
	}
	r.outdated = a.identity
	// Use a new identity to ask the cluster whether the directory may be reset.
	if r.outdated.Outdated != nil {
		a.identity, r.cfg.BootstrapExpect, r.recovery.starting = datadir.NewIdentity(r.cfg.Node, r.cfg.Site), 0, false
	}
	if err := r.preventSecondCluster(); err != nil {
		return err
	}
	if err := r.recovery.checkIdentity(r.cfg, a.identity.ID); err != nil {
		return err
	}
	_, superseded := epochs.ForkAfter(a.identity.Forks, a.identity.Epoch)
	r.promoted = (a.identity.Promoted && !superseded) || (a.identity.Promotion != nil && a.identity.Promotion.Sealed)
	if r.promoted && r.cfg.Role != command.RoleVoter {
		r.log.Warn("this node became a voter when its site was promoted; start it with --role voter --home from now on")
		r.cfg.Role, r.cfg.Home, r.promoted = command.RoleVoter, true, false
	}
	a.self = selfOf(r.cfg, a.identity.ID)
	return r.loadClock()
}

// preventSecondCluster makes a node that holdfast rejoin has emptied join its cluster, even if it has kept its old flags.
func (r *nodeRun) preventSecondCluster() error {
	if r.cfg.BootstrapExpect == 0 || r.info.identity.ClusterID != "" || !datadir.IsRejoining(r.cfg.DataDir) {
		return nil
	}
	err := problem.New("set --role learner and --join with a node of the new home site, and remove --home; for a new cluster, use another --data-dir",
		"holdfast rejoin has emptied %s, so --bootstrap-expect could form a second, empty cluster", r.cfg.DataDir)
	r.cfg.BootstrapExpect = 0
	if len(r.cfg.Join) == 0 {
		return err
	}
	r.log.Warn("ignoring --bootstrap-expect", "because", err)
	return nil
}

func (r *nodeRun) listenForNodes() (err error) {
	if r.transport, err = r.openTransport(); err != nil {
		return err
	}
	r.closers = append(r.closers, func() { r.close("the peer port", r.transport.Close) })
	return r.checkAddresses()
}

// configureNode builds the node's configuration.
func (r *nodeRun) configureNode() error {
	cfg := r.cfg
	r.nodeConfig = node.Config{
		Self: r.info.self, Home: cfg.Home, BootstrapExpect: cfg.BootstrapExpect, Join: cfg.Join, Datacenter: cfg.Datacenter,
		Incarnation: r.info.incarnation, Heartbeat: time.Duration(cfg.RaftMultiplier) * node.DefaultHeartbeat,
		LeaderPriority: cfg.LeaderPriority, LeaderHoldOff: cfg.LeaderHoldOff,
		LogRetention: cfg.LogRetention, LogOutage: cfg.LogOutage, History: cfg.History, MaxData: cfg.MaxDataSize,
		AskLeader: cfg.AskLeader, StartAnyway: cfg.StartAnyway,
		OwnCA:           cfg.TLS.Mode == TLSAuto,
		TrustedCAs:      r.certificates.caFingerprints,
		RepeatDeletions: acl.RepeatDeletions,
		CheckSeed:       r.checkVoterTLS,
		MayVote:         r.certificates.mayVote(r.cfg.Node),
		Authorize:       r.authorize,
		CheckTokens:     checkTokens,
		Problem:         r.memberProblem,
		Conditions:      r.leaderConditions,
		Rejected:        r.rejections.Note,
		SetAside: func(ctx context.Context, after uint64) error {
			// A voter must not wait for a leader, whose election may depend on its repair.
			return r.startup.setAside(ctx, r.state, after, !cfg.Role.MayVote(), r.node.ReportWitness)
		},
		Tracer: r.host.Tracer, Clock: r.host.Clock, Log: r.log, RaftLog: newLogger(cfg, r.host, "raft"),
	}
	return nil
}

// resetIfOutdated resets an outdated data directory, so that the node joins as a new member.
func (r *nodeRun) resetIfOutdated() error {
	if r.outdated.Outdated != nil && !r.startup.resetOutdated(r.outdated, r.nodeConfig, r.transport) {
		return errStopped
	}
	return nil
}

// runPreflight asks the cluster, if it is reachable, whether it would admit this node. An existing
// member waits only briefly for the result, because it can serve stale reads without the cluster.
func (r *nodeRun) runPreflight() error {
	id := r.info.identity
	r.preflight = startPreflight(func() error {
		if id.Promotion != nil { // the first node of a new home site has no cluster to ask
			return nil
		}
		return node.Preflight(r.ctx, r.nodeConfig, id.ClusterID, r.transport)
	})
	if id.ClusterID != "" && id.Epoch != 0 {
		return r.notePredecessor(r.fatalToMember(r.preflight.within(preflightTimeout)))
	}
	return r.preflight.await()
}

// fatalToMember returns the preflight's error if it stops even a member whose settings are unchanged.
// Like a running learner, a restarted one stops only if it was removed. openState handles changed settings.
func (r *nodeRun) fatalToMember(err error) error {
	isRejection := command.ClassesCannotJoin.Has(err) || errors.Is(err, command.ErrForbidden)
	if (isRejection && !r.nodeConfig.Self.Role.MayVote() && !errors.Is(err, command.ErrRemoved)) || r.mayComeFromEmptiedMember(err) {
		return nil
	}
	return err
}

// notePredecessor returns err. If a voter has never run since it was restored, and another cluster has rejected
// it, it records that first. The node would otherwise serve whenever it starts before the others.
func (r *nodeRun) notePredecessor(err error) error {
	id := r.info.identity
	refusal, ok := errors.AsType[*transport.RefusedError](err)
	wrongCluster := ok && errors.Is(err, command.ErrWrongCluster)
	if !wrongCluster || r.cfg.StartAnyway || id.ClusterID == "" || id.Starts > 0 {
		return err
	}
	if r.dir == nil && r.openDir() != nil {
		return err
	}
	evidence := fmt.Sprintf("%s, which --join names, was running in cluster %s", refusal.Peer, command.ShortID(refusal.Remote.ClusterID))
	return errors.Join(err, r.dir.SetPredecessor(nodestatus.Predecessor{Evidence: evidence, Replaced: true}))
}

// mayComeFromEmptiedMember reports whether err may be a rejection by a member that has lost its disk and formed a new
// cluster. That node must stop, and not the voters with the data. A rebuilt cluster differs by its high revisions.
func (r *nodeRun) mayComeFromEmptiedMember(err error) bool {
	refusal, ok := errors.AsType[*transport.RefusedError](err)
	if !ok || r.nodeConfig.Self.Role != command.RoleVoter || !errors.Is(err, command.ErrWrongCluster) || refusal.Remote.Revision >= command.MinJump {
		return false
	}
	// Until the state is open and the log is replayed, the members are unknown. The caller checks again later.
	return r.state == nil || len(r.state.Members()) == 0 || slices.ContainsFunc(r.state.Members(), func(m command.Member) bool {
		return m.Name == refusal.Remote.Name && m.RaftAddr == refusal.Remote.RaftAddr
	})
}

func (r *nodeRun) openDir() error {
	id := r.info.identity
	if err := r.startup.step("open the data directory", func() (err error) {
		if r.dir, err = datadir.Open(r.cfg.DataDir, id, r.log); err == nil {
			r.dir.Guard(r.cfg.Disk)
		}
		return err
	}); err != nil {
		return ifUnusable(err, false)
	}
	r.disk = r.dir.Disk()
	r.closers = append(r.closers, func() { r.close("the data directory", r.dir.Close) })
	if r.promoted && id.Promotion == nil {
		return r.dir.ForgetPromoted() // the flags now reflect the promotion
	}
	return nil
}

func (r *nodeRun) openLogs() error {
	if err := r.startup.step("open the Raft log", func() (err error) { r.logs, err = r.dir.OpenLogs(r.cfg.LogStore); return err }); err != nil {
		return ifUnusable(err, errors.As(err, new(*datadir.Error)))
	}
	r.closers = append(r.closers, func() { r.close("the Raft log", r.logs.Close) })
	return nil
}

// openState opens the state. If the state does not list this node as a member with its current
// settings, or names another datacenter, openState waits for the preflight result.
func (r *nodeRun) openState() (err error) {
	findCopy := func() error {
		return node.FindClone(r.ctx, r.nodeConfig, r.info.identity.ClusterID, r.transport)
	}
	if r.state, err = openState(r.cfg, r.startup, r.dir, r.logs, r.recovery.applied, findCopy); err != nil {
		return ifUnusable(err, false)
	}
	r.recovery.applied = 0
	r.closers = append(r.closers, func() {
		r.close("the state", r.state.Close)
		if r.node != nil { // otherwise this run has served no reads
			r.recovery.applied, _ = r.state.Applied()
		}
	})
	r.logs.SetDurableIndexFunc(r.state.Durable)
	if !slices.Contains(r.state.Members(), r.info.self) || r.state.Head().Cluster.Datacenter != r.cfg.Datacenter {
		err := r.preflight.await()
		if r.state.Revision() > 0 && r.state.Head().Cluster.Datacenter == r.cfg.Datacenter && !r.nodeConfig.DiffersFrom(r.state.Members()) {
			err = r.fatalToMember(err) // the settings are unchanged, but autopilot has dropped the member
		}
		if err != nil && !r.mayComeFromEmptiedMember(err) {
			return r.notePredecessor(err)
		}
	}
	if stored := r.state.Head().Cluster.Datacenter; stored != "" && stored != r.cfg.Datacenter {
		r.log.Warn("--datacenter differs from the cluster's datacenter, which joining nodes and Consul's clients expect",
			"given", r.cfg.Datacenter, "cluster", stored)
	}
	r.info.disk.Store(&openDisk{dir: r.dir, state: r.state, logs: r.logs})
	return nil
}

// newNode creates the node, and the read replica, backup service, job manager and HTTP API on top
// of it.
func (r *nodeRun) newNode() (err error) {
	parts := node.Parts{
		State: r.state, FSM: fsm.New(r.state, func(err error) { r.failed <- withRestartHint(err) }),
		Snapshots: r.state.Snapshots(), Identity: r.dir, Transport: r.transport, Disk: r.disk, Failed: r.failed,
	}
	var n *node.Node
	if r.readOnly != nil {
		n, err = node.NewReadOnly(r.nodeConfig, parts, node.ReadOnly{
			Why: r.readOnly, Replacing: r.info.replacing, Unapplied: r.salvageLog(r.state, raftlog.End),
		})
	} else {
		n, err = r.startRaft(parts)
	}
	if err != nil {
		return err
	}
	r.node = n
	r.info.setNode(n)
	r.certifyFromState()
	cfg := r.cfg
	r.replica = readreplica.New(readreplica.Config{AskLeader: cfg.AskLeader, HomeClock: r.clock(), Log: r.log.Named("replica")}, n)
	front := apiNode{n, r.replica, r.certificates, r.clock(), r, r.transport}
	r.front = front
	r.monitor = &health.Monitor{Node: front, Ask: n.AskConditions}
	r.api = r.newAPI(front, r.state.View, http.Config{
		Edges:    r.monitor,
		HoldBack: front.replica.HoldBack,
	})
	r.addMemberMetrics(n)
	r.addFeatures()
	return nil
}

// startRaft creates a node that takes part in Raft, from parts and the Raft log.
func (r *nodeRun) startRaft(parts node.Parts) (*node.Node, error) {
	parts.Log, parts.Stable, parts.Logs = r.logs.Log, r.logs.Stable, r.logs
	if r.host.Parts != nil {
		parts = r.host.Parts(parts)
	}
	n, err := node.New(r.ctx, r.nodeConfig, parts)
	if err == nil && r.disk.Err() != nil { // Raft starts even if the disk has failed
		err = r.disk.Err()
		_ = closeUnlessHung(r.disk, r.log, "Raft", n.Stop)
	}
	if err != nil {
		return nil, ifUnusable(startFailed(r.disk, r.cfg, err), false)
	}
	go func() { // runs until the preflight finishes
		if err := r.fatalToMember(r.preflight.await()); err != nil {
			n.Fail(err, true)
		}
	}()
	return n, nil
}

// serve starts serving peers, then starts the read replica, and then serves clients. It returns
// when the node has to stop, or when watch returns, which it runs in the background.
func (r *nodeRun) serve(watch func() error) {
	r.watchNewName()
	r.transport.Serve(r.node)
	r.node.Start()
	_, written := r.state.Stamp()
	r.keepTime(r.node, written, r.state.LastFresh())
	r.replica.Start()
	r.recovery.nodeUp()
	r.background.Go(r.syncTLSSetting)
	for _, task := range r.tasks {
		r.background.Go(func() { task(r.ctx) })
	}
	r.background.Go(func() { r.node.RecordLag(r.ctx, func() int64 { return r.replica.ReplicaStatus().Staleness }) })
	r.background.Go(r.enforceNodeRanges)
	r.background.Go(r.recordFormation)
	r.dirFaults.start(r.ctx, dirWatchPeriod, r.memberDirFaults)
	r.resources.start(r.ctx, resourceWatchPeriod, r.scarceResources)
	r.background.Go(func() { r.node.ReportHealth(r.ctx, r.memberReport) })
	r.background.Go(func() { r.monitor.Run(r.ctx) })
	r.background.Go(r.refreshOverrides)
	if r.cfg.Role == command.RoleLearner && r.readOnly == nil {
		r.background.Go(func() {
			r.storeMembers(func() (command.Cluster, []command.Member) { return r.state.Head().Cluster, r.state.Members() })
		})
	}
	watched, served := make(chan error, 1), make(chan error, 1)
	r.background.Go(func() { watched <- watch() })
	go func() { served <- r.api.Serve(r.clients.Release()) }()
	r.log.Info("node is up", "id", r.info.self.ID, "site", r.cfg.Site, "role", r.cfg.Role,
		"http", r.cfg.AdvertiseHTTP, "raft", r.cfg.AdvertiseRaft, "version", r.cfg.Version)
	if r.host.Serving != nil {
		ended := r.host.Serving(func() nodestatus.NodeStatus { return r.explainNewName(r.node.Status()) })
		defer ended()
	}

	select {
	case <-r.ctx.Done():
		r.log.Info("stopping", "cause", stopCause(r.ctx))
	case r.err = <-r.node.Fatal():
	case r.err = <-r.certificates.removed():
	case r.err = <-r.confirmAuth():
	case r.err = <-watched:
	case r.err = <-served:
	}
}

// stop transfers leadership while requests can still be forwarded to the next leader, waits for
// those requests, and then stops Raft. closeParts closes the disk afterwards.
func (r *nodeRun) stop() {
	bounded, cancel := context.WithTimeout(context.Background(), transferLimit)
	if err := r.node.Leave(bounded); errors.Is(err, command.ErrNoLeader) {
		r.log.Info("no other voter has taken over leadership") // as when the whole cluster stops
	} else if err != nil {
		r.log.Warn("cannot transfer leadership before stopping", "error", err)
	}
	cancel()
	limit := requestsLimit
	if r.node.Failure() != nil {
		// The node has failed, so shorten the wait. Requests that are waiting for a leader will be
		// served sooner if the node restarts quickly.
		limit = closeLimit
	} else if r.isRestartingLearner() && r.node.Status().LeaderID == "" {
		limit = leaderlessLimit
	}
	bounded, cancel = context.WithTimeout(context.Background(), limit)
	if err := r.api.Shutdown(bounded); err != nil {
		r.log.Warn("some requests were interrupted by the shutdown", "error", err)
	}
	cancel()
	r.close("the read path", func() error { r.replica.Stop(); return nil })
	r.close("Raft", r.node.Stop)
	r.cancel()
	r.background.Wait()
}

// preflight is a pending check of whether the cluster would admit this node.
type preflight struct {
	done      chan struct{}
	rejection error // nil if the node is admitted; valid once done is closed
}

// startPreflight runs ask in the background.
func startPreflight(ask func() error) *preflight {
	a := &preflight{done: make(chan struct{})}
	go func() {
		a.rejection = ask()
		close(a.done)
	}()
	return a
}

// await waits for the result.
func (a *preflight) await() error {
	<-a.done
	return a.rejection
}

// within waits up to limit for the result, and returns nil if it does not arrive.
func (a *preflight) within(limit time.Duration) error {
	select {
	case <-a.done:
		return a.rejection
	case <-time.After(limit):
		return nil
	}
}

// openState opens the state file. If the file is corrupt but its contents can be recovered,
// openState moves it aside and opens an empty one. The contents come from the Raft log if that is
// complete, and otherwise by state transfer from another member. findCopy returns nil if such a
// member is reachable.
//
// This is safe because the node recovers the contents before it takes part again, and because its
// log, votes and identity are intact. So it forgets nothing that it has acknowledged.
//
// A learner moves the file aside only if its own log can rebuild it, because it may be cut off.
func openState(cfg Config, steps *startup, dir *datadir.Dir, logs *raftlog.Logs, minMarker uint64, findCopy func() error) (*store.State, error) {
	log := steps.log
	sc := store.StateConfig{
		Dir: dir.Path(), ScrubPeriod: cfg.ScrubPeriod, PresentFirst: cfg.Role == command.RoleLearner, MinMarker: minMarker,
		Rescue: cfg.Role == command.RoleLearner, Disk: dir.Disk(), Log: log.Named("store"),
	}
	open := func() (state *store.State, err error) {
		err = steps.step("open the state", func() (err error) { state, err = store.OpenState(sc); return err })
		return state, err
	}

	state, err := open()
	if !errors.Is(err, command.ErrCorrupt) {
		if remedy := disk.Remedy(err); remedy != "" {
			err = problem.New(remedy, "open the state: %w", err)
		} else if err != nil {
			err = fmt.Errorf("open the state: %w", err)
		}
		return state, err
	}

	if cfg.Role == command.RoleLearner && mayServeReadOnly(dir.Identity()) && !logHoldsState(logs, store.MarkedIndex(dir.Path())) {
		return nil, problem.New("move the data directory away to join as a new member"+command.KeepDataDir, "the state in %s is corrupt: %w", cfg.DataDir, err)
	}

	refusal := func(why error) error {
		return problem.New("start another member and list its address in --join, or move the data directory away to join as a new member"+command.KeepDataDir,
			"the state in %s is corrupt: %w; it cannot be repaired from another member: %w", cfg.DataDir, err, why)
	}
	first, last, berr := logs.Bounds()
	switch {
	case berr != nil:
		return nil, refusal(berr)
	case last == 0:
		return nil, refusal(errors.New("the Raft log is empty, so the writes that this node acknowledged are lost"))
	case first > 1:
		if ferr := findCopy(); ferr != nil {
			return nil, refusal(ferr)
		}
	}

	kept, aerr := dir.SetStateAside()
	if aerr != nil {
		return nil, aerr
	}
	log.Error("the state is corrupt; moved it aside, and rebuilding it from the Raft log and other members", "error", err, "kept-as", kept)
	if state, err = open(); err != nil {
		return nil, fmt.Errorf("open a new state: %w", err)
	}
	return state, nil
}

// logHoldsState reports whether the log has all entries up to the index applied, and they are intact.
func logHoldsState(logs *raftlog.Logs, applied uint64) bool {
	for index := range applied {
		if _, ok := logs.EntryTerm(index + 1); !ok {
			return false
		}
	}
	return applied > 0
}

// identify reads the node's identity from its data directory, or creates a new identity if the
// directory is empty. It writes nothing, except to complete an interrupted reset of an outdated
// directory, or a replacement (see replace.go).
func identify(cfg Config) (datadir.Identity, error) {
	if err := cmp.Or(datadir.CheckRemoved(cfg.DataDir), datadir.CheckNotCopy(cfg.DataDir)); err != nil {
		return datadir.Identity{}, err
	}
	if err := datadir.EmptyOutdated(cfg.DataDir); err != nil {
		return datadir.Identity{}, err
	}
	if err := datadir.FinishReplacement(cfg.DataDir); err != nil {
		return datadir.Identity{}, err
	}
	id, ok, err := datadir.Inspect(cfg.DataDir)
	isEdge := cfg.Role == command.RoleEdge
	belongsTo := func(remedy, format string, args ...any) error {
		return &datadir.Error{Path: cfg.DataDir, Permanent: true, Cause: "belongs to " + fmt.Sprintf(format, args...), Remedy: remedy}
	}
	switch {
	case err != nil:
		return id, err
	case ok && id.Edge && !isEdge:
		return id, belongsTo("start it with --role edge, or use an empty --data-dir"+command.KeepDataDir, "an edge, which cannot become a %s", cfg.Role)
	case ok && !id.Edge && isEdge:
		return id, belongsTo("remove the member from the cluster, and start the edge with an empty --data-dir"+command.KeepDataDir,
			"a member, which cannot become an edge")
	case !ok && isEdge:
		return datadir.NewEdgeIdentity(cfg.Node, cfg.Site), nil
	case (!ok || id.ClusterID == "") && len(cfg.Join) == 0 && cfg.BootstrapExpect == 0:
		return id, problem.New("set --join to the address of a member, or set --bootstrap-expect on the initial voters (1 for a single node)",
			"%s is not in a cluster and has no way to find one", cfg.Node)
	case !ok:
		return datadir.NewIdentity(cfg.Node, cfg.Site), nil
	case id.Name != cfg.Node:
		return id, belongsTo("start it with --node "+id.Name+", or use another --data-dir", "node %s, not %s", id.Name, cfg.Node)
	case id.Site != cfg.Site:
		return id, belongsTo("start it with --site "+id.Site+", or use another --data-dir", "a node at site %s, not %s", id.Site, cfg.Site)
	}
	return id, nil
}

// selfOf returns the member record for a node with this configuration and ID.
func selfOf(cfg Config, id string) command.Member {
	return command.Member{
		ID: id, Name: cfg.Node, Site: cfg.Site, Role: cfg.Role,
		RaftAddr: cfg.AdvertiseRaft, HTTPAddr: cfg.AdvertiseHTTP, Version: cfg.Version, Level: command.Protocol,
	}
}

// openTransport starts listening at the Raft address.
func (r *nodeRun) openTransport() (*transport.Transport, error) {
	cfg := r.cfg
	listen, dial := r.peerNetwork()
	tr, err := transport.Listen(transport.Config{
		Listen: cfg.Raft, Advertise: cfg.AdvertiseRaft, Listener: listen, Dial: dial, Node: r.info, Edges: r.serveEdge, Rejected: r.rejections.Note,
		CopyRate: cfg.CatchUpRate, WANRate: cfg.WANRate, Log: r.log.Named("transport"),
	})
	if err != nil {
		return nil, addressProblem("--raft", cfg.Raft, err)
	}
	return tr, nil
}

func addressProblem(flag, address string, err error) error {
	if errors.Is(err, syscall.EADDRINUSE) {
		return problem.New("stop the process that uses it, or choose another "+flag, "address %s is in use", address)
	}
	return problem.New("choose an address of this host with "+flag+", or check that the configuration is not another host's",
		"cannot listen on %s: %w", address, err)
}

// stopCause returns the reason why ctx is done. It gives a signal its usual name, where package
// signal uses a description.
func stopCause(ctx context.Context) string {
	return strings.NewReplacer("terminated signal", "SIGTERM", "interrupt signal", "SIGINT", "hangup signal", "SIGHUP").Replace(context.Cause(ctx).Error())
}

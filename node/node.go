package node

import (
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
)

// Node is one running member of a cluster. It builds, starts and stops its components, and routes
// calls to them (api.go, calls.go). The components own all other state.
type Node struct {
	env      *env
	parts    Parts
	started  chan struct{} // closed by Start; calls from other nodes wait for it
	stopOnce sync.Once

	// Raft and its log.
	diskStatus diskStatus
	raft       raftRunner
	cluster    clusterView
	reports    reports
	router     router
	localLog   localLog
	logKeeper  logKeeper
	recovery   recovery

	// The local replica and its disk.
	guard     stateGuard
	verifier  verifier
	repairer  repairer
	pauser    pauser
	transfers stateTransfer
	shortcuts shortcuts
	disk      diskMonitor
	compactor compactor

	// Reads, writes and the services built on them.
	reads      reader
	writes     proposer
	authorizer authorizer
	shares     shareGate
	witnesses  witnessGate
	gate       writeGate
	tracer     writeTracer
	sessions   sessions
	expirer    expirer
	restorer   restorer
	tasks      taskLeases
	acks       journalAcks
	journals   journalTracker
	rollbacks  rollbackDetector
	group      *groupcommit.Group

	// Leadership and failover.
	leadership  leaderLoop
	detector    failureDetector
	handover    handover
	watchdog    watchdog
	linkWatcher linkWatcher

	// Members and sites.
	joiner    joiner
	roster    roster
	health    healthMonitor
	pilots    pilotRunner
	lockouts  lockouts
	peers     peers
	fence     fence
	promotion promotion

	// Health and status.
	availability availability
	prober       prober
	reporter     reporter
	tokens       tokenChecker
	edges        edgeRegistry
	survey       edgeSurvey
	events       eventLog
	traffic      traffic
}

// Start starts the node's background goroutines. The node then serves calls from peers, joins its
// cluster, and leads if it is elected.
func (n *Node) Start() {
	n.raft.observeLeader(n.leaderChanged)
	n.raft.raftLog.SetHooks(n.raft.mayWriteLater, n.shortcuts.withholdEntry)
	close(n.started)
	if n.env.readOnly != nil {
		n.env.spawn(n.disk.run) // it finds the leader, to which writes are forwarded
		n.env.spawn(n.fence.runReadOnly)
		return
	}
	for _, run := range []func(){
		n.leadership.run,
		n.detector.run,
		n.joiner.identityLoop,
		n.joiner.run,
		n.peers.run,
		n.verifier.connectToVoters,
		n.verifier.offerLineages,
		n.peers.pruneLoop,
		n.disk.run,
		n.disk.awaitDiskFailure,
		n.watchdog.run,
		n.linkWatcher.run,
		n.compactor.run,
		n.compactor.reclaimLoop,
		n.logKeeper.budgetLoop,
		n.logKeeper.trimLoop,
		n.reporter.warnLoop,
		n.events.run,
		n.repairer.run,
		func() { n.transfers.backfillLoop(n.availability.results) },
		func() { n.transfers.releaseLoop(n.availability.results) },
		n.fence.run,
		n.rollbacks.watchRivals,
		n.rollbacks.serveLocks,
		n.sessions.run,
		n.sessions.runQueues,
		n.expirer.run,
		n.shares.purgeLoop,
		func() { n.shares.ledger.Run(n.env.ctx) },
	} {
		n.env.spawn(run)
	}
}

// Stop shuts down Raft and waits for the node's goroutines to exit. Writes in flight fail with
// command.ErrOutcomeUnknown; call [Node.Leave] first to let them finish. Stop does not close the
// node's [Parts], which belong to the caller.
func (n *Node) Stop() error {
	var err error
	n.stopOnce.Do(func() {
		n.env.cancel()
		err = n.raft.stopRaft()
		n.env.loops.Wait()
	})
	return err
}

// leaderChanged runs when Raft reports a change of leader. It cancels calls to the previous leader,
// and resolves the writes that were sent to it.
func (n *Node) leaderChanged() {
	n.cluster.rememberLeader()
	if leader := n.cluster.leaderID(); leader != "" {
		n.router.followLeader(leader)
		if leader != n.env.id && n.writes.hasPendingWrites() {
			n.env.spawn(n.reads.catchUpWithLeader)
		}
	}
	n.cluster.notify()
}

// applied is called for every entry that the state machine applies.
func (n *Node) applied(index, term uint64, e *command.Entry, results []command.Result) {
	n.writes.pendingWrites.Observe(index, term, e, results)
	n.sessions.timers.Observe(term, e, results)
	n.sessions.observeHandovers(results)
	n.expirer.observe(index)
	n.restorer.observe(index, e, results)
}

// stateJumped is called when a state transfer has advanced the state to index without applying each
// entry.
func (n *Node) stateJumped(index uint64) {
	n.writes.pendingWrites.Jumped(index)
	n.restorer.jumped(index)
}

// awaited reports whether a caller on this node is waiting for the result of a write. The caller is
// either a local client or, on the leader, the node that forwarded the write.
func (n *Node) awaited(id command.ID) bool { return n.writes.pendingWrites.Has(id) || n.group.Has(id) }

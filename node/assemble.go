package node

import (
	"time"

	"github.com/holdfast-db/holdfast/internal/share"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/asynclog"
	"github.com/holdfast-db/holdfast/node/internal/pending"
)

// assemble builds the components of a node and connects them. Each field of a component is one of
// its dependencies, so this file is the complete map of which component uses which. Components refer
// to each other by address, which lets a component name one that is built later.
func assemble(cfg Config, p Parts) *Node {
	e := newEnv(cfg)
	n := &Node{env: e, parts: p, started: make(chan struct{})}
	n.group = groupcommit.New(groupcommit.Config{
		Apply: n.raft.apply, Stamp: n.cluster.stamp, Admit: n.gate.admitWrite, MaxInFlight: cfg.InFlight,
	})
	n.assembleRaft(e, p)
	n.assembleReplica(e, p)
	n.assembleRequests(e, p)
	n.assembleLeadership(e, p)
	n.assembleMembership(e, p)
	n.assembleStatus(e, p)
	p.FSM.Observe(n.applied)
	p.FSM.Awaited(n.awaited)
	return n
}

func (n *Node) assembleRaft(e *env, p Parts) {
	n.diskStatus = diskStatus{env: e, device: p.Disk}
	n.raft = raftRunner{
		env: e, transport: p.Transport, raftLog: asynclog.New(p.Log, p.Logs.Room), cluster: &n.cluster,
		ended: make(chan struct{}), disk: &n.diskStatus,
	}
	n.cluster = clusterView{
		env: e, state: p.State, fsm: p.FSM, transport: p.Transport, raftState: &n.raft, began: time.Now(),
	}
	n.reports = reports{env: e, byID: map[string]reported{}}
	n.router = router{
		env: e, transport: p.Transport, cluster: &n.cluster, pauser: &n.pauser,
		availability: &n.availability,
	}
	n.localLog = localLog{
		env: e, state: p.State, fsm: p.FSM, logs: p.Logs, logStore: p.Log, snapshots: p.Snapshots,
	}
	n.logKeeper = logKeeper{
		env: e, logs: p.Logs, snapshots: p.Snapshots, raftLog: n.raft.raftLog, cluster: &n.cluster,
		raft: &n.raft, retention: retention{outage: e.cfg.LogOutage}, disk: &n.diskStatus,
	}
	n.recovery = recovery{env: e, state: p.State, logs: p.Logs, transfers: &n.transfers, localLog: &n.localLog}
}

func (n *Node) assembleReplica(e *env, p Parts) {
	n.guard = stateGuard{
		env: e, state: p.State, raftLog: n.raft.raftLog, cluster: &n.cluster,
		tracer: &n.tracer, stateJumped: n.stateJumped,
	}
	n.verifier = verifier{
		env: e, state: p.State, transport: p.Transport, cluster: &n.cluster, reports: &n.reports,
		shortcuts: &n.shortcuts, disk: &n.disk, fence: &n.fence, repairNeeded: make(chan struct{}, 1),
	}
	n.verifier.voterStarts.Store(1)
	if revision := p.Identity.Diverged(); revision != 0 {
		n.verifier.noteDivergence(revision)
	}
	n.repairer = repairer{
		env: e, state: p.State, identity: p.Identity, transport: p.Transport, cluster: &n.cluster, handover: &n.handover,
		verifier: &n.verifier, transfers: &n.transfers, repairNeeded: n.verifier.repairNeeded,
	}
	n.pauser = pauser{env: e, identity: p.Identity, cluster: &n.cluster, transport: p.Transport}
	n.pauser.initPause()
	n.transfers = stateTransfer{
		env: e, state: p.State, logs: p.Logs, identity: p.Identity, transport: p.Transport, traffic: &n.traffic,
		cluster: &n.cluster, shortcuts: &n.shortcuts, handover: &n.handover, localLog: &n.localLog,
		logKeeper: &n.logKeeper, guard: &n.guard, pauser: &n.pauser, verifier: &n.verifier, journals: &n.journals,
	}
	n.shortcuts = shortcuts{
		env: e, state: p.State, logs: p.Logs, snapshots: p.Snapshots, transport: p.Transport, cluster: &n.cluster,
		disk: &n.disk, reports: &n.reports, journals: &n.journals,
	}
	n.disk = diskMonitor{
		state: p.State, transport: p.Transport, failed: p.Failed, group: n.group,
		cluster: &n.cluster, reports: &n.reports, raft: &n.raft, handover: &n.handover, fence: &n.fence, diskStatus: &n.diskStatus,
	}
	n.compactor = compactor{
		env: e, state: p.State, group: n.group, deletes: &n.gate.deletes, cluster: &n.cluster, reports: &n.reports,
		guard: &n.guard, gate: &n.gate, journals: &n.journals, disk: &n.disk, restorer: &n.restorer,
	}
}

func (n *Node) assembleRequests(e *env, p Parts) {
	n.reads = reader{
		env: e, state: p.State, fsm: p.FSM, identity: p.Identity, transport: p.Transport, cluster: &n.cluster,
		verifier: &n.verifier, fence: &n.fence, router: &n.router,
	}
	n.writes = proposer{
		env: e, state: p.State, transport: p.Transport, group: n.group, pendingWrites: pending.NewTracker(),
		cluster: &n.cluster, router: &n.router, pauser: &n.pauser, reads: &n.reads, authorizer: &n.authorizer,
		tracer: &n.tracer, availability: &n.availability, journals: &n.journals,
	}
	n.authorizer = authorizer{env: e, state: p.State, transport: p.Transport, cluster: &n.cluster, guard: &n.guard, tasks: &n.tasks, router: &n.router}
	n.witnesses = witnessGate{
		env: e, state: p.State, identity: p.Identity, cluster: &n.cluster, turn: make(chan struct{}, 1), requests: make(chan witnessRequest),
	}
	n.gate = writeGate{
		env: e, state: p.State, group: n.group, cluster: &n.cluster, guard: &n.guard,
		disk: &n.disk, heavy: share.NewSemaphore(1, 0), restricting: make(chan struct{}, 1),
		journals: &n.journals, witnesses: &n.witnesses,
	}
	n.shares = shareGate{env: e, state: p.State, cluster: &n.cluster, gate: &n.gate, small: share.NewPacer(), large: share.NewPacer()}
	n.shares.ledger = n.shares.newLedger()
	n.tracer = writeTracer{env: e, state: p.State, gate: &n.shares, router: &n.router, notices: map[string]int{}}
	n.sessions = sessions{
		env: e, state: p.State, fsm: p.FSM, transport: p.Transport, cluster: &n.cluster, guard: &n.guard,
		reads: &n.reads, gate: &n.gate, authorizer: &n.authorizer, router: &n.router, handovers: make(chan string, 1),
	}
	n.sessions.timers = n.sessions.newSessionTimers()
	n.expirer = expirer{env: e, state: p.State, cluster: &n.cluster, raftLog: n.raft.raftLog, gate: &n.gate}
	n.restorer = restorer{
		env: e, state: p.State, cluster: &n.cluster, router: &n.router, disk: &n.disk, writes: &n.writes,
		handover: &n.handover, journals: &n.journals, reads: &n.reads,
	}
	n.rollbacks = rollbackDetector{
		env: e, state: p.State, transport: p.Transport, cluster: &n.cluster, reports: &n.reports, router: &n.router,
		reads: &n.reads, writes: &n.writes, survey: &n.survey, journals: &n.journals,
		identity: p.Identity, gate: &n.gate, lockouts: &n.lockouts, witnesses: &n.witnesses, guard: &n.guard,
	}
	n.tasks = taskLeases{env: e, state: p.State, cluster: &n.cluster, authorizer: &n.authorizer, router: &n.router}
	n.acks = journalAcks{env: e, router: &n.router, tracker: &n.journals, writes: &n.writes, rollbacks: &n.rollbacks}
	n.journals = journalTracker{
		env: e, state: p.State, cluster: &n.cluster, router: &n.router, guard: &n.guard,
	}
}

func (n *Node) assembleLeadership(e *env, p Parts) {
	n.leadership = leaderLoop{
		env: e, state: p.State, fsm: p.FSM, transport: p.Transport, group: n.group, cluster: &n.cluster,
		reports: &n.reports, verifier: &n.verifier, reads: &n.reads, raft: &n.raft, handover: &n.handover,
		timers: n.sessions.timers, expirer: &n.expirer, pilots: &n.pilots,
	}
	n.detector = failureDetector{
		env: e, transport: p.Transport, cluster: &n.cluster, watchdog: &n.watchdog, handover: &n.handover,
		wake: make(chan struct{}, 1),
	}
	n.handover = handover{
		env: e, transport: p.Transport, group: n.group, cluster: &n.cluster, reports: &n.reports, raft: &n.raft,
		router: &n.router, health: &n.health,
		transferring: make(chan struct{}, 1), disk: &n.diskStatus,
	}
	n.watchdog = watchdog{
		env: e, state: p.State, transport: p.Transport, group: n.group, raftLog: n.raft.raftLog, cluster: &n.cluster,
		reports: &n.reports, transfers: &n.transfers, disk: &n.disk, availability: &n.availability,
		handover: &n.handover, stalls: map[string]*stall{}, yielded: map[string]time.Time{},
	}
	n.linkWatcher = linkWatcher{
		env: e, transport: p.Transport, cluster: &n.cluster, pauser: &n.pauser, detector: &n.detector,
		handover: &n.handover, availability: &n.availability,
	}
}

func (n *Node) assembleMembership(e *env, p Parts) {
	n.joiner = joiner{
		env: e, state: p.State, identity: p.Identity, transport: p.Transport, cluster: &n.cluster, pauser: &n.pauser,
		writes: &n.writes, fence: &n.fence, raft: &n.raft, roster: &n.roster, firstVoters: addressBook{at: map[string]bool{}},
		started: time.Now(),
	}
	n.roster = roster{
		env: e, state: p.State, logs: p.Logs, transport: p.Transport, cluster: &n.cluster, reports: &n.reports,
		reads: &n.reads, writes: &n.writes, handover: &n.handover, health: &n.health, raft: &n.raft,
		router: &n.router, turn: make(chan struct{}, 1), edges: &n.edges,
	}
	n.edges = edgeRegistry{
		env: e, state: p.State, cluster: &n.cluster, router: &n.router, writes: &n.writes, authorizer: &n.authorizer,
		survey: &n.survey,
	}
	n.survey = edgeSurvey{
		env: e, state: p.State, transport: p.Transport, cluster: &n.cluster, reports: &n.reports, pauser: &n.pauser, authorizer: &n.authorizer,
		writes: &n.writes,
	}
	n.health = healthMonitor{
		env: e, state: p.State, transport: p.Transport, cluster: &n.cluster, reports: &n.reports, router: &n.router,
		disk: &n.diskStatus,
	}
	n.pilots = pilotRunner{
		env: e, state: p.State, transport: p.Transport, cluster: &n.cluster, reports: &n.reports, health: &n.health,
		writes: &n.writes, availability: &n.availability, raft: &n.raft, handover: &n.handover, roster: &n.roster,
	}
	n.lockouts = lockouts{
		env: e, state: p.State, cluster: &n.cluster, router: &n.router, writes: &n.writes, handover: &n.handover,
		health: &n.health, peers: &n.peers, roster: &n.roster,
	}
	n.peers = peers{
		env: e, state: p.State, logs: p.Logs, transport: p.Transport, traffic: &n.traffic, cluster: &n.cluster,
		reports: &n.reports, verifier: &n.verifier, pauser: &n.pauser, watchdog: &n.watchdog, fence: &n.fence,
		disk: &n.disk, witnesses: &n.witnesses,
	}
	n.fence = fence{
		env: e, state: p.State, identity: p.Identity, transport: p.Transport, cluster: &n.cluster, raft: &n.raft,
		logStore: p.Log, localLog: &n.localLog, left: make(chan struct{}, 1),
	}
	n.promotion = promotion{
		env: e, state: p.State, logStore: p.Log, stable: p.Stable, identity: p.Identity, transport: p.Transport,
		cluster: &n.cluster, guard: &n.guard, pauser: &n.pauser, transfers: &n.transfers, handover: &n.handover,
		localLog: &n.localLog, fence: &n.fence,
	}
}

func (n *Node) assembleStatus(e *env, p Parts) {
	n.traffic = traffic{byID: map[string]*memberTraffic{}}
	n.availability = availability{
		env: e, state: p.State, transport: p.Transport, cluster: &n.cluster, reports: &n.reports, pauser: &n.pauser, disk: &n.diskStatus,
	}
	n.events = eventLog{
		env: e, state: p.State, transport: p.Transport, cluster: &n.cluster, pauser: &n.pauser,
		availability: &n.availability, gate: &n.gate, rollbacks: &n.rollbacks,
	}
	n.prober = prober{
		env: e, state: p.State, transport: p.Transport, cluster: &n.cluster, disk: &n.disk, verifier: &n.verifier,
		reads: &n.reads, availability: &n.availability, rollbacks: &n.rollbacks, fence: &n.fence,
	}
	n.tokens = tokenChecker{
		env: e, state: p.State, transport: p.Transport, cluster: &n.cluster, router: &n.router, disk: &n.diskStatus,
		pauser: &n.pauser, availability: &n.availability, fence: &n.fence, joiner: &n.joiner,
	}
	n.reporter = reporter{
		env: e, state: p.State, logs: p.Logs, transport: p.Transport, traffic: &n.traffic, cluster: &n.cluster,
		reports: &n.reports, logKeeper: &n.logKeeper, guard: &n.guard, pauser: &n.pauser,
		disk: &n.disk, detector: &n.detector, watchdog: &n.watchdog, peers: &n.peers,
		router: &n.router, availability: &n.availability, ledger: n.shares.ledger,
	}
}

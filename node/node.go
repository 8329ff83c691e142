package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/asynclog"
	"github.com/holdfast-db/holdfast/node/internal/pending"
	"github.com/holdfast-db/holdfast/node/internal/sessiontimer"
)

// Node is one running member.
type Node struct {
	// cached holds the rules until a setting changes.
	cached atomic.Pointer[siteRules]

	cfg   Config
	parts Parts
	id    string
	log   hclog.Logger
	raft  *raft.Raft
	// raftLog is Raft's log.
	raftLog *asynclog.Log
	began   time.Time

	outside       atomic.Pointer[string]  // why this node is no member yet; nil when it is one
	refusal       atomic.Pointer[refusal] // the last one
	group         *groupcommit.Group
	pendingWrites *pending.Tracker
	traces        entryTraces
	timers        *sessiontimer.Timers
	reports       reports
	lagLog        lagLog
	lockWaiters   waiters
	pilot         atomic.Pointer[pilot] // nil while not leading
	// transferring holds one: who hands leadership over.
	transferring  chan struct{}
	leaving       atomic.Bool // set by Leave
	preference    preference
	indexRequests atomic.Uint64
	roundCount    atomic.Uint64
	transferCount atomic.Uint64
	traffic       traffic
	pausing       pausing
	// retention is when the log was how long.
	retention retention
	// changed wakes those who wait for a leader.
	changed  wake.Signal
	detector failureDetector
	watchdog watchdog

	availability  availability
	homeRoundTrip atomic.Int64              // nanoseconds, see RoundTrip
	lastLeader    atomic.Pointer[following] // see rememberedLeader

	// leaderHint is the leader according to other voters, while this node's disk is down and its
	// own Raft instance cannot know.
	leaderHint atomic.Pointer[following]
	shortcuts  shortcuts
	leaderCtx  leaderContext
	deadlines  deadline.Source
	rounds     flight[leadershipProof]
	lastProof  atomic.Pointer[leadershipProof] // nil while not leading
	readAsks   flight[ReadIndex]
	leaseAsks  flight[ReadIndex]
	fetches    flight[struct{}]
	fetchFrom  atomic.Value // string: whom the next fetch asks
	logHolds   atomic.Int64 // repairs that need more of the log kept: see holdLog
	offers     atomic.Int64 // copies that members take by order of this node
	budget     sync.Mutex   // held while Raft is told the log's budget
	trimming   sync.Mutex   // held by trimLog, and by swapState to keep it out
	catchUp    atomic.Pointer[command.CatchUp]
	time       atomic.Pointer[clusterTime] // nil while not leading

	copying sync.Mutex // held while a copy is taken in, until it is in place or staged for Raft
	// stateMu is held while the state is exchanged under Raft, and shared by who
	// hands it entries, opens a view or says what it holds.
	stateMu stateLock

	// cutsLog: the copy that the leader sends ends before this node's log does.
	cutsLog atomic.Bool

	// diverged is what is known of a difference to the leader's contents, nil
	// while there is none.
	diverged     atomic.Pointer[divergence]
	repairNeeded chan struct{} // tells healing of a difference
	// awaitsMend: entries wait until what they need of the state is mended.
	awaitsMend atomic.Bool

	// voterStarts counts the starts of voters that this node has met, from 1 on, and
	// vouched is what it was when the contents were last seen to be the leader's: see vouch.
	voterStarts, vouched atomic.Uint64

	// fencedBecause is why this node takes part in its epoch no longer, nil while it does: see
	// Newer.
	fencedBecause atomic.Pointer[fencing]
	learning      sync.Mutex // held while that is decided
	claimed       claimed
	// learnerCertificates maps the ID of each member that has connected with TLS to whether it has only ever presented
	// a learner's certificate, or to oldSecret.
	learnerCertificates sync.Map
	left                chan struct{} // holds one: told once it is so

	indexWait atomic.Pointer[indexWait] // the last that reach has begun, until it ends
	unseen    unseen                    // see AwaitWrite
	restoring restoring
	duties    duties
	journals  journalAcks

	deletes deleteBudget
	heavy   chan struct{} // holds one: the large write that is let into the log
	joining chan struct{} // holds one: who may change the members
	forming struct {      // guards the forming of a cluster by this node
		sync.Mutex
		init *command.Init // set once all have promised
	}

	firstVoters addressBook
	remembering sync.Mutex // held while what was seen of peers is looked at and recorded
	seen        struct {
		sync.Mutex
		incarnation map[string]string // by id: the run judged last
	}

	ctx      context.Context // ends with the node
	cancel   context.CancelFunc
	started  chan struct{} // closed by Start: calls are served from then on
	ended    chan struct{} // closed when Raft has ended
	stopOnce sync.Once
	loops    sync.WaitGroup

	disk        diskWatch
	diskFailure atomic.Bool // the disk is what failed

	failMu  sync.Mutex
	failure error      // guarded by failMu
	fatal   chan error // the failure that ends the process
}

// Start makes the node serve calls, join its cluster, and lead when it is elected.
func (n *Node) Start() {
	n.observeLeader(n.leaderChanged)
	n.raftLog.SetHooks(n.mayWriteLater, n.withholdCommit)
	close(n.started)
	for _, run := range []func(){
		n.leadership,
		n.detectFailures,
		n.identityLoop,
		n.membership,
		n.peersLoop,
		n.pruneLoop,
		n.watchDisk,
		n.awaitDiskFailure,
		n.watchReplication,
		n.watchLinks,
		n.compaction,
		n.reclaimLoop,
		n.budgetLoop,
		n.trimLoop,
		n.warnLoop,
		n.repairLoop,
		n.backfilling,
		n.fenceLoop,
		n.expiryLoop,
	} {
		n.loop(run)
	}
}

// Stop ends the node's part in Raft and all its goroutines. What is in flight
// ends with command.ErrOutcomeUnknown; call Leave first to let it finish.
// The parts stay open: whoever made them closes them.
func (n *Node) Stop() error {
	var err error
	n.stopOnce.Do(func() {
		n.cancel()
		err = n.stopRaft()
		n.loops.Wait()
	})
	return err
}

// leaderChanged runs when Raft reports a change of leader. It cancels calls to the previous leader,
// and resolves the writes that were sent to it.
func (n *Node) leaderChanged() {
	n.rememberLeader()
	if leader := n.leaderID(); leader != "" {
		n.followLeader(leader)
		if leader != n.id && n.hasPendingWrites() {
			n.loop(n.catchUpWithLeader)
		}
	}
	n.notify()
}

// applied is told of every entry that the state machine applies.
func (n *Node) applied(index, term uint64, e *command.Entry, results []command.Result) {
	n.pendingWrites.Observe(index, term, e, results)
	n.timers.Observe(term, e, results)
	n.restoring.observe(index, e, results)
}

// stateJumped is told when the state came to hold the entries up to index without having applied
// each.
func (n *Node) stateJumped(index uint64) {
	n.pendingWrites.Jumped(index)
	n.restoring.jumped(index)
}

// Leave is StepDown for a node that is about to stop: it will not be made leader again
// while it finishes what it has to.
func (n *Node) Leave(ctx context.Context) error {
	n.leaving.Store(true)
	return n.StepDown(ctx)
}

// Counts says what this node has done.
func (n *Node) Counts() Counts {
	return Counts{IndexRequests: n.indexRequests.Load(), Rounds: n.roundCount.Load(), HandOvers: n.transferCount.Load(), Unblocked: n.watchdog.steps.Load()}
}

// Counts are what a node has done since its start.
type Counts struct {
	// IndexRequests are the messages to the leader that asked which index reads need.
	// Reads that wait at the same time share one.
	IndexRequests uint64
	// Rounds are the leadership rounds of this node: all reads that wait for one
	// share it.
	Rounds uint64
	// HandOvers are the times this node gave leadership away on purpose.
	HandOvers uint64
	// Unblocked are the steps that this node, as the leader, took because something stood
	// still though the members answered.
	Unblocked uint64
}

// awaited reports whether anybody waits for a write on this node: a client of its own, or
// the node that has handed it to this leader.
func (n *Node) awaited(id command.ID) bool { return n.pendingWrites.Has(id) || n.group.Has(id) }

// Watch returns a channel that is closed at the first change of t that views
// contain after the call, and when the whole state is replaced. stop must be
// called once.
func (n *Node) Watch(t command.Target) (changed <-chan struct{}, stop func()) {
	return n.parts.State.Watch(t)
}

// SettingsChanged is a number that goes up whenever one of the cluster's settings may have changed, before a write that
// changed one is answered: what was read since it last went up still holds.
func (n *Node) SettingsChanged() uint64 { return n.parts.State.SettingsChanged() }

// Clock is the clock the node judges leases by.
func (n *Node) Clock() Clock { return n.cfg.Clock }

// Self is this member.
func (n *Node) Self() command.Member { return n.cfg.Self }

// State is the node's store.
func (n *Node) State() State { return n.parts.State }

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
	"github.com/holdfast-db/holdfast/internal/util/retry"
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

// logBudget turns the retention into Raft's two counts of entries. trimLog enforces the limit in bytes.
func (n *Node) logBudget() (threshold, trailing uint64) {
	if n.logHolds.Load() > 0 {
		return 1 << 20, 1 << 40 // only trimLog trims, which swapState can keep out
	}
	trailing = n.logLimit()
	if n.offers.Load() > 0 {
		trailing *= 2 // a member will need what follows its copy
	} else if entries, ok := n.retention.within(n.cfg.Clock.Steady(), n.lastIndex()); ok {
		trailing = max(min(trailing, entries), leastTrailing)
	}
	return min(max(trailing/4, 64), 8192), trailing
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

func (n *Node) loop(fn func()) { n.loops.Go(fn) }

// housekeepingPeriod is the interval of background work that is not urgent.
const housekeepingPeriod = 5 * time.Second

// budgetLoop keeps Raft's limits on the log's length up to date, until the node stops.
func (n *Node) budgetLoop() {
	retry.Every(n.ctx, housekeepingPeriod, func() {
		n.retention.note(n.cfg.Clock.Steady(), n.lastIndex())
		n.setLogBudget()
	})
}

// peersLoop records the progress of the peers, until the node stops. While no leader is known it
// also contacts the voters, because a node learns that it is rejected only by connecting.
func (n *Node) peersLoop() {
	retry.Every(n.ctx, housekeepingPeriod, func() {
		n.rememberPeers()
		if n.leaderID() == "" && !n.Paused() && n.Failure() == nil {
			n.pingVoters(n.ctx)
		}
	})
}

// pruneLoop forgets nodes that are not members, until the node stops.
func (n *Node) pruneLoop() { retry.Every(n.ctx, prunePeriod, n.pruneStrangers) }

// warnLoop logs learners that are about to fall behind the log, until the node stops.
func (n *Node) warnLoop() {
	var warned warnings
	retry.Every(n.ctx, housekeepingPeriod, func() { n.warn(&warned) })
}

// expiryLoop expires sessions while this node leads, until the node stops.
func (n *Node) expiryLoop() { n.timers.Run(n.ctx.Done()) }

// lastIndex is the last entry of the log, 0 before Raft has started.
func (n *Node) lastIndex() uint64 {
	if !n.running() {
		return 0
	}
	return n.raft.LastIndex()
}

func (n *Node) setLogBudget() {
	n.budget.Lock()
	defer n.budget.Unlock()
	rc := n.raft.ReloadableConfig()
	threshold, trailing := n.logBudget()
	if rc.SnapshotThreshold == threshold && rc.TrailingLogs == trailing {
		return
	}
	rc.SnapshotThreshold, rc.TrailingLogs = threshold, trailing
	if err := n.raft.ReloadConfig(rc); err != nil {
		n.log.Warn("log budget not set", "error", err)
	}
}

// Fail records why this node can no longer take part; fatal asks the process to
// end. Without fatal the node goes on serving stale reads.
func (n *Node) Fail(err error, fatal bool) {
	n.failMu.Lock()
	if n.failure == nil {
		n.failure = err
		n.log.Error("this node takes part no longer", "error", err)
	}
	n.failMu.Unlock()
	if fatal {
		select {
		case n.fatal <- err:
		default:
		}
	}
}

// Restart is the error with which a node ends so that it is started anew in the same
// process: what it is to be from then on is on its disk, and is taken up by a start only.
type Restart struct {
	Reason string
	Err    error // the cause, if it was an error
}

// Error implements error.
func (r *Restart) Error() string { return r.Reason }

// Unwrap gives the cause.
func (r *Restart) Unwrap() error { return r.Err }

// Restart ends the node for the sake of another start.
func (n *Node) Restart(reason string) { n.restart(&Restart{Reason: reason}) }

func (n *Node) restart(why *Restart) {
	select {
	case n.fatal <- why:
	default: // it is ending already
	}
}

// Fatal delivers the error that ends this run: for good, or *Restart.
func (n *Node) Fatal() <-chan error { return n.fatal }

// Failure is why this node takes part no longer, nil while it does.
func (n *Node) Failure() error {
	n.failMu.Lock()
	defer n.failMu.Unlock()
	return n.failure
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

func (n *Node) shutdownRaft() error {
	f := n.raft.Shutdown()
	n.raftLog.Stop()
	// A replication call held for an absent peer would keep Raft from ending;
	// the leadership loop may just be about to hold them.
	done := make(chan error, 1)
	go func() {
		err := f.Error()
		<-n.raftLog.Done()
		done <- err
	}()
	for began := time.Now(); ; {
		n.parts.Transport.SetLeading(false)
		n.parts.Transport.CloseStreams()
		select {
		case err := <-done:
			return err
		case <-time.After(10 * time.Millisecond):
		}
		if err := n.raftStuck(); err != nil && time.Since(began) > abandonAfter {
			return err
		}
	}
}

// View opens the state as it is now. While it differs from the leader's it is
// not to be read: command.ErrDiverged.
func (n *Node) View() (command.View, error) {
	n.stateMu.RLock()
	defer n.stateMu.RUnlock()
	if err := n.contentsError(); err != nil {
		return nil, err
	}
	return n.parts.State.View()
}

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

// Probe is ReadIndex with lease, which also tells the leader how this node does,
// and learns whether its contents are the leader's.
func (n *Node) Probe(ctx context.Context, staleness time.Duration, known bool) (p ReadIndex, err error) {
	began, leaderSays := time.Now(), ""
	defer func() { n.availability.probed(began, p.Index, leaderSays, err) }()
	if n.leaderID() == n.id {
		return n.localIndex(ctx, true)
	}
	report := n.report(staleness, known)
	p, rest, err := n.remoteIndex(ctx, methodProbe, mustEncode(report))
	if err == nil && len(rest) > 0 {
		n.judged(report, verdict(rest[0]))
		leaderSays = string(rest[1:])
	}
	return p, err
}

// Export calls fn for every record under prefix exactly at revision; 0 is the newest.
func (n *Node) Export(ctx context.Context, prefix string, revision uint64, fn func(command.Record) error) error {
	if err := n.contentsError(); err != nil {
		return err
	}
	return n.parts.State.Export(ctx, prefix, revision, fn)
}

// stopRaft shuts Raft down for the last time, and completes the futures that it leaves behind.
func (n *Node) stopRaft() error {
	defer close(n.ended)
	return n.shutdownRaft()
}

// answerProbe serves a member's freshness probe on the leader.
func (n *Node) answerProbe(ctx context.Context, from string, r Report) ([]byte, error) {
	applied, _ := n.parts.State.Applied()
	verdict := n.judge(from, r, applied)
	point, err := n.answerIndex(ctx, from, true)
	return append(append(point, byte(verdict)), n.stallReason()...), err
}

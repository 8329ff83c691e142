package core

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// HousekeepingPeriod is the interval of background work that is not urgent.
const HousekeepingPeriod = 5 * time.Second

// RetryInterval is how often a waiting request retries if it is not notified of a change of leader.
const RetryInterval = 25 * time.Millisecond

// CompactionInterval is how often the leader looks for history and expired results to drop.
const CompactionInterval = 2 * time.Second

// BeatsPerHeartbeat is the number of times that a voter pings the leader per Config.Heartbeat.
// The interval between two pings is called a beat.
const BeatsPerHeartbeat = 20

// StartupGrace is the number of heartbeat timeouts for which a node that has just started may wait
// for a leader and for other members without a warning. The nodes of a cluster rarely start at the same time.
const StartupGrace = 30

// Env is the environment that all components of a node share: the configuration, the logger, the
// node's lifetime, the published facts, and the methods that report a failure or request a restart.
type Env struct {
	Cfg    Config
	ID     string
	Log    hclog.Logger
	Ctx    context.Context // canceled when the node stops
	Cancel context.CancelFunc
	Loops  sync.WaitGroup
	Facts  Facts
	Fleet  Fleet // see Node.SetFleet
	// ReadOnly is nil unless the node was made by node.NewReadOnly.
	ReadOnly *ReadOnly
	failMu   sync.Mutex
	failure  error      // guarded by failMu
	fatal    chan error // see Node.Fatal
}

// ReadOnly says why a node cannot use its data directory.
type ReadOnly struct {
	Why error
	// Replacing is set if the node's owner fetches a new copy of the data whenever it reaches the cluster.
	Replacing bool
	// Unapplied holds the readable log entries after the state. They are never served, but may have granted locks.
	Unapplied []*raft.Log
}

// NewEnv returns the environment of a new node, which lasts until Cancel is called.
func NewEnv(cfg Config) *Env {
	e := &Env{Cfg: cfg, ID: cfg.Self.ID, Log: cfg.Log, Fleet: noFleet{}, fatal: make(chan error, 1)}
	e.Ctx, e.Cancel = context.WithCancel(context.Background())
	return e
}

// Self identifies this node as the sender of a request that it serves itself.
func (e *Env) Self() command.Hello {
	return command.Hello{ID: e.ID, Name: e.Cfg.Self.Name, Site: e.Cfg.Self.Site, RaftAddr: e.Cfg.Self.RaftAddr}
}

// Spawn runs fn in a goroutine that node.Node.Stop waits for. fn must return once Ctx is done.
func (e *Env) Spawn(fn func()) { e.Loops.Go(fn) }

// Beat returns the interval at which voters ping the leader. The timeouts of failure detection are
// multiples of it.
func (e *Env) Beat() time.Duration { return e.Cfg.Heartbeat / BeatsPerHeartbeat }

// Fail implements node.Node.Fail.
func (e *Env) Fail(err error, fatal bool) {
	e.failMu.Lock()
	if e.failure == nil {
		e.failure = err
		if !fatal && (e.Facts.Superseded.Load() || (e.ReadOnly != nil && e.ReadOnly.Replacing)) {
			e.Log.Warn("this learner is replacing its copy of the data", "because", err)
		} else {
			e.Log.Error("this node has failed and no longer takes part in the cluster", "error", err)
		}
	}
	e.failMu.Unlock()
	if fatal {
		wake.TrySend(e.fatal, err)
	}
}

// Restart is the error that a node reports when it needs to be stopped and started again in the
// same process. The node has recorded a change on disk, such as a new epoch, that takes effect only
// at startup.
type Restart struct {
	Reason string
	Err    error // the cause, if it was an error
}

// Error implements error.
func (r *Restart) Error() string { return r.Reason }

// Unwrap returns the cause.
func (r *Restart) Unwrap() error { return r.Err }

// Restart implements node.Node.Restart.
func (e *Env) Restart(reason string) { e.RestartFor(&Restart{Reason: reason}) }

// RestartFor is like Restart, for a reason that has a cause.
func (e *Env) RestartFor(why *Restart) {
	wake.TrySend(e.fatal, error(why)) // if the channel is full, the node is already stopping
}

// Fatal implements node.Node.Fatal.
func (e *Env) Fatal() <-chan error { return e.fatal }

// Failure implements node.Node.Failure.
func (e *Env) Failure() error {
	e.failMu.Lock()
	defer e.failMu.Unlock()
	return e.failure
}

// AwaitRetry sleeps for RetryInterval or until ctx is done, and returns ctx.Err().
func AwaitRetry(ctx context.Context) error {
	retry.Sleep(ctx, RetryInterval)
	return ctx.Err()
}

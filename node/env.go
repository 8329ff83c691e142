package node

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

// housekeepingPeriod is the interval of background work that is not urgent.
const housekeepingPeriod = 5 * time.Second

// retryInterval is how often a waiting request retries if it is not notified of a change of leader.
const retryInterval = 25 * time.Millisecond

// env is the environment that all components of a node share: the configuration, the logger, the
// node's lifetime, the published facts, and the methods that report a failure or request a restart.
type env struct {
	cfg    Config
	id     string
	log    hclog.Logger
	ctx    context.Context // canceled when the node stops
	cancel context.CancelFunc
	loops  sync.WaitGroup
	facts  facts
	// readOnly is nil unless the node was made by NewReadOnly.
	readOnly *ReadOnly
	failMu   sync.Mutex
	failure  error      // guarded by failMu
	fatal    chan error // see Node.Fatal
}

func newEnv(cfg Config) *env {
	e := &env{cfg: cfg, id: cfg.Self.ID, log: cfg.Log, fatal: make(chan error, 1)}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	return e
}

// self identifies this node as the sender of a request that it serves itself.
func (e *env) self() command.Hello {
	return command.Hello{ID: e.id, Name: e.cfg.Self.Name, Site: e.cfg.Self.Site}
}

func (e *env) spawn(fn func()) { e.loops.Go(fn) }

// beat returns the interval at which voters ping the leader. The timeouts of failure detection are
// multiples of it.
func (e *env) beat() time.Duration { return e.cfg.Heartbeat / beatsPerHeartbeat }

// Fail implements [Node.Fail].
func (e *env) Fail(err error, fatal bool) {
	e.failMu.Lock()
	if e.failure == nil {
		e.failure = err
		e.log.Error("this node has failed and no longer takes part in the cluster", "error", err)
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

// Restart implements [Node.Restart].
func (e *env) Restart(reason string) { e.restart(&Restart{Reason: reason}) }

func (e *env) restart(why *Restart) {
	wake.TrySend(e.fatal, error(why)) // if the channel is full, the node is already stopping
}

// Fatal implements [Node.Fatal].
func (e *env) Fatal() <-chan error { return e.fatal }

// Failure implements [Node.Failure].
func (e *env) Failure() error {
	e.failMu.Lock()
	defer e.failMu.Unlock()
	return e.failure
}

// pause sleeps for retryInterval or until ctx is done, and returns ctx.Err().
func pause(ctx context.Context) error {
	retry.Sleep(ctx, retryInterval)
	return ctx.Err()
}

// beatsPerHeartbeat is the number of times that a voter pings the leader per Config.Heartbeat.
// The interval between two pings is called a beat.
const beatsPerHeartbeat = 20

// ReadOnly says why a node cannot use its data directory.
type ReadOnly struct {
	Why error
	// Replacing is set if the node's owner fetches a new copy of the data whenever it reaches the cluster.
	Replacing bool
	// Unapplied holds the readable log entries after the state. They are never served, but may have granted locks.
	Unapplied []*raft.Log
}

// startupGrace is the number of heartbeat timeouts for which a node that has just started may wait
// for a leader and for other members without a warning. The nodes of a cluster rarely start at the same time.
const startupGrace = 30

const compactionInterval = 2 * time.Second

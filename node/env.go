package node

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// env is the environment that all components of a node share: the configuration, the logger, the
// node's lifetime, and the ways to end it.
type env struct {
	cfg     Config
	id      string
	log     hclog.Logger
	ctx     context.Context // ends with the node
	cancel  context.CancelFunc
	loops   sync.WaitGroup
	failMu  sync.Mutex
	failure error      // guarded by failMu
	fatal   chan error // the failure that ends the process
}

func newEnv(cfg Config) *env {
	e := &env{cfg: cfg, id: cfg.Self.ID, log: cfg.Log, fatal: make(chan error, 1)}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	return e
}

func (e *env) spawn(fn func()) { e.loops.Go(fn) }

// beat is how often the leader is pinged, the unit of all patience here.
func (e *env) beat() time.Duration { return e.cfg.Heartbeat / beatsPerHeartbeat }

// Fail implements [Node.Fail].
func (e *env) Fail(err error, fatal bool) {
	e.failMu.Lock()
	if e.failure == nil {
		e.failure = err
		e.log.Error("this node takes part no longer", "error", err)
	}
	e.failMu.Unlock()
	if fatal {
		select {
		case e.fatal <- err:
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

// Restart implements [Node.Restart].
func (e *env) Restart(reason string) { e.restart(&Restart{Reason: reason}) }

func (e *env) restart(why *Restart) {
	select {
	case e.fatal <- why:
	default: // it is ending already
	}
}

// Fatal implements [Node.Fatal].
func (e *env) Fatal() <-chan error { return e.fatal }

// Failure implements [Node.Failure].
func (e *env) Failure() error {
	e.failMu.Lock()
	defer e.failMu.Unlock()
	return e.failure
}

// housekeepingPeriod is the interval of background work that is not urgent.
const housekeepingPeriod = 5 * time.Second

// retryInterval is how often a waiting request looks for the leader without
// being told of a change.
const retryInterval = 25 * time.Millisecond

// pause waits for retryInterval, or until ctx ends, whose error it returns.
func pause(ctx context.Context) error {
	retry.Sleep(ctx, retryInterval)
	return ctx.Err()
}

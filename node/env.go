package node

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

func (n *Node) loop(fn func()) { n.loops.Go(fn) }

// beat is how often the leader is pinged, the unit of all patience here.
func (n *Node) beat() time.Duration { return n.cfg.Heartbeat / beatsPerHeartbeat }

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

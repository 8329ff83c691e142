package http

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

const (
	// undecidedLockWait outlasts the leader's wait for witnesses after a start.
	undecidedLockWait = 10 * time.Second
	// consulLockWait is how long Consul's lock and semaphore clients wait for the end of a pause. They give up
	// after any error, and have no timeout. It is the longest wait of a blocking query.
	consulLockWait = 10 * time.Minute
	// lockRetryDelay is the time between two attempts of a request that waits.
	lockRetryDelay = 500 * time.Millisecond
)

// proposeWhenDecidable proposes c, and repeats that for a limited time while the leader cannot decide on its locks.
func (x *Exchange) proposeWhenDecidable(c command.Command) (command.Result, error) {
	if x.goesElsewhere() {
		return command.Result{}, command.ErrNoLeader
	}
	ctx := x.Context()
	if x.ifStranded == heartbeat.Refuse {
		ctx = provenance.WithGiveUp(ctx, &x.s.readiness.stranded)
		x.ifStranded = heartbeat.Wait // after its first write, the client must not repeat the request
	}
	for {
		res, err := x.Store.Propose(ctx, c)
		if err == nil || time.Since(x.start) >= lockWait(c, err) || x.s.stopping.Err() != nil {
			return res, err
		}
		x.pending = pending{deadline: time.Now().Add(lockRetryDelay)}
		if err := x.sleep(nil, nil, nil); err != nil {
			return res, err
		}
	}
}

// lockWait returns for how long a request waits instead of failing with err.
func lockWait(c command.Command, err error) time.Duration {
	reason := command.ReasonOf(err)
	if reason != command.ReasonLocksPaused && reason != command.ReasonLocksUndecided {
		return 0
	}
	for op := range command.Ops(c) {
		if op.Flags == command.ConsulLockFlags || op.Flags == command.ConsulSemaphoreFlags {
			return consulLockWait
		}
	}
	if reason == command.ReasonLocksUndecided {
		return undecidedLockWait
	}
	return 0
}

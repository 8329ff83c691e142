package http

import (
	"context"
	"math"
	"math/rand/v2"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

const (
	// defaultWait is how long a blocking query waits if it has no wait parameter.
	defaultWait = 5 * time.Minute
	// jitterParts limits the random jitter that is added to the wait time of a blocking query to
	// 1/16 of that time. The jitter keeps clients that started together from returning together.
	// Consul's clients time out soon after the longest possible wait.
	jitterParts = 16
	// initialBuffer is the initial capacity of a response buffer.
	initialBuffer = 1 << 10
	// maxSleepingBuffer is the largest buffer that a query keeps, because thousands may be asleep.
	maxSleepingBuffer = 8 << 10
)

// pending is the state that a blocking query keeps between its reads.
type pending struct {
	deadline time.Time       // when the wait ends
	left     <-chan struct{} // closed when a lock's waiter leaves its queue through this node
	// dismissed is the result of Exchange.dismissal. local is set if a dismissed query still gets a last, local read.
	dismissed <-chan struct{}
	local     bool
	// revision and history are those of the first read.
	revision, history uint64
}

// block is like Store.Read but implements blocking queries. The function evaluate reads the watched
// data t, and stores the index of its result in *index. If the request has an index parameter,
// block repeats the read until the result's index is above that parameter or the wait ends. In both
// cases the last read supplies the response.
//
// The function may skip building a result if x.knows reports that the client has already seen its
// index. Each attempt is a separate Read with the options o, so a response after a wait has the
// same consistency as any other.
func (x *Exchange) block(t command.Target, o command.ReadOptions, evaluate func(command.View) error, index *uint64) (info command.ReadInfo, err error) {
	if x.known, err = x.Query.Index(); err != nil {
		return info, err
	}
	if x.known == 0 {
		if info, err = x.readTarget(t, o, evaluate); err == nil && x.pausedAfterRead() {
			return x.readTarget(t, o, evaluate)
		}
		return info, err
	}
	return x.blockRead(t, o, evaluate, index)
}

// blockRead is the blocking part of block. It is a separate function so that non-blocking reads do
// not allocate its closures.
func (x *Exchange) blockRead(t command.Target, o command.ReadOptions, evaluate func(command.View) error, index *uint64) (info command.ReadInfo, err error) {
	err = x.untilNewIndex(t, o.Mode, func() (uint64, error) {
		if x.pending.local {
			o.Mode = command.ReadStale
		}
		lost := false
		check := func(v command.View) error {
			err := evaluate(v)
			lost = isLost(v, x.known, *index)
			return err
		}

		sleeps := false
		if x.pending.revision == 0 && o.Mode == command.ReadDefault && o.MinRevision == 0 {
			info, sleeps = x.knowsLocally(evaluate, index)
		}
		if !sleeps {
			info, err = x.readTarget(t, o, check)
		}
		if x.pending.revision == 0 {
			x.pending.revision, x.pending.history = info.Revision, info.History
		}

		lost = lost || info.History != x.pending.history
		wouldWait := err == nil && x.knows(*index)
		replaced := lost || info.Oldest > x.pending.revision
		if wouldWait && (replaced || (info.Revision < x.known && x.neverIssued(x.known))) {
			// Stop waiting and respond at once, because the index cannot be trusted to show a
			// change. There are two cases:
			//
			//   - The client's index comes from a different history, for example from before the
			//     cluster was rebuilt or a restore lowered the index. Waiting for that index would
			//     hide the current data.
			//   - The oldest retained revision is now later than this query's first read, as
			//     happens when a snapshot file is restored. The restore may have changed the data
			//     without raising its index.
			x.known = 0
			info, err = x.Store.Read(x.Context(), o, evaluate)
		}
		return *index, err
	})
	return info, err
}

// isLost reports whether the index that a client knows may be from a history that the cluster has lost.
func isLost(v command.View, known, current uint64) bool {
	return v.Given(known) != nil || (max(current, 1) < known && known < max(v.Restored(), v.Advanced()))
}

// knowsLocally reports whether a ready voter's replica has nothing new for the client. The query can then sleep
// without asking the leader, because a change that this node lacks will wake it.
func (x *Exchange) knowsLocally(evaluate func(command.View) error, index *uint64) (info command.ReadInfo, knows bool) {
	known := x.known
	if known == 0 || !x.s.readiness.readyVoter.Load() {
		return info, false
	}
	x.known = math.MaxUint64 // so that evaluate builds no result
	info, err := x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		err := evaluate(v)
		knows = *index <= known && known <= v.Revision() && !isLost(v, known, *index)
		return err
	})
	x.known = known
	return info, knows && err == nil
}

// neverIssued reports whether index is above every revision that this cluster has issued. That
// happens after the cluster was rebuilt from a snapshot file or its disks were rolled back. It uses
// a consistent read, so a node that is merely lagging catches up first. Without a leader it returns
// false.
func (x *Exchange) neverIssued(index uint64) (never bool) {
	ctx, cancel := context.WithCancel(x.Context())
	defer cancel()
	defer context.AfterFunc(x.s.stopping, cancel)()
	if over := x.pending.deadline; !over.IsZero() {
		var stopTimer context.CancelFunc
		ctx, stopTimer = context.WithDeadline(ctx, over)
		defer stopTimer()
	}
	_, err := x.Store.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		never = index > v.Revision()
		return nil
	})
	return err == nil && never
}

// knows reports whether the request is a blocking query whose client has already seen index, so
// that the query must keep waiting.
func (x *Exchange) knows(index uint64) bool { return x.known > 0 && max(index, 1) <= x.known }

// untilNewIndex repeats a read until it returns an index that the client has not seen. It repeats
// the read after each change of the watched data t, and one last time when the wait ends or the
// server stops. If the mode needs a leader, the query fails when this node can no longer know of changes.
func (x *Exchange) untilNewIndex(t command.Target, mode command.ReadMode, read func() (index uint64, err error)) error {
	wait, err := x.Query.waiting()
	if err != nil {
		return err
	}
	fill(&wait, defaultWait)
	x.pending = pending{deadline: x.start.Add(wait + rand.N(wait/jitterParts+1))}
	for again := true; again && err == nil; {
		again, err = x.readAndSleep(t, mode, read)
	}
	return err
}

// readAndSleep calls read once and, if the index is not new, sleeps until something may have
// changed. It reports whether to read again.
func (x *Exchange) readAndSleep(t command.Target, mode command.ReadMode, read func() (uint64, error)) (again bool, err error) {
	stopping := x.s.stopping.Err() != nil
	if stopping || time.Until(x.pending.deadline) <= 0 {
		x.known = 0 // respond with any index
	}
	if stopping && mode != command.ReadStale && !x.s.knowsLeader() {
		return false, command.ErrStopping // a read would wait for a leader in vain
	}

	changed, stop := x.Store.Watch(t)
	defer stop()
	leaderless := x.leaderLoss(mode)
	index, err := read()
	if err != nil || !x.knows(index) {
		return false, err
	}

	x.pending.dismissed = x.dismissal(mode) // only now, because the read may have outlasted an outage
	if x.read.locked {
		defer x.noteWaiter(x.read.key, x.Query.Get(ParamSession))(0)
	}
	x.resetReply()
	if cap(x.out) > maxSleepingBuffer {
		x.out = nil
	}
	if mode == command.ReadConsistent {
		err = x.sleepWhileHeld(t, changed, leaderless)
	} else {
		err = x.sleep(changed, leaderless, nil)
	}

	switch {
	case err != nil:
	case wake.IsClosed(x.pending.dismissed):
		err = x.dismissQuery(t, mode)
	case x.goesElsewhere() && wake.IsClosed(leaderless):
		x.pending.deadline = time.Now() // the response tells the client
	}
	return true, err
}

// sleep blocks until the target changes, the leader is lost, the wait ends or the server stops. It
// returns an error if the token is revoked or the request is canceled. If the request waits for a
// write, it also returns an error when the token no longer allows that write.
func (x *Exchange) sleep(changed, leaderless <-chan struct{}, write command.Command) error {
	over := time.NewTimer(time.Until(x.pending.deadline))
	defer over.Stop()
	for {
		token, err := x.watchToken()
		if err != nil {
			return err
		}
		if write != nil && x.guard != nil {
			if err := x.guard.MayPropose(x.Context(), write); isForbidden(err) {
				token.stop()
				return err
			}
		}
		select {
		case <-changed:
		case <-leaderless:
		case <-x.pending.left:
		case <-x.pending.dismissed:
		case <-over.C:
		case <-x.s.stopping.Done():
		case <-token.changed:
			token.stop()
			continue
		case <-x.Context().Done():
			err = x.Context().Err()
		}
		token.stop()
		return err
	}
}

package http

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

const (
	// queuedLinger is how long a queued session remains in the list of locks between two of its requests.
	queuedLinger = time.Second
	// freshnessRecheck is the least time between two checks of whether a waiter is still fresh.
	freshnessRecheck = 100 * time.Millisecond
	// withdrawTimeout is how long a withdrawal may delay an error after which the client tries another node.
	withdrawTimeout = time.Second
)

// lockWaiter is one request for a lock. A fresh waiter (see command.LockFreshness) becomes the holder without
// a claim, so the request reports false only after the log has shown that its session is not a fresh waiter.
type lockWaiter struct {
	x    *Exchange
	lock *command.Lock
	wait time.Duration
	root string // the token's root prefix

	fresh  bool                // the session may be a fresh waiter
	unlist func(time.Duration) // removes the session from the list of locks; nil until it has waited
}

// run reports whether the session holds the lock.
func (w *lockWaiter) run() (held bool, err error) {
	for again := true; again && err == nil; {
		held, again, err = w.attempt()
	}
	if w.unlist != nil {
		w.unlist(queuedLinger)
	}
	if err != nil && w.lock.Wait {
		return w.abandon(err)
	}
	return held, err
}

// attempt joins the queue or claims the lock, and then waits for the session's turn.
func (w *lockWaiter) attempt() (held, again bool, err error) {
	x, c := w.x, w.lock
	changed, stop := x.Store.Watch(command.Target{Kind: command.TargetHolder, Key: c.Session})
	defer stop()
	place, left := [2]string{c.Key, c.Session}, make(chan struct{})
	x.s.queued.Store(place, left)
	defer x.s.queued.CompareAndDelete(place, left)

	began := time.Now()
	w.fresh = true
	res, err := w.propose()
	if w.hasLeft(err) {
		return false, false, nil
	}
	if err != nil || res.OK || !c.Wait {
		return res.OK, false, err
	}

	first := w.unlist == nil
	if first {
		w.unlist = x.noteWaiter(c.Key, c.Session)
	}
	// A longer wait needs no withdrawal, because the waiter is no longer fresh at its end.
	withdraws, end := first && w.wait < command.LockFreshness, x.start.Add(w.wait)
	x.pending = pending{deadline: end, left: left}
	w.fresh = res.Queued || res.Fresh
	if w.fresh && !withdraws {
		x.pending.deadline = time.Now().Add(max(time.Until(x.start.Add(command.LockFreshness)), 0) + freshnessRecheck)
	}

	dismissed := x.dismissal(command.ReadDefault)
	if err := x.sleep(changed, dismissed, command.WithRoot(c, w.root)); err != nil {
		return false, false, err
	}
	if x.s.stopping.Err() != nil {
		return false, false, command.ErrStopping
	}
	if wake.IsClosed(dismissed) {
		return false, false, x.dismiss()
	}

	rec, err := x.lockRecord(c.Key)
	turn := rec.holder == c.Session && rec.modified > res.Revision
	handedOver := turn && res.Queued && rec.restored <= res.Revision
	switch {
	case err != nil:
		return false, false, err
	case handedOver && !res.NeedsJournal && !x.awaitsReplication() && needsNoClaim(began):
		x.IndexHeader(rec.revision)
		return true, false, nil
	case !turn && w.fresh && withdraws:
		res, err := x.Propose(w.withdrawal(command.WithdrawIfFresh))
		return res.OK, false, err
	default:
		return false, turn || w.fresh, nil
	}
}

// hasLeft reports whether err means that the session has left the queue, or has ended, during the request.
func (w *lockWaiter) hasLeft(err error) bool {
	return errors.Is(err, command.ErrKeyNotFound) || (w.unlist != nil && errors.Is(err, command.ErrInvalidSession))
}

// propose proposes the lock. Only the first command of a request joins the queue, so that a later one does
// not bring back a session that has left.
func (w *lockWaiter) propose() (command.Result, error) {
	c := *w.lock
	if c.Wait {
		c.Attended, c.Resume = true, w.unlist != nil
	}
	return w.x.Propose(&c)
}

// abandon withdraws a waiter whose request has failed. If that fails too, the session delays the others like
// one whose node has crashed. It returns cause unless the handover came first, in which case the client must be
// told that it holds the lock. A release would be unsafe, because another request may have told it so already.
func (w *lockWaiter) abandon(cause error) (held bool, err error) {
	x, ctx := w.x, context.WithoutCancel(w.x.Context())
	var res command.Result
	switch waited := w.unlist != nil; {
	case waited && isForbidden(cause):
		res, err = x.s.unguarded.Propose(x.s.stopping, command.WithRoot(w.withdrawal(command.WithdrawWaiter), w.root))
	case x.Context().Err() != nil:
		if w.fresh || w.leavesValue(ctx) {
			_, _ = x.Store.Propose(ctx, w.withdrawal(command.WithdrawIfFresh))
		}
	case errors.Is(cause, command.ErrNotJournaled), errors.Is(cause, command.ErrBusy), errors.Is(cause, command.ErrSessionNotFound):
		// The leader withholds the lock until a journal has it, or because of a recovery.
	case waited && w.fresh && x.s.knowsLeader():
		ctx, cancel := context.WithTimeout(ctx, withdrawTimeout)
		defer cancel()
		res, err = x.Store.Propose(ctx, w.withdrawal(command.WithdrawIfFresh))
	}
	if err != nil || !res.OK {
		return false, cause
	}
	x.IndexHeader(res.Revision)
	return res.Err == nil, res.Err
}

// isForbidden reports whether this node or the leader has denied a request.
func isForbidden(err error) bool {
	p, ok := AsProblem(err)
	return (ok && p.Code == codeForbidden) || errors.Is(err, command.ErrForbidden)
}

// leavesValue reports whether the client seems to have died with a value in the queue. After any
// command.Withdraw, the state machine writes such a value only when the lock is claimed.
func (w *lockWaiter) leavesValue(ctx context.Context) bool {
	if w.lock.Keep || !retry.Sleep(w.x.s.stopping, queuedLinger) { // a client that gives up destroys its session
		return false
	}
	_, err := w.x.s.unguarded.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		_, err := v.Session(w.lock.Session)
		return err
	})
	return err == nil
}

func (w *lockWaiter) withdrawal(mode command.WithdrawMode) command.Command {
	return &command.Withdraw{Key: w.lock.Key, Session: w.lock.Session, Mode: mode}
}

// needsNoClaim reports whether a session that joined a queue after the given time, and has had its
// turn by now, was certainly still fresh at its turn. As with the TTL of a session, the leader's
// clock may run up to twice as fast as this one. The wall clock is checked too, because the
// monotonic clock stops while the host is suspended.
func needsNoClaim(joined time.Time) bool {
	return max(time.Since(joined), time.Since(joined.Round(0))) < command.LockFreshness/2
}

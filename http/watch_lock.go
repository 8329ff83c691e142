package http

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Consul's lock and semaphore clients ignore failed renewals. They learn of a loss only from a consistent blocking
// query, and give up only after several such reads have failed. A node whose replica is stale therefore has the
// leader confirm the lock, which needs no replication. Without that confirmation, it fails these reads quickly.

const (
	// lockCheckEvery is how often a waiting query checks the node's staleness, and the timeout of a confirmation.
	lockCheckEvery = 2 * time.Second
	// lockConfirmAfter is the age of the last proof at which a waiting query asks the leader.
	lockConfirmAfter = cutOffAfter / 2
	// unappliedLockMemory outlasts the retries of a client.
	unappliedLockMemory = time.Minute
)

var errLockChanged = command.ErrBehind.With("the lock has changed at the leader")

// consulLock describes a held lock or semaphore as this node's replica has it.
type consulLock struct {
	// checks succeed at the leader if the holders are still the same. It is nil if the replica lacks the last change.
	checks []command.TxnOp
	info   command.ReadInfo
	// staleness is how stale the replica is. Past limit, the lock may have new holders that the replica does not show.
	staleness, limit time.Duration
}

// findLock returns the lock or semaphore that a read of t would monitor, or nil.
func (x *Exchange) findLock(t command.Target) *consulLock {
	if t.Kind != command.TargetKey && t.Kind != command.TargetPrefix {
		return nil
	}
	var l consulLock
	var err error
	l.info, err = x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		if revision, ok := x.s.unappliedLocks.Load(x.Root() + keyOfLock(t)); ok && revision.(uint64) > v.Revision() {
			l.checks, l.limit = nil, cutOffAfter
			return nil
		}
		l.checks, l.limit = checksOfLock(v, t, x.Query.Get(ParamSession)), 0
		for _, op := range l.checks {
			if op.Verb == command.VerbCheckSession {
				s, _ := v.Session(op.Session) // an unknown TTL gets the shortest limit
				limit := max(cutOffAfter, s.Lifetime()/4)
				l.limit = min(cmp.Or(l.limit, limit), limit)
			}
		}
		return nil
	})
	if err != nil || l.limit == 0 {
		return nil // the consistent read reports an error
	}
	l.staleness = l.info.Staleness
	if !l.info.StalenessKnown {
		l.staleness = time.Since(x.s.status.Status().Started)
	}
	return &l
}

// keyOfLock returns the key that names the holders, if t is a lock or a semaphore.
func keyOfLock(t command.Target) string {
	if t.Kind == command.TargetPrefix {
		return strings.TrimSuffix(t.Key, "/") + command.SemaphoreSuffix
	}
	return t.Key
}

// afterConsulLock follows a put. It remembers a lock that the replica does not show yet, and slows down a
// semaphore's client, which repeats a refused write without a pause.
func (x *Exchange) afterConsulLock(put *command.Put, res command.Result) {
	const maxBackoff = 100 * time.Millisecond
	switch {
	case put.Flags != command.ConsulLockFlags && put.Flags != command.ConsulSemaphoreFlags:
	case !res.OK && put.Mode == command.PutCAS:
		retry.Sleep(x.Context(), rand.N(maxBackoff))
	case res.OK && res.Revision > x.s.status.Status().Revision:
		s, key, revision := x.s, strings.Clone(x.Root()+x.pathKey(false)), res.Revision
		s.unappliedLocks.Store(key, revision)
		s.mayBeStale.Store(true)
		time.AfterFunc(unappliedLockMemory, func() { s.unappliedLocks.CompareAndDelete(key, revision) })
	}
}

// checksOfLock returns consulLock.checks, which has no check of a session unless t is a held lock or semaphore.
// The Go client sets no flags, but names its session in the read.
func checksOfLock(v command.View, t command.Target, reader string) []command.TxnOp {
	key, prefix := keyOfLock(t), strings.TrimSuffix(t.Key, "/")
	rec, _ := v.Get(key)
	checks := []command.TxnOp{{Verb: command.VerbCheckIndex, Key: key, Index: rec.ModifyRevision}}
	if rec.Session != "" && (rec.Flags == command.ConsulLockFlags || rec.Session == reader) {
		return append(checks, command.TxnOp{Verb: command.VerbCheckSession, Key: key, Session: strings.Clone(rec.Session)})
	}
	if rec.Flags == command.ConsulSemaphoreFlags {
		for _, id := range command.SessionsIn(rec.Value) {
			if own, _ := v.Get(prefix + "/" + id); own.Session == id {
				checks = append(checks, command.TxnOp{Verb: command.VerbCheckSession, Key: prefix + "/" + id, Session: strings.Clone(id)})
			}
		}
	}
	return checks
}

// confirmLock returns nil if the leader confirms that l is current.
func (x *Exchange) confirmLock(l *consulLock) error {
	st := x.s.status.Status()
	if st.Leader == "" {
		return command.ErrNoLeader
	} else if l.checks == nil {
		return errLockChanged
	}
	ctx, cancel := context.WithTimeout(x.Context(), lockCheckEvery+2*st.RoundTrip)
	defer cancel()
	if secret := x.Secret(); secret != "" { // attachProof skips reads
		ctx = provenance.WithProof(ctx, provenance.Proof{Secret: secret, Checked: x.guard != nil})
	}
	switch res, err := x.Store.Propose(ctx, &command.Txn{Ops: l.checks}); {
	case err != nil:
		return command.ErrBehind.With("the leader has not confirmed the lock: %v", err)
	case !res.OK:
		return errLockChanged
	}
	return nil
}

// sleepWhileHeld is like sleep for a consistent query. If t is a lock, it fails once that may be lost.
func (x *Exchange) sleepWhileHeld(t command.Target, changed, leaderless <-chan struct{}) error {
	for confirmed, wasLock := time.Now(), false; ; wasLock = true {
		due := make(chan struct{})
		timer := time.AfterFunc(lockCheckEvery, func() { close(due) })
		if err := x.sleep(changed, due, nil); timer.Stop() || err != nil {
			return err
		}
		l, began := x.findLock(t), time.Now()
		if l == nil && !wasLock {
			return x.sleep(changed, leaderless, nil)
		} else if l == nil {
			return nil
		}
		age := min(l.staleness, began.Sub(confirmed))
		if age < lockConfirmAfter {
			continue
		}
		x.s.mayBeStale.Store(true)
		switch err := x.confirmLock(l); {
		case err == nil:
			confirmed = began
		case err == errLockChanged:
			return nil // the next read shows the change, or fails
		case age+time.Since(began) >= l.limit:
			return err
		}
	}
}

// dismissQuery ends a blocking query at a stranded voter. An error would cost Consul's client a lock that it can keep at
// another node, so a query on a held lock returns as if its wait had ended. The result states its staleness, and is
// linearizable, because the query's first read was.
func (x *Exchange) dismissQuery(t command.Target, mode command.ReadMode) error {
	err := x.dismiss()
	if mode != command.ReadConsistent || x.ifStranded != "" {
		return err
	}
	if l := x.findLock(t); l == nil || l.checks == nil || l.staleness >= l.limit {
		return err
	}
	x.pending.deadline, x.pending.local = time.Now(), true
	return nil
}

// readTarget is like Store.Read. A consistent read of a lock does not wait for a replica that is too stale.
func (x *Exchange) readTarget(t command.Target, o command.ReadOptions, evaluate func(command.View) error) (command.ReadInfo, error) {
	if o.Mode != command.ReadConsistent || o.Confirmed {
		return x.Store.Read(x.Context(), o, evaluate)
	}
	mayBeStale := x.s.mayBeStale.Load()
	if mayBeStale {
		if l := x.findLock(t); l != nil && l.staleness >= l.limit {
			if err := x.confirmLock(l); err != nil {
				return l.info, err
			}
			o.Confirmed = t.Kind == command.TargetKey // a semaphore may have new contenders
		}
	}
	info, err := x.Store.Read(x.Context(), o, evaluate)
	failed := errors.Is(err, command.ErrBehind) || errors.Is(err, command.ErrNoLeader)
	recovered := err == nil && mayBeStale && !o.Confirmed
	if (failed && x.Query.Has(ParamIndex)) || recovered {
		x.s.mayBeStale.Store(failed)
	}
	return info, err
}

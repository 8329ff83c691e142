package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// This file locks and unlocks keys as Consul's clients do, for servers that have no lock queues.
// Every waiter wakes at each release, and any of them may get the lock.

// acquireUnqueued blocks until the session holds the lock.
func (l *Lock) acquireUnqueued(ctx context.Context, o LockOptions) error {
	// An edge may forward writes of a key that it does not hold. The acquisition reports all other errors.
	if _, _, err := l.c.Get(ctx, l.Key, Stale()); errors.Is(err, command.ErrOutsideSubset) {
		return err
	}
	for {
		ok, err := l.tryAcquire(ctx, o.Value)
		l.unsure = l.unsure || isTemporary(err)
		if err != nil && (!isTemporary(err) || ctx.Err() != nil) {
			return err
		}
		// Read the key back to learn whether the session holds the lock, and at which revision.
		// This also works if the response to the write was lost.
		rec, meta, rerr := l.c.Get(ctx, l.Key, Consistent())
		switch {
		case rerr == nil && rec.Session == l.Session:
			l.Fence, l.index = meta.Applied, rec.LockIndex
			return nil
		case rerr != nil && !errors.Is(rerr, command.ErrKeyNotFound) && (!isTemporary(rerr) || ctx.Err() != nil):
			return rerr
		case o.Try && err == nil && !ok:
			return ErrLockHeld
		}
		if err := l.await(ctx, rec, meta, rerr); err != nil {
			return err
		}
	}
}

// tryAcquire makes one attempt to acquire the lock, and reports whether it succeeded.
func (l *Lock) tryAcquire(ctx context.Context, value []byte) (bool, error) {
	if value != nil {
		ok, _, err := l.c.Put(ctx, l.Key, value, Acquire(l.Session))
		return ok, err
	}
	ok, err := l.applyKeepingValue(ctx, command.VerbLock, "")
	if hasCode(err, codeTooLarge) {
		return false, &Error{
			Code:    codeTooLarge,
			Message: fmt.Sprintf("the value of key %s is too large to preserve while the key is locked", l.Key),
			Hint:    "lock a separate key, such as " + l.Key + "/.lock",
		}
	}
	return ok, err
}

// applyKeepingValue locks or unlocks the key, depending on verb, without changing the key's value,
// flags and TTL. It returns false unless the key's current session equals holder. Locking and unlocking
// both overwrite them, so applyKeepingValue reads them first and retries if the key
// changes in between.
func (l *Lock) applyKeepingValue(ctx context.Context, verb command.Verb, holder string) (bool, error) {
	for {
		rec, _, err := l.c.Get(ctx, l.Key, Consistent())
		missing := errors.Is(err, command.ErrKeyNotFound)
		if (err != nil && !missing) || rec.Session != holder {
			return false, err
		}
		same := TxnOp{Verb: command.VerbCheckIndex, Key: l.Key, Index: rec.ModifyRevision}
		if missing {
			same = TxnOp{Verb: command.VerbCheckNotExists, Key: l.Key}
		}
		res, _, err := l.c.Txn(ctx, []TxnOp{same, {Verb: verb, Key: l.Key, Value: rec.Value, Flags: rec.Flags, TTL: rec.TTL, Session: l.Session}}, Once())
		if err != nil || res.OK {
			return res.OK, err
		}
		switch failed := res.Errors[0]; {
		case failed.OpIndex == 0: // The key has changed since it was read.
		case command.TxnError{What: failed.What}.Reason() == command.ReasonInvalidSession:
			return false, command.ErrInvalidSession
		default:
			return false, nil
		}
	}
}

// await blocks until the lock may be available. If the key has a holder, it waits for the key to
// change. Otherwise it sleeps briefly, because the end of a lock delay does not change the key.
func (l *Lock) await(ctx context.Context, rec command.Record, meta Meta, rerr error) error {
	if l.ctx.Err() != nil {
		return context.Cause(l.ctx)
	}
	if rerr == nil && rec.Session != "" {
		if _, _, err := l.c.Get(ctx, l.Key, Consistent(), Block(meta.Index, 10*time.Second), l.forSession, asFollower); err == nil || ctx.Err() == nil {
			return nil
		}
	}
	retry.Sleep(ctx, 500*time.Millisecond)
	return context.Cause(ctx)
}

// releaseUnqueued releases the lock if the session holds it, and keeps the session.
func (l *Lock) releaseUnqueued(ctx context.Context) error {
	_, err := l.applyKeepingValue(ctx, command.VerbUnlock, l.Session)
	if errors.Is(err, command.ErrKeyNotFound) || hasCode(err, codeTooLarge) {
		return nil // Destroying the session releases the key.
	}
	return err
}

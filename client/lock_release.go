package client

import (
	"context"
	"errors"

	"github.com/holdfast-db/holdfast/command"
)

// releaseUnqueued releases the lock if the session holds it, and keeps the session.
func (l *Lock) releaseUnqueued(ctx context.Context) error {
	err := l.unlockKeepingValue(ctx)
	if errors.Is(err, command.ErrKeyNotFound) || hasCode(err, codeTooLarge) {
		return nil // Destroying the session releases the key.
	}
	return err
}

// unlockKeepingValue unlocks the key if the session holds it. Unlocking overwrites the key's value, flags
// and TTL, so unlockKeepingValue reads them first and retries if the key changes in between.
func (l *Lock) unlockKeepingValue(ctx context.Context) error {
	for {
		rec, _, err := l.c.Get(ctx, l.Key, Consistent())
		if err != nil || rec.Session != l.Session {
			return err
		}
		res, _, err := l.c.Txn(ctx, []TxnOp{
			{Verb: command.VerbCheckIndex, Key: l.Key, Index: rec.ModifyRevision},
			{Verb: command.VerbUnlock, Key: l.Key, Value: rec.Value, Flags: rec.Flags, TTL: rec.TTL, Session: l.Session},
		}, Once())
		if err != nil || res.OK {
			return err
		}
		switch failed := res.Errors[0]; {
		case failed.OpIndex == 0: // The key has changed since it was read.
		case command.TxnError{What: failed.What}.Reason() == command.ReasonInvalidSession:
			return command.ErrInvalidSession
		default:
			return nil
		}
	}
}

package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"cmp"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// LockOptions says how a lock is taken.
type LockOptions struct {
	// TTL of the session the lock belongs to: how long after a holder's death, at
	// least, another can have it. 15 s when zero.
	TTL time.Duration
	// LockDelay is for how long nobody can have the lock after its holder's session
	// has ended by itself: time for the holder to notice. 15 s when nil.
	LockDelay *time.Duration
	// Value is what the key holds from now on. Nil leaves it its value and flags.
	Value []byte
	// Name is the session's, for people.
	Name string
	// Try: give up at once when somebody else has the lock.
	Try bool
}

// ErrLockHeld: somebody else has the lock, and LockOptions.Try was set.
var ErrLockHeld = errors.New("lock is held by somebody else")

// Lock is a lock that is held. It may be lost while it is: see Lost.
type Lock struct {
	Key     string
	Session string
	// Fence is higher with every holder, also when the key was deleted or an archive was
	// restored between them: what is guarded can refuse who comes with a lower one than it
	// has seen. It is a revision at which this lock was held.
	Fence uint64

	index      uint64 // the key's LockIndex
	c          *Client
	ctx        context.Context
	cancel     context.CancelCauseFunc
	background sync.WaitGroup
	once       sync.Once
	err        error // of Unlock
}

// ErrLockLost is the cause of the context of a lock that was lost.
var ErrLockLost = errors.New("lock was lost")

// isTemporary reports whether an error may be gone at the next try.
func isTemporary(err error) bool {
	var apiErr *Error
	var unreachable *UnreachableError
	switch {
	case isMisconfigured(err):
		return false
	case errors.As(err, &unreachable), errors.Is(err, context.DeadlineExceeded), errors.Is(err, command.ErrOutcomeUnknown):
		return true
	case errors.As(err, &apiErr):
		return apiErr.temporary() && !errors.Is(err, command.ErrInvalidSession)
	}
	return false
}

// Lock takes the lock of a key, and waits for it until ctx ends. The lock belongs to
// a session of its own, which is renewed until Unlock.
func (c *Client) Lock(ctx context.Context, key string, o LockOptions) (*Lock, error) {
	o.TTL = cmp.Or(o.TTL, 15*time.Second)
	s := Session{Name: o.Name, TTL: o.TTL.String(), LockDelay: (*Duration)(o.LockDelay), Behavior: command.BehaviorRelease}
	id, _, err := c.CreateSession(ctx, s)
	if err != nil {
		return nil, fmt.Errorf("create a session: %w", err)
	}
	l := &Lock{Key: key, Session: id, c: c}
	l.ctx, l.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	l.background.Go(func() {
		if err := c.renewPeriodically(l.ctx, id, o.TTL); err != nil {
			l.cancel(fmt.Errorf("%w: %w", ErrLockLost, err))
		}
	})
	if err := l.acquire(ctx, o); err != nil {
		_ = l.abandon() // the session ends by itself otherwise
		return nil, err
	}
	l.background.Go(l.watch)
	return l, nil
}

// acquire takes the lock, waiting for it.
func (l *Lock) acquire(ctx context.Context, o LockOptions) error {
	for {
		ok, err := l.tryAcquire(ctx, o.Value)
		if err != nil && (!isTemporary(err) || ctx.Err() != nil) {
			return err
		}
		// Whether it is held is read back, with the revision at which it is; so also when
		// the answer was lost.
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

// tryAcquire asks for the lock once.
func (l *Lock) tryAcquire(ctx context.Context, value []byte) (bool, error) {
	if value != nil {
		ok, _, err := l.c.Put(ctx, l.Key, value, Acquire(l.Session))
		return ok, err
	}
	ok, err := l.applyKeepingValue(ctx, command.VerbLock, "")
	if hasCode(err, codeTooLarge) {
		return false, &Error{
			Code:    codeTooLarge,
			Message: fmt.Sprintf("what key %s holds is too large to be kept while the key is locked", l.Key),
			Hint:    "lock a key of its own, such as " + l.Key + "/.lock",
		}
	}
	return ok, err
}

// applyKeepingValue locks or unlocks the key if holder has it, and leaves it the value and flags it has at
// that moment: each lock and unlock writes both, so it is tried again when the key has changed since
// they were read.
func (l *Lock) applyKeepingValue(ctx context.Context, verb command.Verb, holder string) (bool, error) {
	for {
		rec, _, err := l.c.Get(ctx, l.Key, Consistent())
		missing := errors.Is(err, command.ErrKeyNotFound)
		if err != nil && !missing || rec.Session != holder {
			return false, err
		}
		same := TxnOp{Verb: command.VerbCheckIndex, Key: l.Key, Index: rec.ModifyRevision}
		if missing {
			same = TxnOp{Verb: command.VerbCheckNotExists, Key: l.Key}
		}
		res, _, err := l.c.Txn(ctx, []TxnOp{same, {Verb: verb, Key: l.Key, Value: rec.Value, Flags: rec.Flags, Session: l.Session}}, Once())
		if err != nil || res.OK {
			return res.OK, err
		}
		switch failed := res.Errors[0]; {
		case failed.OpIndex == 0: // it has changed
		case strings.HasPrefix(failed.What, command.ErrInvalidSession.Message):
			return false, command.ErrInvalidSession
		default:
			return false, nil
		}
	}
}

// await waits until the key may be free: until it changes, or for a moment when
// nobody holds it, since a lock-delay ends without a change.
func (l *Lock) await(ctx context.Context, rec command.Record, meta Meta, rerr error) error {
	if l.ctx.Err() != nil {
		return context.Cause(l.ctx)
	}
	if rerr == nil && rec.Session != "" {
		if _, _, err := l.c.Get(ctx, l.Key, Consistent(), Block(meta.Index, 10*time.Second), l.forSession); err == nil || ctx.Err() == nil {
			return nil
		}
	}
	retry.Sleep(ctx, 500*time.Millisecond)
	return context.Cause(ctx)
}

// forSession is the ReadOption that tells the node who waits, for those who list the locks.
func (l *Lock) forSession(o *readOptions) { o.query.Set("session", l.Session) }

// watch notices when the lock is no longer this session's.
func (l *Lock) watch() {
	var index uint64
	for l.ctx.Err() == nil {
		rec, meta, err := l.c.Get(l.ctx, l.Key, Consistent(), Block(index, 30*time.Second), l.forSession)
		switch {
		case l.ctx.Err() != nil:
			return
		case err == nil && rec.Session == l.Session && rec.LockIndex == l.index:
			index = meta.Index
		case err == nil, errors.Is(err, command.ErrKeyNotFound):
			l.cancel(ErrLockLost)
			return
		default:
			// The keeper of the session decides when not to know is to have lost it.
			retry.Sleep(l.ctx, minRetryDelay)
		}
	}
}

// Context ends when the lock is lost, with ErrLockLost as its cause, and at Unlock:
// the work that the lock guards should run under it.
func (l *Lock) Context() context.Context { return l.ctx }

// Lost is closed when the lock is lost, and at Unlock.
func (l *Lock) Lost() <-chan struct{} { return l.ctx.Done() }

// Unlock gives the lock back and ends its session. It does so once; a lock that was
// lost gives ErrLockLost. The key stays.
func (l *Lock) Unlock(ctx context.Context) error {
	l.once.Do(func() { l.err = l.unlock(ctx) })
	return l.err
}

func (l *Lock) unlock(ctx context.Context) error {
	lost := context.Cause(l.ctx)
	// Released first: a session that ends with its keys held leaves a lock-delay.
	var err error
	if lost == nil {
		if _, err = l.applyKeepingValue(ctx, command.VerbUnlock, l.Session); errors.Is(err, command.ErrKeyNotFound) || hasCode(err, codeTooLarge) {
			err = nil // the end of the session gives it back
		}
	}
	l.cancel(nil)
	l.background.Wait()
	_, destroyErr := l.c.DestroySession(ctx, l.Session)
	return cmp.Or(lost, err, destroyErr)
}

// abandon ends the session of a lock that was not taken.
func (l *Lock) abandon() error {
	l.cancel(nil)
	l.background.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), l.c.timeout)
	defer cancel()
	_, err := l.c.DestroySession(ctx, l.Session)
	return err
}

// Campaign runs lead each time this client is elected, until ctx ends, whose cause
// it returns, or lead fails, whose error comes back unchanged. Who campaigns for one
// key is leader alone; name, the key's value meanwhile, says who it is. The context
// of lead ends when leadership is lost, and lead must return then.
func (c *Client) Campaign(ctx context.Context, key, name string, o LockOptions, lead func(context.Context) error) error {
	o.Value, o.Name, o.Try = []byte(name), name, false
	for {
		l, err := c.Lock(ctx, key, o)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil && !isTemporary(err) && !errors.Is(err, ErrLockLost):
			return err
		case err != nil:
			if !retry.Sleep(ctx, minRetryDelay) {
				return context.Cause(ctx)
			}
			continue
		}
		err = c.leadTerm(ctx, l, lead)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return err
		}
	}
}

// leadTerm runs one term of office.
func (c *Client) leadTerm(ctx context.Context, l *Lock, lead func(context.Context) error) error {
	term, end := context.WithCancelCause(ctx)
	defer end(nil)
	stop := context.AfterFunc(l.Context(), func() { end(ErrLockLost) })
	defer stop()
	err := lead(term)
	lost := errors.Is(context.Cause(l.Context()), ErrLockLost)
	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*c.timeout)
	defer cancel()
	_ = l.Unlock(bounded) // its session ends by itself otherwise
	if lost && errors.Is(err, context.Canceled) {
		return nil // it has stopped because it was to
	}
	return err
}

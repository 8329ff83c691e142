package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"cmp"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// LockOptions configures [Client.Lock] and [Client.Campaign]. The zero value selects the defaults.
type LockOptions struct {
	// TTL is the TTL of the lock's session. If the holder crashes, the lock stays held for at least
	// this long after the last renewal. Zero means 15 seconds.
	TTL time.Duration
	// LockDelay is how long the lock cannot be acquired after the holder's session has expired. It
	// gives the old holder time to notice the loss. It does not apply after Unlock. Nil means 15
	// seconds.
	LockDelay *time.Duration
	// Value is written to the key when the lock is acquired. If it is nil, the key keeps its
	// current value and flags.
	Value []byte
	// Name is a human-readable name for the session.
	Name string
	// Try makes Lock return ErrLockHeld instead of waiting if the lock is not available, or ErrBusy
	// while locks are paused after a recovery.
	Try bool
}

// ErrLockHeld is returned by [Client.Lock] if LockOptions.Try is set and another session holds the
// lock or is queued for it, or the lock delay of the previous holder has not passed.
var ErrLockHeld = errors.New("lock is held by another session")

// Lock is a distributed lock that was acquired with [Client.Lock]. Key is the locked key, and
// Session is the ID of the session that holds it. Its methods are safe for concurrent use.
//
// A lock can be lost at any time, for example when its session expires during a network partition.
// Run the protected work under [Lock.Context], and pass Fence to the systems that the work
// modifies. Locks are advisory: they do not prevent other clients from writing the key.
type Lock struct {
	Key     string
	Session string
	// Fence is a fencing token: a revision at which this lock was held. Each holder's token is
	// greater than that of all earlier holders, even if the key was deleted or a snapshot was
	// restored in between. A protected resource should reject requests with a lower token than the
	// highest that it has seen.
	Fence uint64

	index      uint64 // the key's LockIndex, or 0 until it has been read
	modified   uint64 // the key's ModifyRevision when it was last read, or 0
	unsure     bool   // a request for the lock has failed, and may still take effect
	c          *Client
	ttl        time.Duration
	renewed    atomic.Pointer[time.Time] // when the last successful renewal was sent
	ctx        context.Context
	cancel     context.CancelCauseFunc
	background sync.WaitGroup
	once       sync.Once
	err        error // the result of Unlock
}

// ErrLockLost indicates that a lock was lost before it was unlocked. Use errors.Is to check for it
// in the error from [Lock.Unlock], or in the result of context.Cause for [Lock.Context].
var ErrLockLost = errors.New("lock was lost")

// isTemporary reports whether a lock or session request that failed with err may succeed if it is
// retried.
func isTemporary(err error) bool {
	switch {
	case isMisconfigured(err):
		return false
	case errors.As(err, new(*UnreachableError)), errors.Is(err, context.DeadlineExceeded), errors.Is(err, command.ErrOutcomeUnknown):
		return true
	}
	apiErr, ok := errors.AsType[*Error](err)
	return ok && apiErr.temporary()
}

// Lock acquires the lock on key, and creates the key if it does not exist. It blocks until it has
// the lock or ctx is done. If o.Try is set, it returns [ErrLockHeld] instead of waiting.
//
// Waiting clients acquire the lock in the order in which their requests reach the cluster's leader,
// and a release wakes only the next one.
//
// Lock creates a session and renews it in the background. ctx applies only to the acquisition:
// canceling it later does not release the lock. The caller must call [Lock.Unlock]. A client that
// loses its session after waiting for at least the TTL, for example because it was paused, creates
// another and joins the end of the queue. Lock fails if the session is destroyed before that, or if it
// cannot create one. If ctx ends while the session is being created, Lock takes up to a second more, in order
// to destroy the session. A free lock takes one request to acquire, and one to release.
//
// Like a watch, Lock stays with the cluster that it first reached, and skips the addresses of any other.
//
// The holder must be able to read the key. Lock returns [ErrOutsideSubset] if none of the
// servers holds it. A lock counts as lost as soon as reads of its key are rejected permanently, or
// after they have failed for the TTL and the leader has not confirmed the holder in that time either.
// Config.OnHealth reports such failures, and those of renewals, while the lock is still held. It also
// reports why the cluster rejects a waiting client, for example because locks are paused or the store is full.
func (c *Client) Lock(ctx context.Context, key string, o LockOptions) (*Lock, error) {
	return c.lock(ctx, key, o, false)
}

// lock implements Lock. If persists is set, it also waits for the end of an outage that prevents its first session.
func (c *Client) lock(ctx context.Context, key string, o LockOptions, persists bool) (*Lock, error) {
	o.TTL = cmp.Or(o.TTL, 15*time.Second)
	f := c.newTracker(key, "")
	defer f.close()
	var outage error // why the previous attempt could not create a session
	for {
		began := time.Now()
		l, err := c.lockWithNewSession(ctx, f, key, o)
		lostSession := errors.Is(err, ErrLockLost) || errors.Is(err, command.ErrInvalidSession)
		previous := outage
		outage = nil
		switch {
		case previous != nil && ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) && time.Since(began) < o.TTL:
			return nil, fmt.Errorf("%w; the previous attempt failed: %w", err, previous)
		case lostSession && !o.Try && time.Since(began) >= o.TTL: // The session may have expired.
			persists = true
		case persists && isTemporary(err) && retry.Sleep(ctx, minRetryDelay):
			f.failed(err)
			outage = err
		case errors.Is(err, command.ErrOutsideSubset):
			return nil, fmt.Errorf("cannot lock a key that cannot be monitored: %w", err)
		default:
			return l, err
		}
	}
}

// lockWithNewSession creates a session and acquires the lock with it. A session serves only one
// acquisition, so that a delayed request to lock or unlock cannot affect a later one.
func (c *Client) lockWithNewSession(ctx context.Context, f *tracker, key string, o LockOptions) (*Lock, error) {
	l := &Lock{Key: key, c: c, ttl: o.TTL}
	l.ctx, l.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	began, err := l.begin(ctx, f, o)
	if err != nil {
		return nil, err
	}
	if f.failures > 0 {
		f.succeeded(Meta{})
	}
	l.renewed.Store(&began)
	l.background.Go(func() {
		if err := c.renewPeriodically(l.ctx, l.Session, key, o.TTL, began, func(at time.Time) { l.renewed.Store(&at) }); err != nil {
			l.cancel(fmt.Errorf("%w: %w", ErrLockLost, err))
		}
	})
	if l.Fence == 0 {
		err = l.acquire(ctx, o)
	}
	if err == nil && !time.Now().Before(l.ValidUntil()) {
		err = ErrLockLost // The response is outdated, for example because this process was suspended.
	}
	if err != nil {
		// A delayed request can acquire the lock until the session has ended, at the latest by expiry.
		if failed := l.abandon(); failed != nil && l.unsure && errors.Is(err, ErrLockHeld) {
			err = fmt.Errorf("cannot withdraw a request for the lock that got no response: %w", failed)
		}
		return nil, err
	}
	l.background.Go(func() { l.watch(o.TTL) })
	return l, nil
}

// forSession is a ReadOption that identifies the waiting session to the node, which reports it in
// the list of locks.
func (l *Lock) forSession(o *readOptions) { o.query.Set("session", l.Session) }

// monitorDelay is how long a lock is held before its key is monitored. A shorter hold costs no reads.
const monitorDelay = 10 * time.Millisecond

// watch cancels the lock's context when the session no longer holds the key, or when that can no
// longer be verified. Renewals prove nothing about the key, because it can be released or deleted
// while the session lives.
func (l *Lock) watch(ttl time.Duration) {
	if !retry.Sleep(l.ctx, monitorDelay) {
		return
	}
	f := l.c.newTracker(l.Key, "")
	defer f.close()
	var index uint64
	for {
		rec, meta, err := l.awaitChange(index)
		if !settlesLock(err) {
			rec, meta, err = l.reread(f, ttl)
		}
		switch {
		case l.ctx.Err() != nil:
			return
		case err == nil && rec.Session == l.Session && (l.index == 0 || rec.LockIndex == l.index):
			f.succeeded(meta)
			index, l.index, l.modified = meta.Index, rec.LockIndex, rec.ModifyRevision
		case err == nil, errors.Is(err, command.ErrKeyNotFound), errors.Is(err, ErrLockLost):
			l.cancel(ErrLockLost)
			return
		default:
			l.cancel(fmt.Errorf("%w: its key can no longer be read: %w", ErrLockLost, err))
			return
		}
	}
}

// awaitChange reads the key when it has changed after index. It fails if the client moves to another
// server meanwhile, because a node that is cut off would hold the read without seeing any change.
func (l *Lock) awaitChange(index uint64) (command.Record, Meta, error) {
	ctx, cancel := context.WithCancelCause(l.ctx)
	defer cancel(nil)
	moved := l.c.moved.Wait()
	go func() {
		select {
		case <-moved:
			cancel(errMoved)
		case <-ctx.Done():
		}
	}()
	return l.c.Get(ctx, l.Key, Consistent(), Block(index, 30*time.Second), l.forSession, asTracker)
}

// settlesLock reports whether a read that ended with err needs no retry, because it succeeded or
// was rejected permanently.
func settlesLock(err error) bool {
	apiErr, ok := err.(*Error) // errors.As would also match inside an UnreachableError.
	permanent := ok && apiErr.Status >= http.StatusBadRequest && !apiErr.temporary()
	return err == nil || errors.Is(err, command.ErrKeyNotFound) || permanent
}

// reread retries a failed read of the key, and returns the last result. It gives up when the leader has
// not confirmed the lock for ttl, and returns ErrLockLost if the leader denies it.
func (l *Lock) reread(f *tracker, ttl time.Duration) (command.Record, Meta, error) {
	asked, confirmed := time.Now(), false
	for deadline := asked.Add(ttl); retry.Sleep(l.ctx, minRetryDelay); {
		// Limit each attempt, so that a server that hangs leaves time to try the next one.
		limit := ttl/3 + 2*l.c.roundTrip()
		bounded, cancel := context.WithTimeout(l.ctx, min(limit, max(ttl/3, time.Until(deadline))))
		rec, meta, err := l.c.Get(bounded, l.Key, Consistent(), asTracker)
		cancel()
		if settlesLock(err) || time.Now().After(deadline) || l.ctx.Err() != nil {
			return rec, meta, err
		}
		if time.Since(asked) >= ttl/4 { // Each question costs an entry in the cluster's log.
			asked = time.Now()
			var lost bool
			if confirmed, lost = l.confirmAtLeader(min(limit, time.Until(deadline))); lost {
				return rec, meta, ErrLockLost
			} else if confirmed {
				deadline = asked.Add(ttl)
				f.succeeded(Meta{})
			} else if time.Now().After(deadline) {
				return rec, meta, err
			}
		}
		if !confirmed {
			f.failed(err)
		}
	}
	return command.Record{}, Meta{}, context.Cause(l.ctx)
}

// Context returns a context that is canceled when the lock is lost or unlocked. If the lock was
// lost, the context's cause matches [ErrLockLost]. Run the work that the lock protects under this
// context.
func (l *Lock) Context() context.Context { return l.ctx }

// ValidUntil returns the time before which the lock's session cannot expire. Each renewal moves it. A process that was
// suspended can see that it has passed, before [Lock.Context] is canceled.
func (l *Lock) ValidUntil() time.Time { return l.renewed.Load().Add(l.ttl) }

// Lost returns a channel that is closed when the lock is lost or unlocked. It is equivalent to
// l.Context().Done().
func (l *Lock) Lost() <-chan struct{} { return l.ctx.Done() }

// Unlock releases the lock and destroys its session. It does not delete the key. If the lock was
// already lost, Unlock returns an error that matches [ErrLockLost]. Later calls do nothing and
// return the result of the first.
//
// Unlock stops renewing the session even if it fails, so the lock is released at the latest when
// the session expires.
func (l *Lock) Unlock(ctx context.Context) error {
	l.once.Do(func() { l.err = l.unlock(ctx) })
	return l.err
}

func (l *Lock) unlock(ctx context.Context) error {
	l.stop()
	if lost := context.Cause(l.ctx); errors.Is(lost, ErrLockLost) {
		// The session may still hold the key. Destroying it starts the lock delay.
		_, _ = l.c.DestroySession(ctx, l.Session) // If this fails, the session expires after its TTL.
		return lost
	}
	// After an error, the steps below finish the job, whether or not the request took effect.
	if held, err := l.leaveQueue(ctx); err == nil && held {
		return nil
	} else if err == nil {
		return ErrLockLost
	}
	// Release the key first, because destroying a session that holds a key starts the lock delay.
	err := l.releaseUnqueued(ctx)
	_, destroyErr := l.c.DestroySession(ctx, l.Session)
	return cmp.Or(err, destroyErr)
}

// stop cancels the lock's context, and waits until renewals and monitoring have ended.
func (l *Lock) stop() {
	l.cancel(nil)
	l.background.Wait()
}

// abandon stops renewing and destroys the session of a lock that could not be acquired. If the
// session's turn has just come, the lock passes to the next waiter without a lock delay. After a temporary
// failure, it keeps trying in the background, until the session has expired or the client is closed.
func (l *Lock) abandon() error {
	l.stop()
	err := l.endSession(context.Background())
	if isTemporary(err) {
		ctx, cancel := context.WithTimeout(context.Background(), 2*l.ttl)
		l.c.endingSessions.Store(l, cancel)
		go func() {
			defer l.c.endingSessions.Delete(l)
			defer cancel()
			for again := true; again && retry.Sleep(ctx, l.ttl/20); {
				again = isTemporary(l.endSession(ctx))
			}
		}()
	}
	return err
}

// endSession makes one attempt of abandon.
func (l *Lock) endSession(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, l.c.timeout)
	defer cancel()
	if _, err := l.leaveQueue(ctx); err == nil {
		return nil
	}
	_, err := l.c.DestroySession(ctx, l.Session)
	return err
}

// Campaign takes part in a leader election, and calls lead each time this client is elected. The
// leader is the client that holds the lock on key. It stores name as the key's value, so other
// clients can read the key to identify it. Campaign ignores the Value, Name and Try fields of o.
//
// The context passed to lead is canceled when leadership is lost or ctx is done, and lead must then
// return promptly. Campaign releases the lock when lead returns. It campaigns again if lead
// returned nil, or returned [context.Canceled] after leadership was lost.
//
// Campaign blocks until ctx is done, lead returns another error, or acquiring the lock fails
// permanently, for example because the TTL is below the cluster's minimum. It returns the context's
// cause or that error, and never nil. It retries other failures, which Config.OnHealth reports.
func (c *Client) Campaign(ctx context.Context, key, name string, o LockOptions, lead func(context.Context) error) error {
	o.Value, o.Name, o.Try = []byte(name), name, false
	for {
		l, err := c.lock(ctx, key, o, true)
		switch {
		case ctx.Err() != nil:
			if err == nil {
				// The lock was acquired just as ctx was canceled, so release it. Otherwise its
				// session would be renewed, and hold the lock, until the process exits.
				_ = c.leadTerm(ctx, l, func(context.Context) error { return nil })
			}
			return context.Cause(ctx)
		case err != nil && !errors.Is(err, ErrLockLost):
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

// leadTerm runs lead for one term of leadership, and then releases the lock.
func (c *Client) leadTerm(ctx context.Context, l *Lock, lead func(context.Context) error) error {
	term, end := context.WithCancelCause(ctx)
	defer end(nil)
	stop := context.AfterFunc(l.Context(), func() { end(ErrLockLost) })
	defer stop()
	err := lead(term)
	lost := errors.Is(context.Cause(l.Context()), ErrLockLost)
	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*c.timeout)
	defer cancel()
	_ = l.Unlock(bounded) // If this fails, the session expires after its TTL.
	if lost && errors.Is(err, context.Canceled) {
		return nil // lead stopped because leadership was lost, which is not a failure.
	}
	return err
}

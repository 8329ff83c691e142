package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// sessionGrace is how long the creation of a lock's session may outlast the caller's context.
const sessionGrace = time.Second

// begin creates the lock's session, and returns when its TTL began. It tries to acquire the lock in the same request,
// and sets l.Fence if it has. After an error, the caller has no session to destroy.
//
// If the cluster refuses that request, begin only creates a session. That lets the session wait through a pause of
// locks or a full store.
func (l *Lock) begin(ctx context.Context, f *tracker, o LockOptions) (renewed time.Time, err error) {
	s := Session{Name: o.Name, TTL: o.TTL.String(), LockDelay: (*Duration)(o.LockDelay), Behavior: command.BehaviorRelease}
	l.Session, renewed = l.c.sessionIDs.Next(), time.Now()
	held, meta, err := l.createAndTry(ctx, s, o.Value)

	exists := err == nil
	_, unreachable := errors.AsType[*UnreachableError](err)
	refusal, refused := errors.AsType[*Error](err)
	switch {
	case exists && !held && o.Try:
		_ = l.abandon() // If this fails, the session expires after its TTL.
		return renewed, ErrLockHeld
	case exists && time.Since(renewed) < o.TTL/3: // After a later response, the session may have expired.
		if held {
			l.Fence = meta.Index
		}
		return renewed, nil
	case exists, mayHaveHappened(err), errors.Is(err, command.ErrNotJournaled), errors.Is(err, command.ErrInvalidSession):
		if exists, err = l.settleCreation(ctx, f, renewed.Add(o.TTL)); err != nil {
			l.abandonWithinGrace()
		}
	case unreachable, errors.Is(err, command.ErrNoLeader): // A second request would only double the wait.
	case refused && refusal.lacksRoute(): // The node is too old, and err has the remedy.
	default:
		err = nil
	}
	if !exists && err == nil {
		l.Session, err = l.c.createLockSession(ctx, l.Key, s)
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		return renewed, fmt.Errorf("create a session: %w", err)
	}
	return time.Now(), nil
}

// createAndTry creates the session of l, and reports whether it has acquired the lock. The request must never be
// repeated after an unknown outcome, because the first could then create the session again after its release.
func (l *Lock) createAndTry(ctx context.Context, s Session, value []byte) (held bool, meta Meta, err error) {
	r, err := l.queueRequest(http.MethodPost)
	if err != nil {
		return false, meta, err
	}
	r.contentType, r.begins = "application/json", true
	return callJSON[bool](ctx, l.c, r, struct {
		Session
		Value []byte
	}{s.forRequest(), value})
}

// settleCreation reports whether a call of createAndTry with an unknown outcome has created the session. After
// false, it no longer can; see command.UnlockEarly. Temporary errors are retried until the deadline.
func (l *Lock) settleCreation(ctx context.Context, f *tracker, deadline time.Time) (exists bool, err error) {
	renew := renewal(l.Session, l.Key)
	renew.follows = true
	for {
		if _, _, err = l.c.oneSession(ctx, renew); err == nil {
			return true, nil
		}
		if errors.Is(err, command.ErrSessionNotFound) {
			// A permanent refusal, for example by a mirror, also applies to the delayed request.
			if _, err = l.leaveQueue(ctx); err == nil || (!isTemporary(err) && ctx.Err() == nil) {
				return false, nil
			}
		}
		if !isTemporary(err) || time.Now().After(deadline) || !retry.Sleep(ctx, minRetryDelay) {
			return false, err
		}
		f.failed(err)
	}
}

// abandonWithinGrace calls abandon. If that takes longer than sessionGrace, it continues in the background, and Close waits for it.
func (l *Lock) abandonWithinGrace() {
	ctx, done := context.WithCancel(context.Background())
	l.c.abandoning.Store(ctx, nil)
	go func() {
		defer l.c.abandoning.Delete(ctx)
		defer done()
		_ = l.abandon() // If this fails, the session expires after its TTL.
	}()
	retry.Sleep(ctx, sessionGrace)
}

// createLockSession creates the session of a lock in a request of its own. If ctx ends in the meantime, it waits
// a little longer for the response, because the session cannot be destroyed without its ID.
func (c *Client) createLockSession(ctx context.Context, key string, s Session) (id string, err error) {
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	extended, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) && retry.Sleep(extended, sessionGrace) {
			cancel()
		}
	})()
	bounded := extended
	if deadline, ok := ctx.Deadline(); ok { // It must remain a deadline, so that failover skips a server that hangs.
		var stop context.CancelFunc
		bounded, stop = context.WithDeadline(extended, deadline.Add(sessionGrace))
		defer stop()
	}
	// The request has no idempotency key, because a busy lock would fill the cluster's store of results.
	// It fails over like a read. A repeat may leave an extra session, which holds nothing and expires.
	if id, _, err = c.createSession(bounded, request{method: http.MethodPut, follows: true, lockKey: key}, s); err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return id, err
}

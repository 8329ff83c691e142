package client

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// queueWait is how long one request waits in the queue of a lock. The session keeps its place
// between requests.
const queueWait = 10 * time.Second

// acquire blocks until the session holds the lock.
func (l *Lock) acquire(ctx context.Context, o LockOptions) error {
	f := l.c.newTracker(l.Key, "")
	defer f.close()
	for first := true; ; first = false {
		held, meta, err := l.awaitTurn(ctx, o.Value, !o.Try)
		l.unsure = l.unsure || isTemporary(err)
		if needsOperator(err) || errors.Is(err, command.ErrBusy) { // The session's renewals report outages.
			f.failed(err)
		} else if err == nil && f.failures > 0 {
			f.succeeded(Meta{})
		}
		switch {
		case held:
			l.Fence = meta.Index
			return nil
		case err == nil && o.Try:
			return ErrLockHeld
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil && !isTemporary(err), o.Try && (needsOperator(err) || command.ReasonOf(err) == command.ReasonLocksPaused):
			return err
		case (first || o.Try) && isLocalRefusal(err): // Do not wait for a server that may never respond.
			return err
		case l.ctx.Err() != nil:
			return context.Cause(l.ctx)
		case err != nil:
			retry.Sleep(ctx, minRetryDelay)
		}
	}
}

// needsOperator reports whether a request failed for a reason that usually lasts until an operator acts.
func needsOperator(err error) bool {
	return command.ClassNoSpace.Has(err) || errors.Is(err, command.ErrNotJournaled)
}

// awaitTurn sends one request for the lock, and reports whether the session holds it.
func (l *Lock) awaitTurn(ctx context.Context, value []byte, wait bool) (held bool, meta Meta, err error) {
	r, err := l.queueRequest(http.MethodPut)
	if err != nil {
		return false, meta, err
	}
	r.body = value
	if value == nil {
		r.query.Set("keep", "")
	}
	if wait {
		r.query.Set("wait", queueWait.String())
		r.wait = queueWait
	}
	return call[bool](ctx, l.c, r)
}

// leaveQueue releases the lock or leaves its queue, and destroys the session. It reports whether the
// session held the lock.
func (l *Lock) leaveQueue(ctx context.Context) (held bool, err error) {
	r, err := l.queueRequest(http.MethodDelete)
	if err != nil {
		return false, err
	}
	return withoutMeta(call[bool](ctx, l.c, r))
}

// queueRequest returns a request to the lock's queue. It is marked as a write, so that a response
// never hides an earlier attempt that may have taken effect.
func (l *Lock) queueRequest(method string) (request, error) {
	path, err := keyPath("/v1/lock/", "key", l.Key)
	return request{method: method, path: path, query: param("session", l.Session), write: true, recovers: true, follows: true, lockKey: l.Key}, err
}

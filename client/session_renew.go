package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	renewalPath = "/v1/session/renew/"
	// firstRenewalDelay spares a short hold the renewal, and otherwise opens the connection for renewals while
	// nearly all of the TTL is left.
	firstRenewalDelay = 250 * time.Millisecond
)

// isRenewal reports whether a request to path renews a session.
func isRenewal(path string) bool { return strings.HasPrefix(path, renewalPath) }

// renewPeriodically renews the session of the lock on key until ctx is done, and then returns nil. It returns
// ErrSessionNotFound if the session no longer exists. It retries temporary errors until ttl
// has passed since the last successful renewal. After that the session may have expired, so it
// returns the last error. renewed is when the TTL began. The callback gets the start of each successful renewal.
func (c *Client) renewPeriodically(ctx context.Context, id, key string, ttl time.Duration, renewed time.Time, onRenewal func(time.Time)) error {
	f := c.newTracker(key, "")
	defer f.close()
	var took time.Duration // by the last successful renewal
	for next := min(firstRenewalDelay, ttl/3-time.Since(renewed)); retry.Sleep(ctx, next); {
		sent := time.Now()
		// A shorter limit would close a connection that is merely slow, and a new one is slower still.
		bounded, cancel := context.WithDeadline(ctx, renewed.Add(ttl))
		var warning sync.WaitGroup
		warning.Go(func() {
			if retry.Sleep(bounded, ttl/3) {
				f.failed(context.DeadlineExceeded)
			}
		})
		err := c.renewAnywhere(bounded, renewal(id, key), min(max(ttl/10, 2*took), ttl/3))
		cancel()
		warning.Wait()

		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			f.succeeded(Meta{}) // The leader has confirmed the renewal, however stale the node is.
			renewed, took = sent, time.Since(sent)
			next = ttl/3 - took
			onRenewal(sent)
		case !isTemporary(err):
			return err
		case time.Since(renewed) >= ttl:
			return fmt.Errorf("no node could renew its session at the leader within the TTL of %v: %w", ttl, err)
		default:
			f.failed(err)
			next = min(ttl/10, time.Second) - time.Since(sent)
		}
	}
	return nil
}

// errRenewed ends a renewal because another server has carried it out.
var errRenewed = errors.New("another server has renewed the session")

// renewAnywhere sends the renewal r. While it has no response, it also asks all servers at the given interval,
// on new connections, and moves the client to the first that succeeds. Trying them in turn could outlast the
// session, and a short timeout for each would fail on a slow link. Even the same address may lead to another node.
func (c *Client) renewAnywhere(ctx context.Context, r request, interval time.Duration) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	var requests sync.WaitGroup
	defer requests.Wait()
	// These requests have no deadline, at which each would move the client past its server.
	extra, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()

	var renewed atomic.Bool
	ask := func(e *endpoint) {
		s, only := e.aside(), r
		only.only = &s
		if _, _, err := c.oneSession(extra, only); err != nil || renewed.Swap(true) {
			e.release(s, err == nil)
			return
		}
		end(errRenewed)
		e.discard(discardInterval)
		e.renewals.Swap(s.conns).CloseIdleConnections()
		c.startAt(s)
	}
	requests.Go(func() {
		for retry.Sleep(extra, interval) {
			for _, s := range *c.servers.Load() {
				requests.Go(func() { ask(c.endpoint(s)) })
			}
		}
	})
	if _, _, err := c.oneSession(ctx, r); !errors.Is(err, errRenewed) {
		return err
	}
	return nil
}

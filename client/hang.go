package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// A node holds a follower's request until something changes, so the request's timeout cannot tell a
// hanging node from an idle one in good time. The client therefore pings the node while it waits.

const (
	// pingInterval is the time between two pings of a node that holds a follower's request.
	pingInterval = 5 * time.Second
	// pingTimeout is the time after which a node that has not responded to a ping counts as hanging.
	pingTimeout = 5 * time.Second
	// quickPingTimeout replaces pingTimeout for a request that a healthy node does not hold.
	quickPingTimeout = time.Second
	// A waiter in the queue of a lock must leave a hanging node within the 5 seconds that it has to claim the lock.
	// So must a journal, because writes wait for it for that long by default.
	waiterPingInterval, waiterPingTimeout = 2 * time.Second, 2 * time.Second
)

// errResponsive ends a stream whose server responds again after it has hung.
var errResponsive = errors.New("the server responds again")

// hangError is the error of an attempt at a server that has not responded to a ping.
type hangError struct{ limit time.Duration }

func (e hangError) Error() string {
	return fmt.Sprintf("no response to a health check within %v", e.limit.Round(time.Millisecond))
}

// shareOfDeadline returns limit, or the nth part of the time that ctx has left if that is shorter.
func shareOfDeadline(ctx context.Context, n int, limit time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(limit, time.Until(deadline)/time.Duration(n))
	}
	return limit
}

// failoverPinging is like failover, but ends an attempt whose server hangs while another server
// responds. For a stream, received must return a count that grows whenever data arrives.
func (c *Client) failoverPinging(ctx context.Context, r request, received func() int64, try func(context.Context, server) (sent bool, err error)) error {
	for quick := r.wait == 0 && !r.write && !r.ofJournal && len(*c.servers.Load()) > 1; ; quick = false {
		leftEarly := false
		err := c.failover(ctx, r, func(s server) (bool, error) {
			p := pinger{c: c, s: s, began: time.Now(), received: received, reports: !r.isLogin, interval: pingInterval, timeout: pingTimeout}
			if r.ofJournal || r.lockKey != "" && r.wait > 0 && len(*c.servers.Load()) > 1 {
				p.interval, p.timeout, p.reports = waiterPingInterval, waiterPingTimeout, false // a waiter's renewals report
			}
			if quick {
				p.quickTimeout = shareOfDeadline(ctx, 5, quickPingTimeout)
			}
			ctx, stop := p.start(ctx)
			defer stop()
			sent, err := try(ctx, s)
			if hang, ok := context.Cause(ctx).(hangError); ok && err != nil {
				leftEarly, err = leftEarly || hang.limit < p.timeout, hang
				c.startAfter(s)
			}
			return sent, err
		})
		// A server that was left early may only be distant, and the only one that can serve the request.
		if err == nil || !leftEarly || failureOf(err) == final || r.reads && needsReplica(r.query, err) {
			return err
		}
	}
}

// startAfter makes later requests start at the server after s. Unlike skipServer, it also does so if
// requests reach s only because the current server refuses them.
func (c *Client) startAfter(s server) {
	servers := *c.servers.Load()
	c.startAt((slices.IndexFunc(servers, func(other server) bool { return other.address == s.address }) + 1) % len(servers))
}

// startAt makes later requests start at the server with the given index.
func (c *Client) startAt(i int) {
	if c.current.Swap(int64(i)) != int64(i) {
		c.moved.Notify()
	}
}

// pinger checks the server of one attempt.
type pinger struct {
	c            *Client
	s            server
	began        time.Time
	interval     time.Duration // between two pings
	timeout      time.Duration // of a ping
	quickTimeout time.Duration // if not zero, the timeout of an early first ping
	received     func() int64  // nil unless the response is a stream
	reports      bool          // whether to tell Config.OnHealth
}

// start returns the context for the attempt, which is canceled with a hangError if the client should
// leave the server. The caller must call stop.
func (p *pinger) start(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	delay, before := p.interval, p.progress()
	if p.quickTimeout > 0 {
		delay = p.quickTimeout / 2
	}
	done := make(chan struct{})
	timer := time.AfterFunc(delay, func() {
		defer close(done)
		if p.quickTimeout > 0 && p.progress() == before {
			if _, hangs := p.hangs(ctx, p.began, p.quickTimeout); hangs && p.otherResponds(ctx, p.quickTimeout) {
				cancel(hangError{p.quickTimeout})
			}
		}
		if err := p.run(ctx, before); err != nil {
			cancel(err)
		}
	})
	return ctx, func() {
		if cancel(nil); !timer.Stop() {
			<-done
		}
	}
}

// run pings the server until ctx is done. It returns a hangError if the client should leave the server.
// Without another server it keeps waiting, because a congested link can delay a ping. atStart is the
// result of progress when the attempt began.
func (p *pinger) run(ctx context.Context, atStart int64) error {
	f := p.c.newFollower("", "")
	defer f.close()
	for checked, warned := p.began, false; retry.Sleep(ctx, time.Until(checked.Add(p.interval))); {
		var hangs bool
		checked, hangs = p.hangs(ctx, checked, p.timeout)
		switch err := (hangError{p.timeout}); {
		case hangs && p.otherResponds(ctx, p.timeout):
			return err
		case ctx.Err() != nil || !p.reports:
		case hangs:
			warned = true
			p.c.health.set(f, FollowerHealth{Err: &UnreachableError{Tries: []Try{{Address: p.s.address, Err: err}}}})
		case warned && p.progress() != atStart:
			// Only a new response shows whether the node is up to date, and a stream has no end.
			return errResponsive
		}
	}
	return nil
}

func (p *pinger) progress() int64 {
	if p.received == nil {
		return 0
	}
	return p.received()
}

// hangs reports whether the server neither responds to a ping within limit nor sends any data. It also
// returns the time of the ping, which is after since.
func (p *pinger) hangs(ctx context.Context, since time.Time, limit time.Duration) (time.Time, bool) {
	before := p.progress()
	at, err := p.c.pingSince(ctx, p.s, since, limit)
	netErr, ok := errors.AsType[net.Error](err)
	return at, ok && netErr.Timeout() && ctx.Err() == nil && p.progress() == before
}

// otherResponds reports whether any other server responds to a ping within limit.
func (p *pinger) otherResponds(ctx context.Context, limit time.Duration) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var pings sync.WaitGroup
	var responded atomic.Bool
	for _, s := range *p.c.servers.Load() {
		if s.address != p.s.address {
			pings.Go(func() {
				if _, err := p.c.pingSince(ctx, s, time.Now().Add(-limit), limit); err == nil {
					responded.Store(true)
					cancel()
				}
			})
		}
	}
	pings.Wait()
	return responded.Load()
}

// pingSince pings s, unless a ping after since has succeeded, so that the followers of a client share
// their pings. It returns the time at which the ping began.
func (c *Client) pingSince(ctx context.Context, s server, since time.Time, limit time.Duration) (time.Time, error) {
	s.rivals = nil // only this server's response counts
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	fresh := make(chan time.Time, 1)
	fresh <- time.Time{}
	stored, _ := c.lastPings.LoadOrStore(s.address, fresh)
	slot := stored.(chan time.Time)
	var last time.Time
	select {
	case last = <-slot:
		defer func() { slot <- last }()
	case <-ctx.Done():
		return began, ctx.Err()
	}
	if !last.After(since) {
		if err := c.ping(ctx, s); err != nil {
			return began, errors.Join(ctx.Err(), err)
		}
		last = began
	}
	return last, nil
}

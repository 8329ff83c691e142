package client

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"syscall"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// attempts decides where a request goes next. It goes to each server once, and then returns to those that it has left early.
type attempts struct {
	c       *Client
	policy  leavePolicy
	servers []server
	fixed   bool // the request must not go to any other server
	renews  bool // the request renews a session
	queue   netdial.Queue
	queued  int // the number of servers that are left in queue

	later      []laterAttempt
	reconnects int
	detour     detour
	// refused is set if a stranded node has refused the request. That node still serves local reads, so it stays
	// the current one until another has served the request.
	refused bool

	// A default read that was withheld from a learner is served by a node without a leader instead.
	mayBeStale, withheld bool
	leaderless           *server
}

type laterAttempt struct {
	server
	// stranded is set if the node had no leader. The request waits there unless a new connection leads to a better one.
	stranded bool
}

func (c *Client) newAttempts(ctx context.Context, r *request) attempts {
	servers, fixed := *c.servers.Load(), false
	if r.scope == firstSeed {
		servers, fixed = c.seeds[:1], true
	} else if r.only != nil {
		servers, fixed = []server{*r.only}, true
	}
	queue := netdial.NewQueue(len(servers), int(c.current.Load()), func(i int) string { return netdial.HostPort(&servers[i].base) })
	return attempts{
		c: c, policy: policyFor(ctx, r), servers: servers, fixed: fixed, renews: isRenewal(r.path),
		queue: queue, queued: len(servers), mayBeStale: r.defaultMode,
	}
}

// remain reports whether next may be called.
func (a *attempts) remain() bool { return a.queued > 0 || len(a.later) > 0 }

// next makes the next attempt, and returns its server and its result.
func (a *attempts) next(ctx context.Context, try func(server) (wrote bool, err error)) (s server, wrote bool, err error) {
	if a.queued == 0 {
		s = a.takeLater(ctx)
		a.c.startAt(s)
		wrote, err = try(s)
		return s, wrote, err
	}
	a.queued--
	at, wrote, err := a.queue.Try(func(at int, rivals netdial.Rivals) (bool, error) {
		s := a.servers[at]
		s.rivals, s.policy = rivals, a.policy
		if a.queue.HasReordered() {
			a.c.startAt(s)
		}
		return try(s)
	})
	s = a.servers[at]
	s.policy = a.policy
	return s, wrote, err
}

func (a *attempts) takeLater(ctx context.Context) server {
	next := a.later[0]
	a.later = a.later[1:]
	e := a.c.endpoint(next.server)
	use := e.useForRequests
	if a.renews {
		use = e.useForRenewals
	}
	if next.stranded && a.detour.next(ctx, e, use) == "" {
		next.policy = next.policy.patient()
	}
	return next.server
}

// served follows the attempt that has ended the request with a result.
func (a *attempts) served(s server) {
	if a.refused {
		a.c.startAt(s)
	}
}

// failed moves the client away from a server whose attempt has failed, and decides whether the request returns to it.
func (a *attempts) failed(s server, err error) {
	if s.conns != nil {
		return // A request that ran aside says nothing about the other connections.
	}
	if isHang(err) {
		a.c.startAt(s) // The current server may be one that refuses only this request.
	}
	apiErr, responded := errors.AsType[*Error](err)
	noLeader := errors.Is(err, command.ErrNoLeader)
	refused := responded && noLeader && apiErr.stranded
	if refused {
		a.refused = true
	} else {
		a.c.skipServer(s)
	}

	_, withheld := errors.AsType[withheldError](err)
	dial, ok := errors.AsType[*net.OpError](err)
	undialed := ok && dial.Op == "dial" // On a congested link, open connections still work.
	silent := !responded && !withheld && !undialed
	if silent || (noLeader && !apiErr.stranded) {
		a.c.endpoint(s).discard(discardInterval)
	}

	if a.fixed {
		return
	}
	a.planStaleRead(s, withheld, noLeader || errors.Is(err, errStranded))
	if !undialed { // a dial has tried all addresses of the name
		a.addResolved()
	}
	_, broken := errors.AsType[connectionError](err)
	closed := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) // as by a load balancer that has dropped the node
	switch {
	case errors.Is(err, errStranded), refused && s.policy.mayRefuse:
		// The request waits for a leader at only one node of a name, after it has tried the others.
		a.later = slices.DeleteFunc(a.later, func(l laterAttempt) bool { return l.stranded && l.address == s.address })
		a.later = append(a.later, laterAttempt{s, true})
	case broken && a.reconnects < maxReconnects, closed && a.reconnects == 0:
		a.later = append(a.later, laterAttempt{server: s})
	case isHang(err) && s.policy.limit < silenceLimit: // The server may only be distant, and the only one with the keys.
		s.policy = s.policy.patient()
		a.later = append(a.later, laterAttempt{server: s})
	default:
		return
	}
	a.reconnects++
}

// planStaleRead adds the attempt that stands in for a withheld one, as soon as both kinds of server are known.
func (a *attempts) planStaleRead(s server, withheld, leaderless bool) {
	a.withheld = a.withheld || withheld
	if leaderless {
		a.leaderless = &s
	}
	if a.mayBeStale && a.withheld && a.leaderless != nil {
		standIn := *a.leaderless
		standIn.stale, standIn.policy = true, standIn.policy.patient()
		a.later = slices.Insert(a.later, 0, laterAttempt{server: standIn})
		a.mayBeStale = false
	}
}

// addResolved adds the servers that a lookup has found during the request.
func (a *attempts) addResolved() {
	for _, s := range *a.c.servers.Load() {
		if s.nth > 0 && !slices.ContainsFunc(a.servers, s.is) {
			s.policy = a.policy
			a.servers = append(slices.Clip(a.servers), s)
			a.later = append(a.later, laterAttempt{server: s})
		}
	}
}

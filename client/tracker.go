package client

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// StalenessLimit is the staleness above which a node counts as cut off. It is well above the
	// staleness of an idle edge behind a relay.
	StalenessLimit = 10 * time.Second
	// checkInterval is the longest time for which a tracker waits at a node without checking it.
	checkInterval = 15 * time.Second
	// probeTimeout limits the time that a server has to state its staleness.
	probeTimeout = 5 * time.Second
	// searchInterval is the pause after a search that has found no fresher server.
	searchInterval = 5 * time.Second
)

// errMoved ends a stream or a read because the client has moved to another server.
var errMoved = errors.New("the client has moved to another server")

// tracker decides for a cache, a watch, a lock or a call of Follow whether its node is stale, moves
// the client to a fresher server, and reports to Config.OnHealth. Its user passes it the result of
// each attempt, from one goroutine at a time, and must call close.
type tracker struct {
	c *Client
	// prefix and held describe the followed keys. Only a server that serves them is worth moving to.
	prefix string
	held   bool
	// awaited is the next revision of a watch that waits for an edge's replay, and otherwise 0.
	awaited uint64

	failures   int  // consecutive
	stale      bool // the last response that was used came from a stale node
	nextSearch time.Time
	detour     detour // of the current request
	stopSurvey func() // nil until the survey has started
}

// newTracker returns a tracker of the keys that are read with the given prefix and query.
func (c *Client) newTracker(prefix string, q query) *tracker {
	return &tracker{c: c, prefix: prefix, held: q.Has("held")}
}

// isStale reports whether a response comes from a node that counts as cut off.
func (m Meta) isStale() bool {
	return m.Node != "" && (!m.StalenessKnown || m.Staleness > StalenessLimit)
}

// freshAsOf returns a time before which all acknowledged writes are included in the response to a
// request that was sent at the given time. It returns zero if the staleness is unknown.
func (m Meta) freshAsOf(sent time.Time) time.Time {
	if !m.StalenessKnown {
		return time.Time{}
	}
	// The node measured its staleness at an unknown time after the request was sent.
	return sent.Add(-m.Staleness)
}

// succeeded records that the tracker has used a response.
func (f *tracker) succeeded(m Meta) {
	f.failures, f.detour, f.stale = 0, detour{}, m.isStale()
	if f.stopSurvey == nil && len(*f.c.servers.Load()) > 1 && f.c.cluster.isKnown() {
		ctx, cancel := context.WithCancel(context.Background())
		var survey sync.WaitGroup
		survey.Go(func() { f.survey(ctx) })
		f.stopSurvey = func() { cancel(); survey.Wait() }
	}
	h := FollowerHealth{Stale: f.stale, Meta: m}
	if f.stale {
		h.OtherCluster = strings.Join(f.c.otherClusterAddresses(), ",")
	}
	f.c.health.set(f, h)
}

// failed records an attempt that will be retried. It reports a single failure only if that was a
// timeout, because an immediate retry usually repairs a broken connection.
func (f *tracker) failed(err error) {
	f.failures++
	if f.failures > 1 || errors.Is(err, context.DeadlineExceeded) {
		if e, ok := errors.AsType[*Error](err); ok && e.unreached != nil && f.c.isStrangersRefusal(e) {
			err = siteDownError{e}
		}
		f.c.health.set(f, FollowerHealth{Err: err})
	}
}

// close ends the tracker's survey, and withdraws its problem, if it has one.
func (f *tracker) close() {
	if f.stopSurvey != nil {
		f.stopSurvey()
	}
	f.c.health.forget(f)
}

// leavesStale moves the client to a fresher node if m comes from a stale or stranded one, and reports whether it did.
func (f *tracker) leavesStale(ctx context.Context, m Meta) bool {
	if (!m.isStale() && !m.stranded) || time.Now().Before(f.nextSearch) {
		f.detour = detour{}
		return false
	}
	servers := *f.c.servers.Load()
	own := slices.IndexFunc(servers, server{serverID: serverID{m.Address, m.nth}}.is)
	// Try the same address first, because a load balancer may have a fresher node behind it.
	if own >= 0 && f.awaited == 0 {
		e := f.c.endpoint(servers[own])
		if node := f.detour.next(ctx, e, e.useForRequests); node != "" && node != m.Node {
			return true
		}
	}
	best := f.freshest(ctx, servers, own, m)
	// The pause also follows a move, in case the tracker's own requests fail at the new server.
	f.nextSearch = time.Now().Add(searchInterval)
	if best >= 0 {
		f.c.startAt(servers[best])
	}
	return best >= 0
}

// freshest returns the index of a better server than own, which has sent m, or -1. It takes the first server that is not stale,
// or else the one with the highest revision. The probe of a server of another cluster fails; see followedCluster.
func (f *tracker) freshest(ctx context.Context, servers []server, own int, m Meta) int {
	var probes sync.WaitGroup
	defer probes.Wait()
	// A server that hangs must not use up the time that the caller has for the stale one.
	ctx, cancel := context.WithTimeout(ctx, shareOfDeadline(ctx, 4, probeTimeout))
	defer cancel()
	responses := make([]chan Meta, len(servers))
	for i, s := range servers {
		responses[i] = make(chan Meta, 1)
		probes.Go(func() {
			defer close(responses[i])
			if i == own {
				return
			}
			// Rules with {site} can hide the keys from the token at another site.
			if other, err := f.probeCandidate(ctx, s); err == nil && (m.Filtered || !other.Filtered) {
				responses[i] <- other
			}
		})
	}
	best, applied := -1, m.Applied
	for i := range servers {
		other, responded := <-responses[i]
		current := responded && !other.isStale() && !other.stranded
		if current && (other.KnownLeader || m.isStale()) {
			return i
		}
		if m.isStale() && other.Applied > applied {
			best, applied = i, other.Applied
		}
	}
	return best
}

// probe returns the revision and the staleness with which s serves the followed keys.
func (f *tracker) probe(ctx context.Context, s server) (Meta, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	a, err := f.c.doRead(ctx, f.probeRequest(s), new([]string))
	if errors.Is(err, command.ErrKeyNotFound) {
		err = nil
	}
	return a.meta, err
}

// probeCandidate is like probe. For a watch that waits for a replay, it asks for the next changes instead,
// because the other edges of the site have fresh values too, and usually lack the same changes.
func (f *tracker) probeCandidate(ctx context.Context, s server) (Meta, error) {
	if f.awaited == 0 {
		return f.probe(ctx, s)
	}
	r := f.probeRequest(s)
	r.path = "/v1/changes/" + f.prefix
	r.query.Del("keys")
	r.query.SetNonZero("from", f.awaited)
	a, err := f.c.doRead(ctx, r, new(changeList))
	return a.meta, err
}

// probeRequest returns the smallest read of the followed keys at s.
func (f *tracker) probeRequest(s server) request {
	r := request{method: http.MethodGet, path: "/v1/kv/" + f.prefix, query: "keys=&limit=1&stale=", only: &s, isProbe: true}
	if f.held {
		r.query.Set("held", "")
	}
	return r
}

// needsProbes reports whether anything depends on the staleness of the tracker's node. If not, a
// tracker whose responses do not state it need not probe the node.
func (f *tracker) needsProbes() bool {
	return f.c.health.report != nil || len(*f.c.servers.Load()) > 1
}

// needsReplica reports whether a read with the query q failed only because the node's default
// consistency mode, or a revision that the client has seen, needs a leader. A tracker then reads the node's replica instead.
func needsReplica(q query, err error) bool {
	return isDefaultMode(q) && (errors.Is(err, command.ErrNoLeader) || errors.Is(err, command.ErrPaused))
}

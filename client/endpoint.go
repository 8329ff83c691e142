package client

import (
	"cmp"
	"crypto/x509"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
)

const (
	// discardInterval is the least time between two failures that discard a server's connections.
	discardInterval = 2 * time.Second
	// spareLife is how long the connection of a successful check stays open.
	spareLife = 10 * time.Second
	// maxRoundTripSample is the size of the largest exchange whose duration counts as a round trip.
	maxRoundTripSample = 4 << 10
)

// endpoint holds the plain connections to one server, and what all requests to it know about the link.
//
// A check runs aside, on a connection of its own, so that it neither occupies nor closes those of the requests. The connection
// of the last successful check is the spare. It is known to lead to a working node, so it replaces the others when those fail.
type endpoint struct {
	c *Client
	s server
	// Renewals of sessions have their own connections. If an upload took theirs, they would need a handshake
	// on a link that the upload has filled.
	pool, renewals atomic.Pointer[http.Client]
	// search holds the result of the last call of reconnect. It is empty during a call.
	search chan searchResult

	lastSample atomic.Int64              // see noteRoundTrip
	estimate   atomic.Int64              // of the round trip
	responded  atomic.Pointer[time.Time] // when the last plain response began

	certificate atomic.Pointer[x509.Certificate] // see Client.certificateOf

	mu         sync.Mutex
	spare      *http.Client // may be nil; guarded by mu
	spareTimer *time.Timer  // closes the spare; guarded by mu
	discarded  time.Time    // guarded by mu
	pings      pingHistory  // guarded by mu
}

// endpoint returns the endpoint of s.
func (c *Client) endpoint(s server) *endpoint {
	known, ok := c.endpoints.Load(s.serverID)
	if !ok {
		e := &endpoint{c: c, s: server{serverID: s.serverID, base: s.base}, search: make(chan searchResult, 1)}
		e.search <- searchResult{}
		e.pings.nodes = map[string]time.Time{}
		for _, pool := range []*atomic.Pointer[http.Client]{&e.pool, &e.renewals} {
			pool.Store(c.cfg.HTTP)
			if c.cfg.HTTP == nil {
				pool.Store(c.httpClient(e.s))
			}
		}
		known, _ = c.endpoints.LoadOrStore(s.serverID, e)
	}
	return known.(*endpoint)
}

// closeIdle closes the idle connections of the requests.
func (e *endpoint) closeIdle() {
	e.pool.Load().CloseIdleConnections()
	e.renewals.Load().CloseIdleConnections()
}

// noteRoundTrip records the duration of a short exchange. The estimate is the shorter of the last two, so that one
// outage or election does not delay the next failover.
func (e *endpoint) noteRoundTrip(took time.Duration) {
	previous := e.lastSample.Swap(int64(took))
	e.estimate.Store(min(int64(took), cmp.Or(previous, int64(took))))
}

// roundTrip returns the measured round trip, or 0.
func (e *endpoint) roundTrip() time.Duration { return time.Duration(e.estimate.Load()) }

// roundTrip returns the longest round trip to any server. It stands in for that to a server which the client has not used yet.
func (c *Client) roundTrip() (longest time.Duration) {
	for _, e := range c.endpoints.Range {
		longest = max(longest, e.(*endpoint).roundTrip())
	}
	return longest
}

// aside returns the server for a request on a new connection. The caller must call release.
func (e *endpoint) aside() server {
	s := e.s
	s.conns = e.c.httpClient(s)
	return s
}

// release ends a request that ran aside. Its connection becomes the spare if keep is set, and is closed otherwise.
func (e *endpoint) release(s server, keep bool) {
	if s.conns == e.c.cfg.HTTP {
		return // The connections of a custom RoundTripper cannot be told apart.
	}
	if !keep {
		s.conns.CloseIdleConnections() // also ends a dial
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.closeSpare()
	e.spare = s.conns
	e.spareTimer = time.AfterFunc(spareLife, s.conns.CloseIdleConnections)
}

// useForRequests is like release, but later requests use the connection at once.
func (e *endpoint) useForRequests(s server) {
	e.release(s, true)
	e.discard(0)
}

// useForRenewals is like release, but later renewals use the connection at once.
func (e *endpoint) useForRenewals(s server) {
	e.renewals.Swap(s.conns).CloseIdleConnections()
	e.c.shared.discard(e.s)
}

// takeSpare returns the spare, which the caller then owns, or nil. e.mu must be held.
func (e *endpoint) takeSpare() *http.Client {
	spare := e.spare
	if spare != nil {
		e.spareTimer.Stop()
	}
	e.spare = nil
	return spare
}

// closeSpare closes the spare. e.mu must be held.
func (e *endpoint) closeSpare() {
	if spare := e.takeSpare(); spare != nil {
		spare.CloseIdleConnections()
	}
}

// close closes the idle plain connections.
func (e *endpoint) close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.closeSpare()
	e.closeIdle()
}

// discard makes later requests use the spare or new connections, unless that was done within the given time.
func (e *endpoint) discard(unlessWithin time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Since(e.discarded) < unlessWithin {
		return
	}
	e.discarded = time.Now()
	e.closeIdle()
	e.pool.Store(cmp.Or(e.takeSpare(), e.pool.Load()))
	e.c.shared.discard(e.s)
}

// discardIfSilent follows a request whose deadline has expired after the given time. It closes the idle plain connections
// unless one has just worked. A short deadline also expires at a busy node or on a slow link, which new handshakes would
// only make slower. Shared connections make that decision themselves.
func (e *endpoint) discardIfSilent(waited time.Duration) {
	last := e.responded.Load()
	if last != nil && time.Since(*last) > heartbeat.Interval && waited >= 3*e.roundTrip() {
		e.closeIdle()
	}
}

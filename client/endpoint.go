package client

import (
	"context"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
)

const (
	// pingTimeout limits a health check.
	pingTimeout = 5 * time.Second
	// pingAgainAfter is how long a health check may take, beyond the usual, before another one tries a new connection.
	pingAgainAfter = 400 * time.Millisecond
	// discardInterval is the least time between two failures that discard a server's connections.
	discardInterval = 2 * time.Second
	// maxReconnects is how many new connections the client opens to one address, in the hope that
	// a load balancer sends one of them to a working node.
	maxReconnects = 5
	// outageMemory is how long the client remembers that those connections have not helped.
	outageMemory = time.Minute
)

// endpoint holds the plain connections to one server, and the health checks that all requests to it share.
type endpoint struct {
	c    *Client
	s    server
	http *http.Client
	// search holds the result of the last call of reconnect. It is empty during a call.
	search chan searchResult

	handshake atomic.Int64              // the duration of the last TLS handshake
	responded atomic.Pointer[time.Time] // when the last plain response began

	certificate atomic.Pointer[x509.Certificate] // see Client.certificateOf

	mu        sync.Mutex
	discarded time.Time  // guarded by mu
	pinged    time.Time  // when the latest ping began; guarded by mu
	pinging   int        // the number of pings in progress; guarded by mu
	answered  pingResult // the last ping that got a response; guarded by mu
}

// pingResult describes the response to a health check.
type pingResult struct {
	began time.Time
	took  time.Duration
	// beats is set if the route lets heartbeats through, and blocked if it does not. An older node sets neither.
	beats, blocked bool
}

type searchResult struct {
	node  string
	ended time.Time
}

// endpoint returns the endpoint of s.
func (c *Client) endpoint(s server) *endpoint {
	e, ok := c.endpoints.Load(s.serverID)
	if !ok {
		s = server{serverID: s.serverID, base: s.base}
		search := make(chan searchResult, 1)
		search <- searchResult{}
		e, _ = c.endpoints.LoadOrStore(s.serverID, &endpoint{c: c, s: s, http: c.httpClient(s), search: search})
	}
	return e.(*endpoint)
}

// discard makes later requests use new connections, unless that was done within the given time.
func (e *endpoint) discard(unlessWithin time.Duration) {
	e.mu.Lock()
	due := time.Since(e.discarded) >= unlessWithin
	if due {
		e.discarded = time.Now()
	}
	e.mu.Unlock()
	if due {
		e.http.CloseIdleConnections()
		e.c.shared.discard(e.s)
	}
}

// discardIfSilent closes the idle plain connections unless one has just worked. A short deadline also expires at a
// busy node, which new handshakes would only make slower. Shared connections make that decision themselves.
func (e *endpoint) discardIfSilent() {
	if last := e.responded.Load(); last != nil && time.Since(*last) > heartbeat.Interval {
		e.http.CloseIdleConnections()
	}
}

// slowness returns by how much heartbeats may be later than the limits allow, because the link is slow.
func (e *endpoint) slowness() time.Duration {
	return max(time.Duration(e.handshake.Load())-heartbeat.Interval/2, 0)
}

// lastAnswer returns the last successful ping, or the zero value.
func (e *endpoint) lastAnswer() pingResult {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.answered
}

// answerSince returns the last successful ping, and whether it began at or after the given time. If not, it
// starts a ping in the background when one is due. suspect is set if a connection to this server is silent.
func (e *endpoint) answerSince(ctx context.Context, since time.Time, suspect bool, background *sync.WaitGroup) (last pingResult, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.answered.began.Before(since) {
		return e.answered, true
	}
	if time.Since(e.pinged) < time.Duration(max(e.pinging, 1))*pingAgainAfter+2*e.answered.took {
		return e.answered, false
	}
	// Without heartbeats, pings are routine. Otherwise the idle connections are as suspect as the silent one.
	routine := e.pinging == 0 && (!suspect || !e.answered.began.IsZero() && !e.answered.beats)
	e.pinged = time.Now()
	e.pinging++
	background.Go(func() {
		if !routine {
			e.discard(0)
		}
		result, err := e.c.ping(ctx, e.s, pingTimeout)
		e.mu.Lock()
		defer e.mu.Unlock()
		e.pinging--
		if err == nil && result.began.After(e.answered.began) {
			e.answered = result
		}
	})
	return e.answered, false
}

// ping sends a health check to s. Long requests ping first, so that they neither wait for minutes on a
// server that hangs nor upload a snapshot file to a server that is not Holdfast.
func (c *Client) ping(ctx context.Context, s server, timeout time.Duration) (pingResult, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var beats atomic.Bool
	began := time.Now()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{Got1xxResponse: func(int, textproto.MIMEHeader) error {
		beats.Store(true)
		return nil
	}})
	meta, err := c.readHeaders(ctx, s, getRequest("/healthz"))
	if apiErr, ok := errors.AsType[*Error](err); ok && !apiErr.foreign && !apiErr.fromProxy() {
		err = nil // Even an error response shows that the node is alive.
	}
	return pingResult{began: began, took: time.Since(began), beats: beats.Load(), blocked: meta.noHeartbeats}, err
}

// reconnect looks for a node with a leader at the endpoint's address, on new connections. It returns the node's
// name, or "", and leaves the connection for the next request. Concurrent callers share a search, and
// later searches during the same outage are rare and short.
func (e *endpoint) reconnect(ctx context.Context) (node string) {
	asked := time.Now()
	var last searchResult
	select {
	case last = <-e.search:
		defer func() { e.search <- last }()
	case <-ctx.Done():
		return ""
	}
	tries := maxReconnects
	switch age := time.Since(last.ended); {
	case last.ended.After(asked), last.node == "" && age < searchInterval:
		return last.node
	case last.node == "" && age < outageMemory:
		tries = 1
	}
	limited, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for ; tries > 0 && node == ""; tries-- {
		e.discard(0)
		node = e.readyNode(limited)
	}
	if ctx.Err() == nil {
		last = searchResult{node, time.Now()}
	}
	return node
}

// readyNode returns the name of the responding node if that is ready and has a leader, and otherwise "".
func (e *endpoint) readyNode(ctx context.Context) string {
	meta, _ := e.c.readHeaders(ctx, e.s, request{method: http.MethodGet, path: "/readyz", query: "strict="}) // an error has no name
	return meta.Node
}

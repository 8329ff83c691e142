package client

import (
	"cmp"
	"context"
	"errors"
	"net/http/httptrace"
	"net/textproto"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
)

const (
	// pingTimeout is how long all pings may go unanswered on a fast link before a tracker reports that.
	pingTimeout = 5 * time.Second
	// pingAgainAfter is how long a ping may take, beyond its round trips, before another one tries a new connection.
	// It doubles with each ping that gets no response, up to pingInterval.
	pingAgainAfter = 100 * time.Millisecond
	// pingSharing is the age up to which a ping also serves a request that has only just become suspect.
	pingSharing = 250 * time.Millisecond
)

// pingHistory holds the pings of one server, which all requests to it share.
type pingHistory struct {
	next       time.Time            // no ping begins before this time
	unanswered int                  // the number of recent pings without a response
	last       pingResult           // the last ping that got a response
	nodes      map[string]time.Time // when each node behind the address has last responded
}

// pingResult describes the response to a health check.
type pingResult struct {
	began, ended time.Time
	// beats is set if the route lets heartbeats through, and blocked if it says that it does not.
	beats, blocked bool
	node           string // empty if the heartbeat does not state it
}

// isRoutine reports whether the route has no heartbeats, so that the next ping is no sign of trouble.
func (p pingResult) isRoutine() bool { return !p.ended.IsZero() && !p.beats }

// answers reports whether the ping began at about the given time, or later.
func (p pingResult) answers(since time.Time) bool { return !p.began.Before(since.Add(-pingSharing)) }

// lastPing returns the last successful ping, or the zero value.
func (e *endpoint) lastPing() pingResult {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.pings.last
}

// lastPingOf returns when the named node has last answered a ping, or the zero time.
func (e *endpoint) lastPingOf(node string) time.Time {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.pings.nodes[node]
}

// pingIfDue starts a ping in the background, unless an earlier one is too recent.
func (e *endpoint) pingIfDue(ctx context.Context, background *sync.WaitGroup) {
	e.mu.Lock()
	defer e.mu.Unlock()
	h := &e.pings
	if time.Now().Before(h.next) {
		return
	}
	if time.Since(h.next) > pingTimeout {
		h.unanswered = 0
	}
	routine := h.unanswered == 0 && h.last.isRoutine()
	backoff, allowance := min(pingAgainAfter<<min(h.unanswered, 8), pingInterval), 3*e.roundTrip()
	if !h.last.isRoutine() { // A client that only watches has not measured the link for a long time.
		allowance = min(allowance, 4*backoff)
	}
	h.next = time.Now().Add(backoff + allowance)
	h.unanswered++

	// A routine ping needs no new connection. On a fast link it borrows one, which then delays no request.
	s := e.s
	if !routine {
		s = e.aside()
	} else if e.roundTrip() > pingAgainAfter {
		s.conns = cmp.Or(e.takeSpare(), e.c.httpClient(s))
	}
	background.Go(func() {
		result, err := e.c.ping(ctx, s, 2*pingTimeout)
		if s.conns != nil {
			e.release(s, err == nil)
		}
		if err == nil {
			e.notePing(result, routine)
		}
	})
}

// notePing records a ping that got a response.
func (e *endpoint) notePing(result pingResult, routine bool) {
	// A ping on a new connection takes several round trips, so it can only lower the estimate.
	if took := result.ended.Sub(result.began); routine || took < e.roundTrip() {
		e.noteRoundTrip(took)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	h := &e.pings
	h.unanswered, h.next = 0, result.began.Add(pingSharing+3*e.roundTrip())
	if result.node != "" {
		h.nodes[result.node] = result.ended
	}
	if result.began.After(h.last.began) {
		h.last = result
	}
}

// ping sends a health check to s. Long requests ping first, so that they neither wait for minutes on a
// server that hangs nor upload a snapshot file to a server that is not Holdfast.
func (c *Client) ping(ctx context.Context, s server, timeout time.Duration) (pingResult, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var heard atomic.Value // the node's name
	began := time.Now()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{Got1xxResponse: func(_ int, h textproto.MIMEHeader) error {
		heard.Store(h.Get(heartbeat.HeaderNode))
		return nil
	}})
	meta, err := c.readHeaders(ctx, s, getRequest("/healthz"))
	if apiErr, ok := errors.AsType[*Error](err); ok && !apiErr.foreign && !apiErr.fromProxy() {
		err = nil // Even an error response shows that the node is alive.
	}
	node, beats := heard.Load().(string)
	return pingResult{began: began, ended: time.Now(), beats: beats, blocked: meta.noHeartbeats, node: node}, err
}

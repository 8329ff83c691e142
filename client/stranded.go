package client

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// A stranded node is alive, but has lost its leader; see package heartbeat. The client leaves it if another node has one.

const (
	// maxReconnects is how many new connections the client opens to one address, in the hope that
	// a load balancer sends one of them to a working node.
	maxReconnects = 5
	// laterReconnects replaces it if those have not helped. With one, a balancer that alternates could always choose wrongly.
	laterReconnects = 2
	// maxRepeats limits the retries of a request at a load balancer that has both stranded and working nodes.
	maxRepeats = 3 * maxReconnects
	// outageMemory is how long the client remembers that those connections have not helped.
	outageMemory = time.Minute
	// strandedPoll is how often a monitor looks whether the node is stranded.
	strandedPoll = 200 * time.Millisecond
)

type searchResult struct {
	node  string
	ended time.Time
}

// leavesStranded reports whether the request's node stays stranded while another has a leader.
func (m *monitor) leavesStranded(ctx context.Context) bool {
	// The delay lets a refusal arrive, after which the outcome of a write is known.
	return m.findsReadyNode(ctx) && retry.Sleep(ctx, strandedPoll) && m.pulse.Stranded.Load() && !m.responded.Load()
}

// findsReadyNode reports whether any address leads to a node that has a leader.
func (m *monitor) findsReadyNode(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	var searches sync.WaitGroup
	var found atomic.Bool
	for _, s := range *m.c.servers.Load() {
		searches.Go(func() {
			var node string
			if m.own.s.is(s) {
				node = m.own.reconnect(ctx, m.own.useForRequests)
			} else {
				node = m.c.readyNode(ctx, s)
			}
			if node != "" {
				found.Store(true)
				cancel()
			}
		})
	}
	searches.Wait()
	return found.Load()
}

// detour tracks the retries of a request that a load balancer has sent to a stranded node. The zero value is ready to use.
type detour struct {
	repeats int
	last    time.Time // when the last retry began
	node    string    // the result of the last search
}

// next prepares the connections of e for a retry. It returns the name of a working node behind that address, or "" if
// it has found none or the retries are used up.
//
// The first retry uses the connection on which reconnect has found that node, which is enough for a TCP load balancer.
// A round-robin HTTP proxy, however, sends the request after that search to the next node, which may be stranded.
// Each search is therefore followed by several retries, the later ones on new connections.
func (d *detour) next(ctx context.Context, e *endpoint, use func(server)) (node string) {
	switch {
	case d.repeats == maxRepeats:
		return ""
	case d.repeats%maxReconnects == 0:
		d.node = e.reconnect(ctx, use)
	default:
		e.discard(time.Since(d.last)) // unless a concurrent request has done so
	}
	if d.node != "" {
		d.repeats, d.last = d.repeats+1, time.Now()
	}
	return d.node
}

// reconnect looks for a node with a leader at the endpoint's address, on new connections. It returns the node's
// name, or "", and passes the connection to use. Concurrent callers share a search, and
// later searches during the same outage are rare and short.
func (e *endpoint) reconnect(ctx context.Context, use func(server)) (node string) {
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
		tries = laterReconnects
	}
	limited, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for ; tries > 0 && node == ""; tries-- {
		s := e.aside()
		node = e.c.readyNode(limited, s)
		if node != "" {
			use(s)
		} else {
			e.release(s, false)
		}
	}
	if ctx.Err() == nil {
		last = searchResult{node, time.Now()}
	}
	return node
}

// readyNode returns the name of the responding node if that is ready and has a leader, and otherwise "".
func (c *Client) readyNode(ctx context.Context, s server) string {
	meta, _ := c.readHeaders(ctx, s, request{method: http.MethodGet, path: "/readyz", query: "strict="}) // an error has no name
	return meta.Node
}

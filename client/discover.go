package client

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// discoverInterval is how often Discover ranks the servers again while the membership is unchanged.
// readyTimeout limits the readiness check of one server.
const (
	discoverInterval = 30 * time.Second
	readyTimeout     = 2 * time.Second
)

// Discover keeps the client's list of servers in sync with the cluster's membership. It blocks
// until ctx is done and then returns the context's cause, so run it in its own goroutine:
//
//	go func() { log.Print("discovery has ended: ", c.Discover(ctx)) }()
//
// Ready servers come first in the list, in order of response time, followed by the other members.
// Configured addresses that match no member come last. Discover updates the list soon after the
// membership changes, and otherwise about every 30 seconds. It retries failed requests, but
// returns an error that a retry cannot fix, such as [ErrForbidden].
//
// Any member may then get the client's token, so do not use Discover with a management token.
//
// A client that uses TLS adds only the members that advertise an https address (--advertise-http).
//
// While an edge responds to Discover, the client uses only the configured addresses. An edge site
// often has no route to the client ports of the members.
func (c *Client) Discover(ctx context.Context) error {
	var index uint64
	for {
		sites, meta, err := c.sitesSince(ctx, index)
		if err == nil {
			index = meta.Index
			if meta.Edge {
				sites = nil
			}
			if found := c.sortByLatency(ctx, sites); len(found) > 0 || !slices.Equal(c.Servers(), c.Addresses()) {
				c.setServers(found)
			}
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if IsRejected(err) || (index == 0 && isMisconfigured(err)) {
			return err
		}
		if err != nil {
			retry.Sleep(ctx, minRetryDelay)
		}
	}
}

// Servers returns the addresses of the servers in failover order. These are the configured
// addresses, unless [Client.Discover] has updated the list.
func (c *Client) Servers() []string { return addresses(*c.servers.Load()) }

// sitesSince is like Sites, but blocks until the sites change after index or discoverInterval has
// passed. It does not block if index is zero.
func (c *Client) sitesSince(ctx context.Context, index uint64) ([]command.Site, Meta, error) {
	r := getRequest("/v1/sites")
	if index > 0 {
		r.query = param("index", strconv.FormatUint(index, 10)).and(param("wait", discoverInterval.String()))
		r.wait = withJitter(discoverInterval)
	}
	return call[[]command.Site](ctx, c, r)
}

// sortByLatency returns the usable servers of all sites. Ready servers come first, ordered by the latency
// of their readiness check.
func (c *Client) sortByLatency(ctx context.Context, sites []command.Site) []server {
	type candidate struct {
		server
		took time.Duration
	}
	var (
		mu  sync.Mutex
		all []candidate
		wg  sync.WaitGroup
	)
	for _, site := range sites {
		for _, sv := range site.Servers {
			address, allowed := c.given.Advertised(sv.HTTP)
			base, err := c.given.URL(address)
			if err != nil || !allowed {
				continue
			}
			s := server{address: sv.HTTP, base: base}
			wg.Go(func() {
				took := c.readyLatency(ctx, s)
				mu.Lock()
				defer mu.Unlock()
				all = append(all, candidate{s, took})
			})
		}
	}
	wg.Wait()
	slices.SortFunc(all, func(a, b candidate) int { return cmp.Compare(a.took, b.took) })
	servers := make([]server, len(all))
	for i := range all {
		servers[i] = all[i].server
	}
	return servers
}

// readyLatency returns the latency of a readiness check of s, or one hour if the check fails.
func (c *Client) readyLatency(ctx context.Context, s server) time.Duration {
	const never = time.Hour
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	// Measure the second request, because the first includes connection setup.
	took := never
	for range 2 {
		began := time.Now()
		res, _, err := c.send(ctx, s, getRequest("/readyz"), nil)
		if err != nil {
			return never
		}
		_ = res.Body.Close()
		took = time.Since(began)
	}
	return took
}

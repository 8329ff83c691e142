package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// errOtherCluster is the error of an attempt at a server that the client's trackers must not use.
var errOtherCluster = errors.New("the node belongs to another cluster, not the one that this client follows")

// followedCluster keeps a client's trackers with the cluster that first served one of them. They
// change to another cluster only if it replaces that one at one of its addresses, as after a rebuild.
type followedCluster struct {
	// surveyor has an element while a tracker runs a survey.
	surveyor chan struct{}

	mu        sync.Mutex
	id        string                    // empty until a node has stated it; guarded by mu
	addresses map[string]addressCluster // guarded by mu
}

// addressCluster is what the client knows about the cluster at one address.
type addressCluster struct {
	last     string // the cluster in the last response
	followed string // the last cluster at this address that the client has followed
}

// isOther reports whether the address belongs to neither the cluster id nor a replacement of it.
func (a addressCluster) isOther(id string) bool {
	return a.last != "" && a.last != id && (a.followed == "" || a.followed == a.last)
}

// note records the cluster in a response, and returns errOtherCluster if trackers must not use the
// response. Otherwise, if follow is set, that cluster is the followed one from now on.
func (fc *followedCluster) note(m Meta, follow bool) error {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	a := fc.addresses[m.Address]
	defer func() { fc.addresses[m.Address] = a }()
	a.last = m.cluster
	if a.last == "" {
		return nil
	}
	if fc.id != "" && a.isOther(fc.id) {
		return errOtherCluster
	}
	if follow {
		fc.id = a.last
	}
	if a.last == fc.id {
		a.followed = fc.id
	}
	return nil
}

// isKnown reports whether a node has stated the followed cluster.
func (fc *followedCluster) isKnown() bool {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	return fc.id != ""
}

// state reports whether an address has ever served a followed cluster, and whether it belongs to
// another cluster now.
func (fc *followedCluster) state(address string) (served, other bool) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	a := fc.addresses[address]
	return a.followed != "", a.isOther(fc.id)
}

// skips reports whether no request may go to s. That needs a survey, which notices when s joins the
// followed cluster.
func (fc *followedCluster) skips(s server) bool {
	if len(fc.surveyor) == 0 {
		return false
	}
	_, other := fc.state(s.address)
	return other
}

// otherClusterAddresses returns the addresses that are known to belong to another cluster.
func (c *Client) otherClusterAddresses() (others []string) {
	for _, address := range c.Servers() {
		if _, other := c.cluster.state(address); other {
			others = append(others, address)
		}
	}
	return others
}

// survey finds out the cluster of each server until ctx is done. Only a client that has seen an
// address before a rebuild can tell the rebuilt cluster from an unrelated one. The trackers of a
// client take turns, so that only one of them sends requests.
func (f *tracker) survey(ctx context.Context) {
	select {
	case f.c.cluster.surveyor <- struct{}{}:
		defer func() { <-f.c.cluster.surveyor }()
	case <-ctx.Done():
		return
	}
	var refused sync.Map // repeating these requests would only fill audit logs
	for active := true; active; active = retry.Sleep(ctx, checkInterval) {
		var requests sync.WaitGroup
		for _, s := range *f.c.servers.Load() {
			served, other := f.c.cluster.state(s.address)
			if _, skip := refused.Load(s.address); other || (!served && !skip) {
				requests.Go(func() {
					e := f.c.endpoint(s)
					s := e.aside()
					defer e.release(s, false)
					if IsRejected(f.c.identify(ctx, s, f.probeRequest(s), false)) {
						refused.Store(s.address, true)
					}
				})
			}
		}
		requests.Wait()
	}
}

// checkCluster returns an error unless s may get a request of the lock on key. A lock must know the
// cluster in advance, because it writes. That costs one read for each address in the life of a client.
func (c *Client) checkCluster(ctx context.Context, s server, key string) error {
	if len(*c.servers.Load()) == 1 {
		return nil
	}
	if served, other := c.cluster.state(s.address); served && !other {
		return nil
	}
	path, err := keyPath("/v1/kv/", "key", key)
	if err != nil {
		return err
	}
	// The holder reads the key in the same way, and other reads of one key do not state the cluster.
	return c.identify(ctx, s, request{method: http.MethodGet, path: path, query: "consistent="}, true)
}

// identify sends the read r to s, and passes the response to followedCluster.note. Unlike probe, it
// affects neither the client's current server, nor its login, nor the revision that it has seen.
func (c *Client) identify(ctx context.Context, s server, r request, follow bool) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	meta, err := c.readHeaders(ctx, s, r)
	if err != nil {
		return err
	}
	return c.cluster.note(meta, follow)
}

// readHeaders sends the read r to s, and returns the metadata of the response, also for a missing key.
func (c *Client) readHeaders(ctx context.Context, s server, r request) (Meta, error) {
	res, _, err := c.sendOnce(ctx, s, r, nil)
	if missing := notFoundMeta(err); missing != nil {
		return *missing, nil
	} else if err != nil {
		return Meta{}, err
	}
	defer func() { _ = res.Body.Close() }()
	_, _ = io.CopyN(io.Discard, res.Body, max(0, min(res.ContentLength, maxErrorBody))) // keeps the connection
	return parseMeta(s, res.Header), nil
}

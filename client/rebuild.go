package client

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// errReplaced is the error of a read at a node that is left over from before a rebuild.
var errReplaced = errors.New("the node belongs to another cluster than its peers, and another address has later data")

// rebuildCheck remembers the last result of revisionElsewhere.
type rebuildCheck struct {
	mu       sync.Mutex // held during a check, so that concurrent reads share its result
	except   string
	at       time.Time
	revision uint64
}

// revisionElsewhere returns the highest revision at the client's other addresses, or 0 if none of them
// responds. It decides whether the read r can use a node whose peers belong to another cluster.
//
// A cluster that was rebuilt from a backup has higher revisions than its predecessor, and gets the
// client's writes, so reads must move there. A cluster whose voters were started empty by mistake has
// lower revisions, so reads stay with the node that still has the data.
func (c *Client) revisionElsewhere(ctx context.Context, r request, except string) uint64 {
	check := &c.rebuilt
	check.mu.Lock()
	defer check.mu.Unlock()
	if check.except == except && time.Since(check.at) < checkInterval {
		return check.revision
	}
	probe := revisionProbe(r)
	servers := *c.servers.Load()
	revisions := make(chan uint64, len(servers))
	bounded, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var probes sync.WaitGroup
	for _, s := range servers {
		if s.address != except {
			probes.Go(func() {
				if meta, err := c.readHeaders(bounded, s, probe); err == nil && !meta.WrongCluster {
					revisions <- meta.Applied
				}
			})
		}
	}
	probes.Wait()
	close(revisions)
	var highest uint64
	for revision := range revisions {
		highest = max(highest, revision)
	}
	if ctx.Err() == nil {
		check.except, check.at, check.revision = except, time.Now(), highest
	}
	return highest
}

// revisionProbe returns a cheap read that shows the revision of a node which can serve r.
func revisionProbe(r request) request {
	probe := request{method: http.MethodGet, path: "/v1/kv/", query: "keys=&limit=1&stale="}
	if strings.HasPrefix(r.path, probe.path) {
		probe.path = r.path // An edge may hold nothing else.
	}
	return probe
}

// heldProbe is like revisionProbe, but also succeeds at an edge that holds only some keys.
func heldProbe(r request) request {
	probe := revisionProbe(r)
	probe.query.Set("held", "")
	return probe
}

// rebuildGap is half of the number of revisions that a rebuild or a promotion skips at least.
const rebuildGap = 1 << 31

// checkHistory returns errOtherCluster if the revision at s has jumped since the first attempt of the write r. A
// rebuilt cluster may have that write without its idempotency key, and would apply it again.
func (c *Client) checkHistory(ctx context.Context, s server, r request) error {
	switch meta, err := c.readHeaders(ctx, s, revisionProbe(r)); {
	case netdial.HasLostRace(err), isHang(err):
		return err
	case err == nil && meta.Applied > r.retriesFrom+rebuildGap:
		return errOtherCluster
	}
	return nil
}

package workload

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Sites is a workload that sends each node writes and local reads at a steady rate, without waiting for earlier
// responses. It checks that remote sites serve all of those reads, so it suits only faults that leave their nodes running.
type Sites struct{}

// NewSites returns a new Sites workload.
func NewSites() *Sites { return &Sites{} }

// Name implements Workload.
func (*Sites) Name() string { return "sites" }

// Setup implements Workload.
func (*Sites) Setup(context.Context, *Env) error { return nil }

// The names of the operations of Sites.
const (
	SiteWrite      = "write"
	remoteSiteRead = "local read at a remote site"
)

// Clients implements Workload.
func (s *Sites) Clients(ctx context.Context, e *Env) {
	var requests sync.WaitGroup
	defer requests.Wait()
	for client := 0; retry.Sleep(ctx, 50*time.Millisecond); {
		for _, n := range e.Nodes {
			read := remoteSiteRead
			if n.Voter {
				read = "local read"
			}
			for _, r := range [][3]string{{SiteWrite, http.MethodPut, ""}, {read, http.MethodGet, "?stale"}} {
				client++
				p := e.History.Call(history.Op{Workload: s.Name(), Client: client, Node: n.Name, Name: r[0]})
				requests.Go(func() {
					a, err := n.Do(ctx, r[1], Key("sites/"+n.Name)+r[2], nil)
					recordOutcome(p, a, err, func(a Response) (any, error) { return a.Status, nil }, http.StatusNotFound)
				})
			}
		}
	}
}

// Finish implements Workload.
func (*Sites) Finish(context.Context, *Env) error { return nil }

// Check implements Workload.
func (*Sites) Check(ops []history.Op) (found []Anomaly) {
	seen := map[string]history.Op{} // each node's first read that has found its key
	for _, o := range ops {
		switch first, ok := seen[o.Node]; {
		case o.Name != remoteSiteRead:
		case o.Outcome != history.Decided:
			found = append(found, anomaly("read failed", "a remote site has not served a local read", o))
		case o.Out == http.StatusOK && !ok:
			seen[o.Node] = o
		case o.Out == http.StatusNotFound && ok && first.Return < o.Call:
			found = append(found, anomaly("key vanished", "a remote site no longer has a key that it has served", first, o))
		}
	}
	return found
}

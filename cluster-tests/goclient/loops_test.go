package goclient

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

var errElected = errors.New("elected")

const unknownSecret = "0b1c7a52-6f3e-4d18-9a40-5c2e8d7f1a63"

func campaign(ctx context.Context, c *client.Client, o client.LockOptions) error {
	return c.Campaign(ctx, "app/lock", "me", o, func(context.Context) error { return errElected })
}

func TestLoops_EndAtAMistake(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		home := w.StartHomeWithACLs()
		ctx, cancel := context.WithTimeout(w.Ctx, 5*time.Second)
		defer cancel()
		for _, ttl := range []time.Duration{time.Nanosecond, -time.Minute, 25 * time.Hour} {
			if err := campaign(ctx, home.KV(), client.LockOptions{TTL: ttl}); !strings.Contains(err.Error(), "Invalid Session TTL") {
				w.Errorf("Campaign with a TTL of %v: %v", ttl, err)
			}
		}
		if err := home.As(unknownSecret).Discover(ctx); !errors.Is(err, client.ErrForbidden) {
			w.Errorf("Discover with an unknown token: %v", err)
		}
	})
}

func TestCampaign_ReportsAnOutageAndOutlastsIt(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		home := w.StartHome(1)
		withRoutes(w, "", w.Voters, func(r *routes) {
			agenttest.Stop(home)
			var failing atomic.Bool
			ended := make(chan error, 1)
			go func() {
				ended <- campaign(r.ctx, r.connect("list", func(h client.FollowerHealth) { failing.Store(!h.OK()) }), client.LockOptions{})
			}()
			r.Within(10*time.Second, "the outage is reported", failing.Load)
			w.Start(home)
			if err := <-ended; err != errElected || failing.Load() {
				r.Errorf("got %v, and failing is %t", err, failing.Load())
			}
		})
	})
}

func TestLock_LeavesADeadConnection(t *testing.T) {
	for _, route := range []string{"list", "balancer"} {
		atVotersAndEdges(t, route, func(r *routes) {
			first, err := r.Voters[0].KV().Lock(r.ctx, "app/lock", client.LockOptions{})
			r.Must(err)
			var held atomic.Pointer[client.Lock]
			go func() {
				l, _ := r.connect(route, nil).Lock(r.ctx, "app/lock", client.LockOptions{})
				held.Store(l)
			}()
			retry.Sleep(r.ctx, 2*time.Second)
			r.degrade(simnet.Grey{OldConnsDead: true})
			r.Must(first.Unlock(r.ctx))
			r.Within(resumeLimit, "the waiter has the lock", func() bool { return held.Load() != nil })
			r.Must(held.Load().Unlock(r.ctx))
		})
	}
}

func TestUnlock_LeavesADeadConnection(t *testing.T) {
	atVotersAndEdges(t, "list", func(r *routes) {
		c := r.connect("list", nil)
		l, err := c.Lock(r.ctx, "app/lock", client.LockOptions{})
		r.Must(err)
		retry.Sleep(r.ctx, time.Second)
		_, _, err = c.Get(r.ctx, "app/k") // leaves an idle connection whose node is known
		r.Must(err)
		r.degrade(simnet.Grey{OldConnsDead: true})
		ctx, cancel := context.WithTimeout(r.ctx, resumeLimit)
		defer cancel()
		r.Must(l.Unlock(ctx))
		next, err := r.Voters[0].KV().Lock(r.ctx, "app/lock", client.LockOptions{Try: true})
		r.Must(err)
		r.Must(next.Unlock(r.ctx))
	})
}

func TestAwait_AcceptsTheFormsOfTheHTTPAPI(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		home := w.StartHome(1)
		w.StartLearner("east").PowerOff()
		for _, sites := range []string{"", "all", "east", "site:east"} {
			if _, meta, err := home.KV().Put(w.Ctx, "k", []byte(sites), client.Await(sites, time.Second)); meta.MissingSites != "east" {
				w.Errorf("%q: got the missing sites %q, and %v", sites, meta.MissingSites, err)
			}
		}
	})
}

package goclient

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// These tests are the opposite of those in routes_test.go: the link is bad, and no node fails.

// appSite is the site of the applications, which has no node.
const appSite = "office"

// atVotersAndEdges runs a test with the applications at three voters, and again at the two edges of a shop.
func atVotersAndEdges(t *testing.T, name string, test func(*routes)) {
	for _, role := range []string{"voters", "edges"} {
		t.Run(name+"/"+role, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.StartHome(3).Put("app/k", "old")
				pool := w.Voters
				if role == "edges" {
					pool = w.StartSite("shop", 2)
				}
				withRoutes(w, appSite, pool, test)
			})
		})
	}
}

// appLinks returns both directions between the applications and each node.
func (r *routes) appLinks() (links []simnet.Direction) {
	for _, h := range r.pool {
		links = append(links, simnet.Direction{From: "app", To: h.Name}, simnet.Direction{From: h.Name, To: "app"})
	}
	return links
}

// degrade gives all links of the applications a grey fault.
func (r *routes) degrade(fault simnet.Grey) {
	faults := map[simnet.Direction]simnet.Grey{}
	for _, link := range r.appLinks() {
		faults[link] = fault
	}
	r.Net.SetGrey(faults)
}

// writer returns a client that has made that many requests. After 32, it uses a shared connection.
func (r *routes) writer(route string, requests int) *client.Client {
	c := r.connect(route, nil)
	for range requests {
		_, _, err := c.Get(r.ctx, "app/k")
		r.Must(err)
	}
	return c
}

// expectWrite fails the test unless a write that cannot be repeated is known to be committed.
func (r *routes) expectWrite(c *client.Client, what string, opts ...client.WriteOption) {
	if _, _, err := c.Put(r.ctx, "app/written", nil, opts...); err != nil && !errors.Is(err, client.ErrAwaitTimeout) {
		r.Errorf("%s: %v", what, err)
	}
}

func TestWrite_OutlastsAShortOutage(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, route := range []string{"list", "name", "balancer"} {
		atVotersAndEdges(t, route, func(r *routes) {
			r.StartLearner("east").PowerOff()
			r.spread.Store(true)
			for outage := 2 * time.Second; outage <= 5*time.Second; outage += 550 * time.Millisecond {
				plain, shared := r.writer(route, 1), r.writer(route, 50)
				var writing sync.WaitGroup
				for range 4 { // The outage begins at a different time after the last heartbeat of each.
					c := r.writer(route, 0)
					writing.Go(func() {
						r.expectWrite(c, fmt.Sprint("waiting, ", outage), client.Await("east", 15*time.Second))
					})
					retry.Sleep(r.ctx, 320*time.Millisecond)
				}
				r.Net.Block(r.appLinks())
				writing.Go(func() { r.expectWrite(plain, fmt.Sprint("plain, ", outage)) })
				writing.Go(func() { r.expectWrite(shared, fmt.Sprint("shared, ", outage)) })
				retry.Sleep(r.ctx, outage)
				r.Heal()
				writing.Wait()
			}
		})
	}
}

func TestClient_LeavesAStalledConnectionOnlyIfThatIsSafe(t *testing.T) {
	long.Skip(t)
	for _, route := range []string{"list", "balancer"} {
		atVotersAndEdges(t, route, func(r *routes) {
			lacking := r.follow(route, nil)
			plain, shared := r.writer(route, 1), r.writer(route, 50)
			r.spread.Store(true)
			r.degrade(simnet.Grey{OldConnsDead: true})
			var writing sync.WaitGroup
			writing.Go(func() { r.expectWrite(plain, "plain") })
			writing.Go(func() { r.expectWrite(shared, "shared") })
			r.Voters[0].Put("app/k", "new")
			retry.Sleep(r.ctx, resumeLimit)
			if kinds := lacking("new"); len(kinds) > 0 {
				r.Errorf("%v have not resumed", kinds)
			}
			retry.Sleep(r.ctx, 3*time.Second)
			r.Net.SetGrey(nil)
			writing.Wait()
		})
	}
}

// On a link that an upload has filled, a handshake can take longer than the TTL.
func TestLock_NeedsNoNewConnectionWhileTheApplicationUsesTheOthers(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	atVotersAndEdges(t, "balancer", func(r *routes) {
		c := r.connect("balancer", nil)
		lock, err := c.Lock(r.ctx, "app/lock", client.LockOptions{})
		r.Must(err)
		for range 2 { // the second time after the client has replaced its connections
			retry.Sleep(r.ctx, time.Second)
			_, meta, err := c.Get(r.ctx, "app/k")
			r.Must(err)
			r.refuses.Store(true)
			_, _, err = c.Get(r.ctx, "app/k", client.Block(meta.Index, time.Minute))
			r.Must(err)
			r.refuses.Store(false)
			r.degrade(simnet.Grey{OldConnsDead: true})
			retry.Sleep(r.ctx, 20*time.Second)
			r.Net.SetGrey(nil)
		}
		r.Must(lock.Unlock(r.ctx))
	})
}

func TestLock_OutlastsALongQueueWithFewNewConnections(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, route := range []string{"list", "balancer"} {
		for _, requests := range []int{0, 50} {
			atVotersAndEdges(t, fmt.Sprint(route, "/", requests), func(r *routes) {
				lock, err := r.writer(route, requests).Lock(r.ctx, "app/lock", client.LockOptions{})
				r.Must(err)
				retry.Sleep(r.ctx, 12*time.Second)
				r.Net.SetLink(appSite, simnet.Link{Latency: 1400 * time.Millisecond})
				retry.Sleep(r.ctx, 30*time.Second) // The client measures the round trip.
				before := r.dials.Load()
				retry.Sleep(r.ctx, 3*time.Minute)
				if opened := r.dials.Load() - before; opened > 3 {
					r.Errorf("the lock has opened %d connections in three minutes", opened)
				}
				r.Must(lock.Unlock(r.ctx))
			})
		}
	}
}

func TestClient_LeavesAFrozenNodeOverASlowLink(t *testing.T) {
	long.Skip(t)
	atVotersAndEdges(t, "list", func(r *routes) {
		r.Net.SetLink(appSite, simnet.Link{Latency: 280 * time.Millisecond})
		lacking := r.follow("list", nil)
		lock, err := r.connect("list", nil).Lock(r.ctx, "app/lock", client.LockOptions{})
		r.Must(err)
		r.pool[0].Hang()
		defer r.pool[0].Process.Resume()
		r.Voters[1].Put("app/k", "new")
		r.Within(15*time.Second, "the trackers resume", func() bool { return len(lacking("new")) == 0 })
		retry.Sleep(r.ctx, time.Minute)
		r.Must(lock.Unlock(r.ctx))
	})
}

// The proxy passes no heartbeats, and no health check gets through the queue in front of its first address.
func TestPut_UploadIsASignOfLife(t *testing.T) {
	atVotersAndEdges(t, "proxy", func(r *routes) {
		proxy := r.proxy(r.checkedChoice, true)
		c, err := client.New(client.Config{Addresses: []string{"first:80", "second:80"}})
		r.Must(err)
		var congested atomic.Bool
		setDial(c, func(ctx context.Context, address string, _ netdial.Order) (net.Conn, error) {
			if address == "first:80" && congested.Swap(true) {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			conn, err := r.host.Dial(ctx, proxy)
			if address == "first:80" {
				conn = slowConn{conn, r.ctx}
			}
			return conn, err
		})
		defer c.Close()
		_, _, err = c.Put(r.ctx, "app/large", make([]byte, 300_000))
		r.Must(err)
	})
}

func TestClient_TransfersALargeValueOnce(t *testing.T) {
	long.Skip(t)
	const size = 500_000
	for _, route := range []string{"list", "balancer"} {
		atVotersAndEdges(t, route, func(r *routes) {
			c, value := r.connect(route, nil), r.Noise(size)
			r.degrade(simnet.Grey{Rate: 32_000})
			_, _, err := c.Put(r.ctx, "app/large", []byte(value))
			r.Must(err)
			record, _, err := c.Get(r.ctx, "app/large")
			r.Must(err)
			if _, bytes := r.app.WANTraffic(); string(record.Value) != value || bytes > 2*size*6/5 {
				r.Errorf("got %d bytes back, and transferred %d", len(record.Value), bytes)
			}
		})
	}
}

func TestTrackers_HoldNoIdleConnectionsToOtherServers(t *testing.T) {
	long.Skip(t)
	for _, route := range []string{"list", "name"} {
		atVotersAndEdges(t, route, func(r *routes) {
			r.follow(route, nil)
			lock, err := r.connect(route, nil).Lock(r.ctx, "app/lock", client.LockOptions{})
			r.Must(err)
			retry.Sleep(r.ctx, 20*time.Second)
			// A lock needs one connection to watch its key, and one for renewals.
			if open := r.open.Load(); open != 5 {
				r.Errorf("three trackers and a lock hold %d connections", open)
			}
			r.Must(lock.Unlock(r.ctx))
		})
	}
}

func TestFollow_IsQuietOnAnEmptyPrefixBehindAProxy(t *testing.T) {
	long.Skip(t)
	atVotersAndEdges(t, "proxy", func(r *routes) {
		var mu sync.Mutex
		var sizes []int
		go r.connect("proxy", nil).Follow(r.ctx, "empty/", func(l *client.Listing) error {
			mu.Lock()
			defer mu.Unlock()
			sizes = append(sizes, len(l.Records))
			return nil
		})
		for i := range 60 {
			r.Voters[0].Put("other", strings.Repeat("x", i))
			retry.Sleep(r.ctx, time.Second)
		}
		r.Voters[0].Put("empty/k", "v")
		retry.Sleep(r.ctx, time.Second)
		mu.Lock()
		defer mu.Unlock()
		if len(sizes) > 6 || !slices.Contains(sizes, 1) {
			r.Errorf("got listings of these sizes in a minute: %v", sizes)
		}
	})
}

func TestWatch_LeavesAFrozenNodeQuicklyAfterTheLinkWasSlow(t *testing.T) {
	atVotersAndEdges(t, "balancer", func(r *routes) {
		r.Net.SetLink(appSite, simnet.Link{Latency: 700 * time.Millisecond})
		c := r.connect("balancer", nil)
		_, _, err := c.Get(r.ctx, "app/k")
		r.Must(err)
		var seen atomic.Value
		go c.Watch(r.ctx, "app/k", client.Start{Init: true}, func(e client.Event) error {
			if e.Op != client.OpSync {
				seen.Store(string(e.Record.Value))
			}
			return nil
		})
		r.Within(10*time.Second, "the watch begins", func() bool { return seen.Load() == "old" })
		r.Net.SetLink(appSite, simnet.Link{})
		retry.Sleep(r.ctx, 5*time.Second)
		r.pool[0].Hang()
		defer r.pool[0].Process.Resume()
		r.spread.Store(true)
		r.Voters[1].Put("app/k", "new")
		r.Within(resumeLimit, "the watch resumes", func() bool { return seen.Load() == "new" })
	})
}

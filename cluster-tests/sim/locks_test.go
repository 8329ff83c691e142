//go:build linux

package sim

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	consul "github.com/hashicorp/consul/api"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

const lockKey = "locks/fair"

// lockCluster has the voters n1 to n3, the learner e1 and the edge y1. The learner e2 has not been
// started. A round trip to a remote site takes 60 ms.
type lockCluster struct{ *side }

func withLockCluster(t *testing.T, test func(*testing.T, lockCluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, err := newCluster(plan{
			dir: t.TempDir(), voters: 3, logStore: raftlog.WAL, sites: map[string]int{"east": 2}, edges: edgePlan{open: 1},
			links: func(a, b *simnet.Host) simnet.Link {
				if a.Site != b.Site && a.Site != "" && b.Site != "" {
					return simnet.Link{Latency: 30 * time.Millisecond}
				}
				return simnet.Link{Latency: 200 * time.Microsecond}
			},
			hardware: func(string) hardware { return hardware{} },
		})
		s := &side{Cluster: c, t: t, ctx: t.Context()}
		s.must(err)
		defer time.Sleep(time.Minute) // let idle connections time out
		defer func() { s.must(c.close()) }()
		all := c.members
		c.members = slices.DeleteFunc(slices.Clone(all), func(m *member) bool { return m.Name == "e2" })
		s.must(c.startNew(s.ctx))
		s.must(c.awaitInSync(formTime))
		s.await(func() string { return unless(c.Ready(s.ctx, "e1"), "e1 is not ready") })
		c.members = all
		test(t, lockCluster{s})
	})
}

// contender is a client that takes the lock once.
type contender struct {
	cluster lockCluster
	cancel  context.CancelFunc
	done    chan struct{} // closed after lock and err are set
	lock    *client.Lock
	err     error
	// responses counts the responses to its requests to wait for the lock.
	responses atomic.Int32
	// While dead is set, its requests fail.
	dead atomic.Bool
}

// RoundTrip implements http.RoundTripper.
func (w *contender) RoundTrip(r *http.Request) (*http.Response, error) {
	switch {
	case w.dead.Load():
		return nil, io.ErrClosedPipe
	case r.Method == http.MethodPut && strings.HasPrefix(r.URL.Path, "/v1/lock/"):
		defer w.responses.Add(1)
	}
	return w.cluster.api.Transport.RoundTrip(r)
}

func (c lockCluster) clientAt(transport http.RoundTripper, nodes ...string) *client.Client {
	var addresses []string
	for _, name := range nodes {
		addresses = append(addresses, at(name, httpPort))
	}
	api, err := client.New(client.Config{Addresses: addresses, HTTP: &http.Client{Transport: transport}})
	c.must(err)
	return api
}

// arrive starts a contender that uses the given nodes, and lets its request reach the leader.
func (c lockCluster) arrive(nodes ...string) *contender {
	ctx, cancel := context.WithCancel(c.ctx)
	w := &contender{cluster: c, cancel: cancel, done: make(chan struct{})}
	api := c.clientAt(w, nodes...)
	go func() {
		defer close(w.done)
		w.lock, w.err = api.Lock(ctx, lockKey, client.LockOptions{})
	}()
	time.Sleep(200 * time.Millisecond)
	return w
}

func (w *contender) returned() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

// holdsWithin fails the test unless the contender gets the lock within d.
func (w *contender) holdsWithin(d time.Duration) {
	t := w.cluster.t
	t.Helper()
	select {
	case <-w.done:
		w.cluster.must(w.err)
	case <-time.After(d):
		t.Fatalf("the next waiter did not get the lock within %v", d)
	}
}

func (w *contender) unlock() {
	w.cluster.t.Helper()
	w.holdsWithin(time.Second) // this also orders the read of w.lock after its write
	w.cluster.must(w.lock.Unlock(w.cluster.ctx))
}

// serveInOrder releases the lock of each contender, and checks that only the next one gets it.
func (c lockCluster) serveInOrder(within time.Duration, line ...*contender) {
	c.t.Helper()
	var fence uint64
	for i, w := range line {
		w.holdsWithin(within)
		if slices.ContainsFunc(line[i+1:], (*contender).returned) || w.lock.Fence <= fence {
			c.t.Fatalf("waiter %d has the fence %d after %d, or a later waiter has stopped waiting", i, w.lock.Fence, fence)
		}
		fence = w.lock.Fence
		w.unlock()
	}
}

func TestLock_ServesAllSitesInOrderAndWakesOneWaiter(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		var line []*contender
		for _, node := range []string{"n1", "y1", "e1", "n2", "y1", "n3", "e1", "n1"} {
			line = append(line, c.arrive(node))
		}
		if _, err := c.clientAt(c.api.Transport, "y1").Lock(c.ctx, lockKey, client.LockOptions{Try: true}); !errors.Is(err, client.ErrLockHeld) {
			t.Errorf("Try returned %v", err)
		}
		for i, w := range line {
			w.holdsWithin(time.Second)
			time.Sleep(100 * time.Millisecond)
			if slices.ContainsFunc(line[i+1:], func(later *contender) bool { return later.responses.Load() > 0 }) {
				t.Fatalf("the turn of waiter %d woke a later waiter", i)
			}
			w.unlock()
		}
		api := c.clientAt(c.api.Transport, "n1")
		if sessions, _, err := api.Sessions(c.ctx); err != nil || len(sessions) > 0 {
			t.Errorf("the sessions %v remain: %v", sessions, err)
		}
		if keys, _, err := api.Keys(c.ctx, "", ""); err != nil || !slices.Equal(keys, []string{lockKey}) {
			t.Errorf("the keys are %q: %v", keys, err)
		}
	})
}

// A follower of an idle leader learns of a commit only after 20 ms or more, unless another entry follows.
func TestLock_WakesAWaiterAtAnotherVoterPromptly(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		c.serveInOrder(10*time.Millisecond, c.arrive("n1"), c.arrive("n2"), c.arrive("n3"), c.arrive("n1"))
	})
}

func TestLock_KeepsItsOrderAcrossFailoverRestartAndStateTransfer(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		var line []*contender
		for _, nodes := range []string{"n1 n2 n3", "e1", "n2 n3 n1", "y1", "n3 n1 n2", "e1", "n1 n2 n3"} {
			line = append(line, c.arrive(strings.Fields(nodes)...))
		}
		c.start(c.member("e2"))
		name, _ := c.Leader(c.ctx)
		c.must(c.kill(c.member(name)))
		time.Sleep(3 * time.Second)
		c.serveInOrder(time.Second, line[:3]...)
		c.start(c.member(name))
		c.must(c.awaitInSync(formTime))

		voters := c.members[:3]
		c.must(c.kill(voters...))
		for _, m := range voters {
			c.start(m)
		}
		c.must(c.awaitInSync(formTime))
		c.serveInOrder(time.Second, line[3:]...)
		c.must(c.awaitInSync(formTime))
	})
}

func TestLock_WaitersOutliveARestore(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		holder, waiter, api := c.arrive("n1"), c.arrive("y1"), c.clientAt(c.api.Transport, "n2")
		stream, _, err := api.Snapshot(c.ctx)
		c.must(err)
		defer stream.Close()
		file, err := io.ReadAll(stream)
		c.must(err)
		_, err = api.Restore(c.ctx, bytes.NewReader(file))
		c.must(err)
		c.serveInOrder(2*time.Second, holder, waiter)
	})
}

func TestLock_PassesWaitersAndHoldersThatAreGone(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		holder, canceled, dead, next, last := c.arrive("n1"), c.arrive("y1"), c.arrive("n2"), c.arrive("e1"), c.arrive("n3")
		canceled.cancel()
		dead.dead.Store(true)
		dead.cancel()
		<-canceled.done
		if !errors.Is(canceled.err, context.Canceled) {
			t.Errorf("the canceled waiter got %v", canceled.err)
		}
		time.Sleep(2 * time.Second)
		holder.unlock()
		next.holdsWithin(6 * time.Second) // the dead waiter has 5 s to claim the lock

		// The holder's session expires after twice its TTL, and its lock-delay follows.
		next.dead.Store(true)
		time.Sleep(35 * time.Second)
		if last.returned() || !errors.Is(next.lock.Unlock(c.ctx), client.ErrLockLost) {
			t.Errorf("the lock was passed on too early, or its holder has not noticed the loss: %v", last.err)
		}
		c.serveInOrder(11*time.Second, last)
	})
}

// Four clients keep the queue busy. Consul's client must still get the lock, also at a remote site.
func TestLock_DoesNotStarveConsulsClient(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		api := c.clientAt(c.api.Transport, "n1")
		_, _, err := api.Put(c.ctx, lockKey, nil, client.Flags(consul.LockFlagValue))
		c.must(err)
		var inside atomic.Int32
		work := func() {
			if inside.Add(1) > 1 {
				t.Error("two clients hold the lock")
			}
			time.Sleep(100 * time.Millisecond)
			inside.Add(-1)
		}
		ctx, stop := context.WithTimeout(c.ctx, time.Minute)
		var busy sync.WaitGroup
		defer busy.Wait()
		defer stop()
		for range 4 {
			busy.Go(func() {
				_ = api.Campaign(ctx, lockKey, "ours", client.LockOptions{}, func(context.Context) error { work(); return nil })
			})
		}
		for _, node := range []string{"n2", "e1", "y1"} {
			time.Sleep(300 * time.Millisecond)
			other, err := consul.NewClient(&consul.Config{Address: at(node, httpPort), HttpClient: c.api})
			c.must(err)
			lock, err := other.LockKey(lockKey)
			c.must(err)
			if lost, err := lock.Lock(ctx.Done()); lost == nil || ctx.Err() != nil {
				t.Fatalf("Consul's client at %s did not get the lock while the queue was busy: %v", node, err)
			}
			work()
			c.must(lock.Unlock())
		}
	})
}

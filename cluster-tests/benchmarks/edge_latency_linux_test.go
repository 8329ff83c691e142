package benchmarks

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

// measureEdgeLatency measures the time from the acknowledgement of a lone change at home to its event at
// a learner and at an edge, each behind a link with a delay of 50 ms each way.
func measureEdgeLatency(t *testing.T) {
	const (
		key, changes      = "config/prices", 41
		roundTrip, target = 100 * time.Millisecond, 60 * time.Millisecond
	)
	specs := append(harness.AndLearner(harness.Voters), harness.Spec{Name: "a", Site: "shop-1", Role: command.RoleEdge})
	remote := specs[len(harness.Voters):]
	l := harness.NewLab(t, specs)
	for _, s := range remote {
		l.Join("home", s.Site, roundTrip, 0)
	}
	c, home := harness.StartShops(t, specs, harness.InLab(l))
	var arrivals []func() time.Time
	for _, s := range remote {
		_, err := harness.KeysUnder(c.Node(s.Name), key, "consistent") // waits for the site policy
		c.Must(err)
		arrivals = append(arrivals, watchArrivals(t, c.Node(s.Name), key))
	}
	delays := make([][]time.Duration, len(remote))
	for range changes {
		time.Sleep(2 * roundTrip) // the links fall idle
		_, _, err := home.Put(t.Context(), key, harness.RandomValue())
		acknowledged := time.Now()
		c.Must(err)
		for i, next := range arrivals {
			delays[i] = append(delays[i], next().Sub(acknowledged))
		}
	}
	fmt.Println()
	for i, s := range remote {
		delay := median(delays[i])
		fmt.Printf("from the acknowledgement of a lone change to its event at the %s, %v away: median %.1f ms\n", s.Role, roundTrip/2, millis(delay))
		if delay > target {
			t.Errorf("the %s misses the target of %v", s.Role, target)
		}
	}
}

// watchArrivals opens a watch of a prefix that has no keys yet. next waits for the next event, and returns
// the time at which it arrived.
func watchArrivals(t *testing.T, n *harness.Node, prefix string) (next func() time.Time) {
	api, arrived := harness.ClientOf(t, n), make(chan time.Time)
	ctx, end := context.WithCancelCause(t.Context())
	var watching sync.WaitGroup
	t.Cleanup(watching.Wait)
	watching.Go(func() {
		end(api.Watch(ctx, prefix, client.Start{Init: true}, func(client.Event) error {
			select {
			case arrived <- time.Now():
			case <-ctx.Done():
			}
			return nil
		}))
	})
	next = func() (at time.Time) {
		select {
		case at = <-arrived:
		case <-ctx.Done():
			t.Fatalf("the watch at %s has ended: %v", n.Name, context.Cause(ctx))
		}
		return at
	}
	next() // client.OpSync
	return next
}

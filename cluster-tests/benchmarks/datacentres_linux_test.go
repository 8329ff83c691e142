package benchmarks

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/peers/appload"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// TestMeasureDataCentres measures three voters with default settings and a delay between them. Run it with make bench-datacentres.
func TestMeasureDataCentres(t *testing.T) {
	requireMeasureFlag(t, "make bench-datacentres")
	r := &report{t: t, data: "three voters, one in each data centre"}
	defer r.print()
	r.columns("round trip", "write at the leader", "write at a follower", "writes/s of 64", "elections under load", "pause without the leader", "pause without a follower")
	for _, ms := range []time.Duration{2, 10, 30, 100} {
		t.Run(fmt.Sprintf("%dms", ms), func(t *testing.T) {
			c := harness.StartInThreeDataCentres(t, ms*time.Millisecond)
			leader := c.WaitLeader()
			follower, term := harness.Without(c.Voters(), leader)[0], leader.Term(t)
			load := func(n *harness.Node, goroutines int, length time.Duration) appload.Result {
				res, err := appload.Run(t.Context(), appload.Config{Op: appload.Put, Address: n.HTTP, Goroutines: goroutines, WarmUp: length / 4, Duration: length}, dialOwn)
				c.Must(err)
				return res
			}
			atLeader, atFollower, busy := load(leader, 1, time.Second), load(follower, 1, time.Second), load(leader, 64, 3*time.Second)
			elections := "none"
			if leader.Term(t) != term {
				elections = "some"
			}
			var withoutLeader []time.Duration
			for range 3 {
				withoutLeader = append(withoutLeader, longestPause(c, c.WaitLeader()))
			}
			withoutFollower := longestPause(c, harness.Without(c.Voters(), c.WaitLeader())[0])
			r.row(ms*time.Millisecond, atLeader.P50, atFollower.P50, int(busy.PerSecond), elections, median(withoutLeader), withoutFollower)
		})
	}
}

// longestPause returns the longest time without an acknowledged write at the other voters around the loss of a data centre.
// A write starts every 5 ms at each of them, regardless of earlier ones.
func longestPause(c *harness.Cluster, lost *harness.Node) (longest time.Duration) {
	var mu sync.Mutex
	var last time.Time
	var writes sync.WaitGroup
	var restore func()
	for i := 0; i < 500 && retry.Sleep(c.T.Context(), 5*time.Millisecond); i++ {
		if i == 100 {
			writes.Go(func() { restore = c.LoseDataCentre(lost) })
		}
		for _, n := range harness.Without(c.Voters(), lost) {
			writes.Go(func() {
				if status, _, _, err := harness.Call(c.T.Context(), n, "PUT", "/v1/kv/pause", nil); err != nil || status != 200 {
					c.T.Errorf("a write at %s has failed: %d, %v", n, status, err)
					return
				}
				mu.Lock()
				defer mu.Unlock()
				if !last.IsZero() {
					longest = max(longest, time.Since(last))
				}
				last = time.Now()
			})
		}
	}
	writes.Wait()
	restore()
	c.WaitReady(lost)
	c.WaitInSync(time.Minute)
	return longest
}

package benchmarks

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

// TestMeasureDeploy measures how the largest deploy delays another writer, and how much memory an edge needs
// to follow it. Run it with make bench-deploy.
func TestMeasureDeploy(t *testing.T) {
	requireMeasureFlag(t, "make bench-deploy")
	c, home := harness.StartShops(t, append(slices.Clone(harness.Voters), harness.Spec{Name: "a", Site: "shop-1", Role: command.RoleEdge}))
	leader := c.WaitLeader(c.Voters()...)
	term, other := leader.Term(t), harness.ClientOf(t, leader)
	var ownMemory float64 // the edge's peak, without the mapped files that the kernel can reclaim
	// longestPut writes until done is closed.
	longestPut := func(done <-chan time.Time) (longest time.Duration) {
		for {
			began := time.Now()
			_, _, err := other.Put(t.Context(), "other", harness.RandomValue())
			c.Must(err)
			longest = max(longest, time.Since(began))
			ownMemory = max(ownMemory, memoryOf(c, c.Node("a"))("RssAnon"))
			select {
			case <-done:
				return longest
			default:
			}
		}
	}
	fmt.Printf("\nwithout a deploy: the longest put takes %v\n", longestPut(time.After(3*time.Second)))
	for range 3 {
		d := randomDeploy(command.MaxDeployKeys)
		_, listing, err := home.Keys(t.Context(), "config/", "", client.Limit(1))
		c.Must(err)
		began, done := time.Now(), make(chan time.Time, 1)
		go func() {
			_, err = home.Deploy(t.Context(), "config/", d, client.CAS(listing.Index), client.Once(), client.Await("shop-1", 5*time.Minute))
			done <- time.Now()
		}()
		longest := longestPut(done)
		c.Must(err)
		fmt.Printf("a deploy reaches the edge in %v: the longest put takes %v, and the edge's peak memory is %.1f MiB, or %.1f MiB with mapped files\n",
			time.Since(began), longest, ownMemory, memoryOf(c, c.Node("a"))("VmHWM"))
	}
	if now := leader.Term(t); now != term {
		t.Errorf("the term has changed from %s to %s", term, now)
	}
}

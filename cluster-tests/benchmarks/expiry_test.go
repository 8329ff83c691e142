package benchmarks

import (
	"flag"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

var (
	expiryKeys = flag.Int("expiry-keys", 1_000_000, "how many keys expire together in TestMeasureExpiry")
	expiryTTL  = flag.Duration("expiry-ttl", 2*time.Minute, "their TTL, which must be longer than it takes to write them")
)

// TestMeasureExpiry measures how long three voters take to delete keys that are all due at once, and
// how that delays other writes. Run it with make bench-expiry.
func TestMeasureExpiry(t *testing.T) {
	requireMeasureFlag(t, "make bench-expiry")
	const writers = 4
	r := &report{t: t, data: fmt.Sprintf("%d keys that expire together, %d other writers", *expiryKeys, writers)}
	defer r.print()
	c := harness.StartCluster(t, harness.Voters)
	leader, value := c.WaitLeader(), make([]byte, harness.MeasureValue)
	api := harness.ClientOf(t, leader)
	due := importExpiring(c, api, *expiryKeys, *expiryTTL)

	var gone atomic.Bool
	measure := func(when string, limit time.Duration) {
		began := time.Now()
		s, err := harness.Drive(limit, writers, []*harness.Node{leader}, func(connection, i int) []byte {
			if gone.Load() {
				return nil
			}
			return harness.PutRequest(harness.MeasureKey(i*writers+connection), fmt.Append(value[:harness.MeasureValue:harness.MeasureValue], when, i))
		})
		c.Must(err)
		r.row(when, time.Since(began), s.Rate, s.P50, s.P99, s.P999, s.Most)
	}
	r.columns("other writes", "duration", "per second", "median", "p99", "p99.9", "worst")
	if time.Until(due) < harness.MeasureTime+2*harness.MeasureWarmUp {
		t.Fatal("writing the keys has taken too long; raise -expiry-ttl")
	}
	measure("before", harness.MeasureTime)
	time.Sleep(time.Until(due) - harness.MeasureWarmUp)

	// Keys expire in the order of their deadlines, so polling the one that is due last costs little.
	took := make(chan time.Duration, 1)
	go func() {
		harness.Eventually(time.Hour, func() bool {
			status, _, _ := harness.Get(t.Context(), leader, "/v1/kv/"+lastExpiring)
			return status == http.StatusNotFound || t.Context().Err() != nil
		})
		took <- time.Since(due)
		gone.Store(true)
	}()
	measure("during the expiry", time.Hour)
	r.data += fmt.Sprintf(", all gone %v after their time", (<-took).Round(time.Millisecond))
	if left, _, err := api.Count(t.Context(), "expiring/", client.Consistent()); left > 0 || err != nil {
		t.Errorf("%d keys are left, %v", left, err)
	}
}

// lastExpiring is the key that importExpiring gives the latest deadline.
const lastExpiring = "expiring/~last"

// importExpiring writes keys that are all due at about the returned time, which is ttl from now. Each
// batch gets the time that is left as its TTL, so it is late only by the duration of its own write.
func importExpiring(c *harness.Cluster, api *client.Client, keys int, ttl time.Duration) (due time.Time) {
	const batch = 1000
	due = time.Now().Add(ttl)
	var slowest time.Duration
	for first := 0; first < keys; first += batch {
		began := time.Now()
		left := due.Sub(began).String()
		if _, err := api.Import(c.T.Context(), func(yield func(client.Pair, error) bool) {
			for i, more := first, true; more && i < min(keys, first+batch); i++ {
				more = yield(client.Pair{Key: fmt.Sprintf("expiring/%015d", i), Value: []byte("some value"), TTL: left}, nil)
			}
		}, client.ImportOptions{}); err != nil {
			c.T.Fatalf("%v; if the TTL has run out, raise -expiry-ttl", err)
		}
		slowest = max(slowest, time.Since(began))
	}
	_, _, err := api.Put(c.T.Context(), lastExpiring, nil, client.TTL(time.Until(due)+slowest))
	c.Must(err)
	return due
}

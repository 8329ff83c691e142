package readreplica

import (
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/node"
)

// freshnessProof holds the latest time as of which the local state is proven to be up to date.
type freshnessProof struct {
	mu   sync.Mutex
	asOf node.Instant // guarded by mu; zero until this process obtains its first proof
}

// prove records that the local state contains every write that was acknowledged before t. It
// returns false if the current proof is already at least as recent.
func (c *freshnessProof) prove(t node.Instant) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.asOf.IsZero() && t.Monotonic <= c.asOf.Monotonic {
		return false
	}
	c.asOf = t
	return true
}

// get returns the time of the proof. ok is false if there is no proof yet.
func (c *freshnessProof) get() (t node.Instant, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.asOf, !c.asOf.IsZero()
}

// age returns the maximum staleness of a result that is computed now, given a freshness proof for
// the time t.
func age(t node.Instant, clock node.Clock) time.Duration { return t.Age(node.Now(clock)) }

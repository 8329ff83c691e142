package http

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// MinTokenRate is the lowest rate limit of a token.
const MinTokenRate = 0.01

// checkRateLimit returns an error unless a token can be given the rate limit, which may be 0.
func checkRateLimit(v command.View, rate float64) error {
	if rate == 0 {
		return nil
	}
	if rate < MinTokenRate {
		return BadRequest(fmt.Sprintf("Invalid RateLimit: it must be at least %g requests per second", MinTokenRate)).Advise("use 0 for no limit")
	}
	return CheckSupport(v, command.LevelQuotas, "rate limits")
}

// rejectionDelay is the average time for which DelayRejection waits.
const rejectionDelay = 250 * time.Millisecond

// DelayRejection holds back the response to a client that is over a limit. Rejecting a request costs
// almost as much as serving it, so a client that retries at once would otherwise slow down all others.
// The delay is random, so that such clients do not return together.
func (x *Exchange) DelayRejection() {
	x.ReleaseBody()
	retry.Sleep(x.Context(), rejectionDelay/2+rand.N(rejectionDelay))
}

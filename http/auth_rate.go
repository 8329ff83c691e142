package http

import (
	"math/rand/v2"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// MinTokenRate is the lowest rate limit of a token.
const MinTokenRate = 0.01

// rejectionDelay is the average time for which DelayRejection waits.
const rejectionDelay = 250 * time.Millisecond

// DelayRejection holds back the response to a client that is over a limit. Rejecting a request costs
// almost as much as serving it, so a client that retries at once would otherwise slow down all others.
// The delay is random, so that such clients do not return together.
func (x *Exchange) DelayRejection() {
	x.ReleaseBody()
	retry.Sleep(x.Context(), rejectionDelay/2+rand.N(rejectionDelay))
}

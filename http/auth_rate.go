package http

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	nethttp "net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// burst sets the size of a bucket, as a duration. A client may make as many requests at once as its
// rate limit allows in this time.
const burst = time.Second

// bucket is the token bucket of a rate limit. The zero value is full.
type bucket struct {
	requests float64 // the requests left in the bucket after the last refill
	last     time.Time
}

// take charges one request to the bucket. It returns 0 if the request is allowed, and otherwise the
// number of seconds until it would be.
func (b *bucket) take(rate float64, now time.Time) (wait int) {
	most := max(rate*burst.Seconds(), 1)
	if b.last.IsZero() {
		b.requests, b.last = most, now
	} else if now.After(b.last) { // concurrent requests may arrive out of order
		b.requests, b.last = min(most, b.requests+now.Sub(b.last).Seconds()*rate), now
	}
	if b.requests < 1 {
		return int(math.Ceil((1 - b.requests) / rate))
	}
	b.requests--
	return 0
}

// MinTokenRate is the lowest rate limit of a token. At that rate, a bucket fills in bucketLife.
const (
	MinTokenRate = 0.01
	bucketLife   = 100 * time.Second
)

// tokenRates holds the buckets of the ACL tokens that have a rate limit.
type tokenRates struct {
	mu      sync.Mutex
	buckets map[rateKey]*bucket // guarded by mu
	swept   time.Time           // guarded by mu
}

type rateKey struct {
	group string // the token's rate group, or else its accessor ID
	lane  lane
}

// lane selects one of a token's buckets. A program that exceeds its limit should not lose its locks or its token as well.
type lane uint8

const (
	laneRequests lane = iota
	laneRenewals
	laneKeyRenewals
	laneLogins
)

// take is like bucket.take for the bucket with the given key.
func (r *tokenRates) take(key rateKey, rate float64, now time.Time) (wait int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.swept) > bucketLife {
		r.swept = now
		maps.DeleteFunc(r.buckets, func(_ rateKey, b *bucket) bool { return now.Sub(b.last) > bucketLife })
	}
	b := r.buckets[key]
	if b == nil {
		if r.buckets == nil {
			r.buckets = map[rateKey]*bucket{}
		}
		b = &bucket{}
		r.buckets[key] = b
	}
	return b.take(rate, now)
}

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

// checkTokenRate rejects a request that exceeds the rate limit of its token.
func (x *Exchange) checkTokenRate() error {
	t := x.Identity()
	if t.RateLimit == 0 {
		return nil
	}
	key := rateKey{cmp.Or(t.RateGroup, t.Accessor), laneRequests}
	if x.base == "/v1/session/renew" {
		key.lane = laneRenewals
	} else if x.Query.Has(ParamRenew) && x.Request.Method == nethttp.MethodPut && strings.HasPrefix(x.base, "/v1/kv") {
		key.lane = laneKeyRenewals
	}
	wait := x.s.rates.take(key, t.RateLimit, x.start)
	if wait == 0 {
		return nil
	}
	x.DelayRejection()
	x.SetHeader("Retry-After", strconv.Itoa(wait))
	return &Problem{
		Status: nethttp.StatusTooManyRequests, Code: CodeTooMany,
		Text: fmt.Sprintf("too many requests with the token with AccessorID '%s'", t.Accessor),
		Hint: fmt.Sprintf("retry later; the token is limited to %g requests per second at each node", t.RateLimit),
	}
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

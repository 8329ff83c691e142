package fair

import (
	"math"
	"time"
)

// burst sets the size of a bucket, as a duration. A client may make as many requests at once as its
// rate limit allows in this time.
const burst = time.Second

// Bucket is the token bucket of a rate limit. The zero value is full.
type Bucket struct {
	requests float64 // the requests left in the bucket after the last refill
	last     time.Time
}

// Take charges one request to the bucket. It returns 0 if the request is allowed, and otherwise the
// number of seconds until it would be.
func (b *Bucket) Take(rate float64, now time.Time) (wait int) {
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

// Last returns the time of the latest request.
func (b *Bucket) Last() time.Time { return b.last }

package statefile

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// RateLimiter limits the rate of a writer. The zero value imposes no limit.
type RateLimiter struct {
	Ctx   context.Context
	Rate  int64 // bytes per second
	Began time.Time
	bytes int64
	// Unlimited, if set, reports whether the limit is currently lifted.
	Unlimited func() bool
}

// Wait accounts for bytes that were written, and sleeps until the rate allows more or ctx is
// done.
func (p *RateLimiter) Wait(bytes int) {
	if p.Rate == 0 {
		return
	}
	if p.Unlimited != nil && p.Unlimited() {
		p.Began, p.bytes = time.Now(), 0
		return
	}
	p.bytes += int64(bytes)
	ahead := time.Duration(float64(p.bytes)/float64(p.Rate)*float64(time.Second)) - time.Since(p.Began)
	if ahead > 0 {
		retry.Sleep(p.Ctx, ahead)
	}
}

package transfer

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Sleep calls retry.Sleep and returns the context's error.
func Sleep(ctx context.Context, d time.Duration) error {
	retry.Sleep(ctx, d)
	return ctx.Err()
}

package workload

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Rest forwards to retry.Sleep.
func Rest(ctx context.Context, d time.Duration) { retry.Sleep(ctx, d) }

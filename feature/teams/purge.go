package teams

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/accounting"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	// purgeAfter is how long expired results and lock-delays may stay while there is room for them.
	purgeAfter = 10 * time.Minute
	// purgeEvery is how often the leader looks for them, and purgePause the time between two purges in a row.
	purgeEvery = 2 * time.Second
	purgePause = 50 * time.Millisecond
)

// purgeLoop deletes expired results and lock-delays while this node leads, until the node stops.
func (g *gate) purgeLoop(ctx context.Context) {
	retry.Every(ctx, purgeEvery, func() {
		for g.needsPurge() && g.node.SubmitOwn(&command.Purge{}) == nil && retry.Sleep(ctx, purgePause) {
			g.refresh(ctx)
		}
	})
}

// needsPurge reports whether a purge is due.
func (g *gate) needsPurge() bool {
	clock, scarce := g.node.Tenure(), g.ledger.IsHalfFull(accounting.ResourceResults)
	if clock == nil {
		return false
	}
	first, err := g.state.FirstExpiry()
	return err == nil && first <= clock.Now() && (scarce || time.Duration(clock.Now()-first) >= purgeAfter)
}

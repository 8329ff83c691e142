package node

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// How often a backfill is tried.
const (
	backfillPause    = time.Second // also how soon it begins; doubled for each try that failed
	backfillMaxPause = 10 * time.Second
)

// backfilling fetches the history that a new copy has left out to serve the present
// first. It is no part of Raft and holds nothing up.
func (n *Node) backfilling() {
	backoff, told := retry.Backoff{Min: backfillPause, Max: backfillMaxPause}, ""
	for backoff.Wait(n.ctx) {
		switch err := n.backfill(); {
		case err == nil:
			backoff.Reset()
			told = ""
		case n.ctx.Err() == nil && !n.Paused() && err.Error() != told:
			told = err.Error()
			n.log.Info("the past is not here yet", "error", err)
		}
	}
}

// backfill asks one member after the other, until all of history is here.
func (n *Node) backfill() error {
	if n.parts.State.Backfilled() || n.contentsError() != nil {
		return nil // what is wrong is replaced as a whole
	}
	err := errors.New("there is no other member")
	for _, from := range n.nearest() {
		// Only the streams end when this copy is paused: what has come is kept.
		err = n.parts.State.Backfill(n.ctx, func(_ context.Context, req []byte) (io.ReadCloser, error) {
			ctx, err := n.syncing()
			if err != nil {
				return nil, err
			}
			return n.parts.Transport.FetchCopy(ctx, from, req)
		})
		if err == nil || n.ctx.Err() != nil || n.Paused() {
			break
		}
	}
	return err
}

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

// backfillLoop fetches the history that a new copy has left out to serve the present
// first. It is no part of Raft and holds nothing up.
func (tr *stateTransfer) backfillLoop() {
	backoff, logged := retry.Backoff{Min: backfillPause, Max: backfillMaxPause}, ""
	for backoff.Wait(tr.ctx) {
		switch err := tr.backfill(); {
		case err == nil:
			backoff.Reset()
			logged = ""
		case tr.ctx.Err() == nil && !tr.pauser.Paused() && err.Error() != logged:
			logged = err.Error()
			tr.log.Info("the past is not here yet", "error", err)
		}
	}
}

// backfill asks one member after the other, until all of history is here.
func (tr *stateTransfer) backfill() error {
	if tr.state.Backfilled() || tr.guard.stateError() != nil {
		return nil // what is wrong is replaced as a whole
	}
	err := errors.New("there is no other member")
	for _, from := range tr.cluster.nearest() {
		// Only the streams end when this copy is paused: what has come is kept.
		err = tr.state.Backfill(tr.ctx, func(_ context.Context, req []byte) (io.ReadCloser, error) {
			ctx, err := tr.pauser.syncing()
			if err != nil {
				return nil, err
			}
			return tr.transport.FetchCopy(ctx, from, req)
		})
		if err == nil || tr.ctx.Err() != nil || tr.pauser.Paused() {
			break
		}
	}
	return err
}

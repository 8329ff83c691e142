package replica

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// These constants bound the delay between backfill attempts.
const (
	backfillPause    = time.Second // also the initial delay; doubles after each failure
	backfillMaxPause = 10 * time.Second
)

// BackfillLoop fetches missing history in the background, until the node stops. A state transfer
// may leave out history so that this node can serve the current state sooner. The loop is
// independent of Raft and blocks nothing else.
func (tr *StateTransfer) BackfillLoop(probes func(time.Time) core.Results) {
	backoff, logged := retry.Backoff{Min: backfillPause, Max: backfillMaxPause}, retry.Repeats{}
	for backoff.Wait(tr.Ctx) {
		switch err := tr.backfill(probes); {
		case err == nil:
			backoff.Reset()
			logged = retry.Repeats{}
		case tr.Ctx.Err() == nil && !tr.pauser.Paused() && logged.IsNew(err):
			tr.Log.Info("cannot fetch older history yet; retrying", "error", err)
		}
	}
}

// backfill asks the other members in turn until this node has all retained history.
func (tr *StateTransfer) backfill(probes func(time.Time) core.Results) error {
	if tr.state.Backfilled() || tr.guard.StateError() != nil {
		return nil // a diverged state will be replaced entirely
	}
	err := errors.New("there is no other member")
	for _, from := range tr.cluster.Nearest() {
		// Pausing the node cancels only the streams, so that the history received so far is kept.
		err = tr.state.Backfill(tr.Ctx, func(ctx context.Context, req []byte) (io.ReadCloser, error) {
			syncing, err := tr.pauser.Syncing()
			if err != nil {
				return nil, err
			}
			ctx, cancel := context.WithCancel(ctx) // Backfill cancels ctx when it returns
			stop := context.AfterFunc(syncing, cancel)
			context.AfterFunc(ctx, func() { stop() })
			r := yieldingReader{ctx: ctx, probes: probes}
			r.yield()
			r.ReadCloser, err = tr.transport.FetchTransfer(ctx, from, req)
			return r, err
		})
		if err == nil || tr.Ctx.Err() != nil || tr.pauser.Paused() {
			break
		}
	}
	return err
}

// yieldingReader is the stream of a backfill. It stops reading while this node is behind a leader that
// it can reach, so that flow control leaves the link to the log.
type yieldingReader struct {
	io.ReadCloser
	ctx    context.Context
	probes func(time.Time) core.Results
}

func (r yieldingReader) Read(b []byte) (int, error) {
	r.yield()
	return r.ReadCloser.Read(b)
}

func (r yieldingReader) yield() {
	for {
		if p := r.probes(time.Now()); p.Behind <= core.TrailingLimit || p.Failure != nil || !retry.Sleep(r.ctx, backfillPause) {
			return
		}
	}
}

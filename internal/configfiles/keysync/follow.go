package keysync

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	// refreshInterval is the longest time between two listings. A change of the token's rights does not
	// end a blocking query, so it is noticed only by the next listing.
	refreshInterval = 15 * time.Second
	// minInterval is the shortest, so that a burst of writes does not cause a listing for each.
	minInterval   = 100 * time.Millisecond
	maxRetryDelay = 2 * time.Second
)

// ErrListAgain is what an update function returns to get another listing soon, even if no key changes.
var ErrListAgain = errors.New("the listing must be repeated")

// Lister is the part of *client.Client that Follow uses.
type Lister interface {
	List(ctx context.Context, prefix string, opts ...client.ReadOption) ([]command.Record, client.Meta, error)
}

// Follow calls update with all keys under prefix: at once, after they change, and at least every
// 15 seconds. It uses blocking queries instead of a change stream. Each listing is therefore one complete
// revision, never half of a transaction, and needs no history that compaction could remove.
//
// Follow returns when ctx is done, when update fails, when the first listing fails, or when a node
// rejects the request for good. It retries after other errors, and passes the first of each series to warn.
func Follow(ctx context.Context, l Lister, prefix string, opts []client.ReadOption, update func([]command.Record, client.Meta) error, warn func(error)) error {
	backoff := retry.Backoff{Min: minInterval, Max: maxRetryDelay}
	var index uint64
	for started, failing := false, false; ; {
		records, meta, err := l.List(ctx, prefix, append(slices.Clip(opts), client.Block(index, refreshInterval))...)
		delay := minInterval
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil:
			started, failing = true, false
			switch err := update(records, meta); {
			case errors.Is(err, ErrListAgain):
				index, delay = 0, backoff.Next()
			case err != nil:
				return err
			default:
				index = meta.Index
				backoff.Reset()
			}
		case !started || isPermanent(err):
			return err
		default:
			if !failing {
				warn(err)
			}
			// The cluster may come back with another history, in which the index means nothing.
			index, failing, delay = 0, true, backoff.Next()
		}
		if !retry.Sleep(ctx, delay) {
			return context.Cause(ctx)
		}
	}
}

func isPermanent(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && (e.Status == http.StatusBadRequest || e.Status == http.StatusUnauthorized || e.Status == http.StatusForbidden)
}

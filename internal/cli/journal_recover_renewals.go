package cli

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// keepRenewedKeys marks the keys as conflicts that a client has renewed since the recovery. A put of the same
// value and TTL is such a renewal, and does not appear in the key's history.
func keepRenewedKeys(ctx context.Context, c *client.Client, keys []*lostKey) error {
	expiring := map[string]*lostKey{}
	for _, k := range keys {
		if k.currentTTL > 0 && k.Action != "none" && k.Conflict == "" {
			expiring[k.Key] = k
		}
	}
	if len(expiring) == 0 {
		return nil
	}
	first, err := baseHeader(ctx, c, command.BaseRequest{Earliest: true})
	now, nowErr := baseHeader(ctx, c, command.BaseRequest{})
	err = cmp.Or(err, nowErr)
	for at := first.Moment; err == nil && at.Revision < now.Revision; {
		var page []byte
		if page, err = c.JournalChanges(ctx, at); err != nil {
			break
		}
		at, err = store.ReadRenewals(page, at, func(key string, revision uint64, left time.Duration) {
			// The cluster itself postpones an expiry by another amount than the TTL.
			if k := expiring[key]; k != nil && revision > max(k.fork, k.current) && left == k.currentTTL {
				k.Conflict = "renewed or written again since"
			}
		})
	}
	if isUnreadable(err) {
		return nil // unseenWrites describes this case too
	}
	return err
}

package edge

import (
	"context"
	"errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/subset"
)

// backfill fetches one page of the history that a synchronization has left out. It reports whether it
// has, which is false if nothing is missing, the disk lacks room, or the upstream cannot send it yet.
func (f *follower) backfill(ctx context.Context) (fetched bool, err error) {
	replica := f.cfg.Replica
	ranges := replica.Unfilled()
	waits := len(ranges) > 0 && !f.hasRoomForHistory()
	if waited := f.historyWaits.Swap(waits); waits && !waited {
		f.log.Warn(noRoomForHistory)
	}
	if len(ranges) == 0 || waits || !f.from.interleaves() {
		return false, nil
	}
	older := subset.OlderVersions{Oldest: ranges[0].Oldest}
	p, err := f.nextPage(ctx, ranges, true)
	if errors.Is(err, command.ErrHistoryAway) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if p.seen.oldest > ranges[0].Revision {
		return false, nil // the history has been compacted meanwhile, as the next update will say
	}
	older.Changes, older.Remaining, older.Head = p.changes, p.remaining, replica.State().Head
	p.seen.applyTo(&older.Head)
	if err := f.persist(ctx, func() error { return replica.Backfill(older) }); err != nil {
		return false, err
	}
	if replica.HistoryFrom() == 0 {
		f.log.Info("finished fetching older history", "from", f.from.link.Peer.Name)
	}
	return true, nil
}

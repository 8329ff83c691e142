package edge

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// backfill fetches one page of the history that a shortcut or a synchronization has left out. It reports whether
// it has, which is false if nothing is missing, the disk lacks room, or the upstream cannot send it yet.
func (f *feedReader) backfill(ctx context.Context) (fetched bool, err error) {
	replica := f.cfg.Replica
	if d := replica.Deferred(); d.Until > 0 {
		return f.replay(ctx, d) // comes first, because streams wait for it
	}
	ranges := replica.Unfilled()
	waits := len(ranges) > 0 && !f.hasRoomForHistory()
	if waited := f.historyWaits.Swap(waits); waits && !waited {
		f.log.Warn(noRoomForHistory)
	}
	if len(ranges) == 0 || waits {
		return false, nil
	}
	older := edgedb.OlderVersions{Oldest: ranges[0].Oldest}
	p, err := f.nextPage(ctx, ranges, true)
	if errors.Is(err, command.ErrHistoryAway) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if p.seen.Oldest > ranges[0].Revision {
		return false, nil // the history has been compacted meanwhile, as the next update will say
	}
	older.Changes, older.Remaining, older.Head = p.changes, p.remaining, replica.State().Head
	p.seen.ApplyTo(&older.Head)
	if err := f.persist(ctx, func() error { return replica.Backfill(older) }); err != nil {
		return false, err
	}
	if replica.HistoryFrom() == 0 {
		f.log.Info("finished fetching older history", "from", f.from.link.Peer.Name)
	}
	return true, nil
}

// replay is like backfill, for the next page of deferred changes.
func (f *feedReader) replay(ctx context.Context, d edgedb.Deferred) (fetched bool, err error) {
	size, resume := f.pageBytes(), f.unfinished.pageAt
	req := d.Append(binary.AppendUvarint(nil, uint64(size>>10)))
	req = bytesutil.AppendText(binary.AppendUvarint(req, uint64(resume.Size)), resume.Hash)
	b, took, err := f.callWhileFollowing(ctx, protocol.MethodReplay, req)
	if errors.Is(err, command.ErrHistoryAway) || errors.Is(err, command.ErrCompacted) {
		return false, nil // after a compaction, the next update ends the replay
	} else if err != nil {
		return false, err
	}
	fields := &bytesutil.Fields{Left: b}
	reached := edgedb.DecodePosition(fields)
	if fields.Left, took, err = f.receiveParts(ctx, fields.Left, took); err != nil {
		return false, err
	}
	f.unfinished.page, f.unfinished.pageAt = nil, protocol.ResumePoint{}
	if len(fields.Left) >= size {
		f.page.note(took, f.from.link.RoundTrip())
	}
	changes := protocol.DecodeChanges(fields)
	if fields.Failed() || reached.Revision > d.Until {
		return false, fmt.Errorf("%s sent an invalid page of deferred changes", f.from.link.Peer.Name)
	}
	return true, f.persist(ctx, func() error { return f.cfg.Replica.Replay(d.After, reached, changes) })
}

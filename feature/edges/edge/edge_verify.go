package edge

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// compare reports whether the replica and an upstream have the same versions of the given prefixes at
// a head, or the same newest versions. It also returns the upstream's compaction point.
func (e *Edge) compare(ctx context.Context, u *uplink, at edgedb.Head, prefixes command.Subset, newest bool) (equal bool, seen protocol.Compaction, err error) {
	if len(prefixes) == 0 {
		return true, seen, nil
	}
	ranges := make([]command.Versions, len(prefixes))
	for i, prefix := range prefixes {
		ranges[i] = command.Versions{Oldest: at.Oldest, Revision: at.Revision, Prefix: prefix, Newest: newest}
	}
	b, err := u.link.Call(ctx, protocol.MethodHashes, (&protocol.RangeRequest{Ranges: ranges}).Encode(), 0)
	theirs, seen, err := protocol.DecodeHashes(b, len(ranges), err)
	if err != nil || seen.Oldest > at.Revision {
		return false, seen, err
	}
	for i, sel := range ranges {
		mine, err := protocol.HashRange(ctx, protocol.NewHasher(), e.scanReplica, sel)
		if errors.Is(err, command.ErrCorrupt) || (err == nil && mine != theirs[i]) {
			return false, seen, nil
		} else if err != nil {
			return false, seen, err
		}
	}
	return true, seen, nil
}

// scanReplica is the protocol.ScanFunc of this edge's replica. It selects what the replica has, even if it is
// behind the selection.
func (e *Edge) scanReplica(sel command.Versions, fn func(command.Change) bool) error {
	v, err := e.cfg.Replica.View()
	if err != nil {
		return err
	}
	defer v.Close()
	sel.Revision = min(sel.Revision, v.Revision())
	return v.ScanVersions(sel, fn)
}

// verifyPeriodically compares the replica with an upstream until ctx is done. The time of the next
// comparison is kept across links, so that an unstable link does not prevent it.
func (e *Edge) verifyPeriodically(ctx context.Context, u *uplink) {
	period := e.cfg.VerifyPeriod
	if period == 0 {
		return
	}
	for retry.Sleep(ctx, max(time.Until(e.status.lastCompared().Add(period/2+jitter(period)/2)), min(period, protocol.RemoteWait))) {
		state, unfilled := e.cfg.Replica.State(), e.cfg.Replica.HistoryFrom() > 0
		if !u.placed.Load() {
			continue
		}
		at := state.Head
		equal, seen, err := e.compare(ctx, u, at, state.Served(), unfilled)
		now := e.cfg.Replica.State()
		switch {
		case err != nil:
			e.log.Debug("cannot verify the subset", "error", err)
		case equal:
			e.status.verified()
		case seen.Oldest > at.Oldest || now.Head.Oldest != at.Oldest || now.Generation != state.Generation:
			// History was compacted or replaced meanwhile, so the difference proves nothing.
		default:
			e.log.Error("this edge's data differs from its upstream's; repairing it", "upstream", u.link.Peer.Name, "revision", at.Revision)
			e.doubt.Store(true)
		}
	}
}

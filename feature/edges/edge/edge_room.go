package edge

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

const (
	// A download that did not fit is repeated after a pause even without more space, because the data may
	// have shrunk. The pause doubles with each failure.
	minNoRoomPause = time.Hour
	maxNoRoomPause = 24 * time.Hour
	// minSpaceGain is the number of bytes, beyond an eighth, by which free space must grow to end the pause.
	minSpaceGain = 256 << 10
	// ampleSpace is the free space above which a working copy keeps overwritten versions, which saves commits.
	ampleSpace = 256 << 20

	noRoomToErase    = command.NoRoom + " to erase withdrawn keys; this edge no longer serves them, and erases them when it has more space"
	noRoomForHistory = command.NoRoom + " for older history; this edge follows its keys, and fetches the history when it has more space"
)

// abandon removes a working copy that has filled the disk, and delays the next attempt. problem names the
// data that did not fit.
func (f *feedReader) abandon(wait *edgedb.RoomWait, problem string, cause error) error {
	f.cfg.Replica.DiscardWork()
	f.dropUnfinished()
	err := fmt.Errorf("%s; free some space, or narrow the site policy: %w", problem, cause)
	free := f.cfg.Replica.FreeSpace()
	wait.Begin(f.cfg.Replica, err, edgedb.RoomRetry{FreeAbove: free + free/8 + minSpaceGain, MinPause: minNoRoomPause, MaxPause: maxNoRoomPause})
	f.log.Error("removed a download that does not fit on the disk", "error", err)
	f.rerouted.Notify()
	if f.once {
		return err
	}
	return errRestart
}

// dropUnfinished makes the feed continue at the replica's own position, after an update may have been dropped.
func (f *feedReader) dropUnfinished() {
	f.unfinished = unfinished{}
}

// makeRoom gives up the withdrawn prefixes and the history that a synchronization to target would drop at
// its end, so that the replica can free their space first. It returns errRestart if there were any.
func (f *feedReader) makeRoom(ctx context.Context, old *edgedb.State, target edgedb.Head) error {
	head := old.Head
	if target.Revision > head.Revision && f.knowsOutages() { // otherwise the history may have to be set aside
		protocol.Compaction{Oldest: target.Oldest, Buried: target.Buried}.ApplyTo(&head)
	}
	if head.Oldest == old.Head.Oldest && slices.Equal(old.Served(), old.Held) {
		return nil
	}
	return cmp.Or(f.persist(ctx, func() error { return f.cfg.Replica.Adopt(head, old.Served()) }), errRestart)
}

// patch tries to repair corrupt records without a copy of the replica, and reports whether it has.
func (f *feedReader) patch(ctx context.Context, head edgedb.Head) bool {
	f.patching = true
	err := f.cfg.Replica.Patch(head, func(sel command.Versions) ([]command.Change, error) {
		p, err := f.nextPage(ctx, []command.Versions{sel}, false)
		return p.changes, err
	})
	f.patching = false
	if err != nil {
		f.log.Warn("cannot repair the replica in place", "error", err)
		return false
	}
	f.counts.repairs.Add(1)
	f.log.Info("repaired the corrupt records in place", "from", f.from.link.Peer.Name)
	return true
}

// hasRoomForHistory reports whether the next page of history leaves room for a synchronization. It is
// checked in advance, because history goes into the replica's own file.
func (f *feedReader) hasRoomForHistory() bool {
	fits := func() bool { return f.cfg.Replica.HasRoomToGrow(2 * int64(f.page.get())) } // bbolt half fills its pages
	if !fits() {
		f.page = pageSize{}
	}
	return fits()
}

// canRelay reports whether the edge takes all of the site's keys. Otherwise a sibling must take over.
func (e *Edge) canRelay() bool {
	return e.status.writeProblem() == "" && e.roomForPrefixes.Problem() == nil && !e.keepsLostPrefixes.Load()
}

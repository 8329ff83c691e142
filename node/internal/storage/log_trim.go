package storage

import (
	"errors"
	"sort"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// hashicorp/raft trims its log by number of entries, and only after a snapshot. Entries differ in
// size by a factor of a million, so a count does not bound the log's size. The node therefore
// enforces the limit in bytes itself. It may delete any entry that is durable in the state file,
// because that file is the Raft snapshot.

const (
	trimPeriod     = time.Second
	trimWarnPeriod = 10 * time.Minute
	// minTrailingBytes caps the size of the last minTrailing entries, which are kept even if they
	// exceed Config.LogRetention.
	minTrailingBytes = 64 << 20
	// The log may exceed its limit by 1/trimSlack before it is trimmed, because each trim syncs the
	// disk.
	trimSlack = 4
	// With less than twice the reserve free, the log is limited to 1/lowLogShare of the reserve, so
	// that the log does not cause writes to be rejected.
	lowLogShare = 4
	// On a full disk, the log is limited to 1/fullLogShare of the reserve, and to the entries
	// written in the last fullLogAge. A single old entry can keep a whole segment file from being
	// deleted.
	fullLogShare = 16
	fullLogAge   = 5 * time.Second
)

// logTrimmer holds the state that TrimLoop keeps between ticks.
type logTrimmer struct {
	recent   []uint64  // the last index at each tick of the last fullLogAge
	warned   time.Time // when a trim for lack of space was last logged
	reported string    // the last error that was logged
}

// TrimLoop keeps the log within its limit in bytes until the node stops.
func (lk *LogKeeper) TrimLoop() {
	var t logTrimmer
	retry.Every(lk.Ctx, trimPeriod, func() {
		d := lk.disk.Disk()
		if d.State.Down() || lk.Failure() != nil {
			return
		}
		err := lk.trimLog(&t, d)
		if err == nil && IsLow(d) {
			err = lk.logs.ReleaseSpace()
		}
		if err != nil && !errors.Is(err, command.ErrStopping) && err.Error() != t.reported {
			t.reported = err.Error()
			lk.Log.Warn("cannot free the space of old Raft log entries", "error", err)
		}
	})
}

// logByteLimit returns how many bytes of the log to keep if the disk has enough space.
func (lk *LogKeeper) logByteLimit(last uint64) uint64 {
	least := lk.logs.Bytes(last-min(last, minTrailing), last)
	limit := max(lk.Cfg.LogRetention, min(least, minTrailingBytes))
	if lk.logHolds.Load() > 0 || lk.offers.Load() > 0 {
		limit = 2 * max(limit, minTrailingBytes) // the entries after a state transfer will be needed
	}
	return limit
}

// trimLog deletes the oldest entries if the log exceeds its limit.
func (lk *LogKeeper) trimLog(t *logTrimmer, d nodestatus.Disk) error {
	lk.trimMu.Lock()
	defer lk.trimMu.Unlock()
	first, last, err := lk.logs.Bounds()
	if err != nil || last == 0 {
		return err
	}

	t.recent = append(t.recent, last)
	if len(t.recent) > int(fullLogAge/trimPeriod)+1 {
		t.recent = t.recent[1:]
	}

	full, limit := d.State == command.DiskFull, lk.logByteLimit(last)
	wanted := limit
	if full {
		limit = min(limit, d.Reserve/fullLogShare)
	} else if IsLow(d) {
		limit = min(limit, d.Reserve/lowLogShare)
	}
	if !full && lk.logs.Bytes(first-1, last) <= limit+limit/trimSlack {
		return nil
	}

	keep := first + uint64(sort.Search(int(last-first), func(i int) bool { return lk.logs.Bytes(first+uint64(i)-1, last) <= limit }))
	if full && len(t.recent) > int(fullLogAge/trimPeriod) {
		keep = max(keep, t.recent[0])
	}
	// Keep the entries that Raft has yet to apply, and the snapshot's last entry, which Raft refers
	// to when it resumes replication to a member after a state transfer.
	snapshots, err := lk.snapshots.List()
	if err != nil || len(snapshots) == 0 {
		return err
	}
	if keep = min(keep, last, snapshots[0].Index, lk.cluster.AppliedIndex()); keep <= first {
		return nil
	}

	if (full || limit < wanted) && time.Since(t.warned) > trimWarnPeriod {
		t.warned = time.Now()
		lk.Log.Warn("the disk is low on space: keeping less of the Raft log than --log-retention, so absent members will catch up by state transfer",
			"mib", lk.logs.Bytes(first-1, keep-1)>>20)
	}
	return lk.raftLog.DeleteRange(first, keep-1)
}

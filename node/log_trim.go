package node

import (
	"errors"
	"sort"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// hashicorp/raft trims its log by counts of entries, and only after a snapshot. Entries differ in size
// by a factor of a million, so counts alone bound nothing. The state file is the snapshot, so any entry
// that is durable in it may go at any time, and the node enforces the limit in bytes itself.

const (
	trimPeriod     = time.Second
	trimWarnPeriod = 10 * time.Minute
	// leastTrailingBytes bounds what the leastTrailing entries may take beyond Config.LogRetention.
	leastTrailingBytes = 64 << 20
	// The log may exceed its limit by one of trimSlack parts before it is trimmed, since each trim syncs the disk.
	trimSlack = 4
	// With less than twice the reserve free, the log keeps one of lowLogShare parts of the reserve,
	// so that it is not the reason for refusing writes.
	lowLogShare = 4
	// On a full disk the log keeps one of fullLogShare parts of the reserve, and of that only what
	// was written in the last fullLogAge: one old entry may keep a whole segment file alive.
	fullLogShare = 16
	fullLogAge   = 5 * time.Second
)

// logTrimmer is what trimLoop remembers.
type logTrimmer struct {
	recent   []uint64  // the last index at each tick of the last fullLogAge
	warned   time.Time // when a trim for lack of space was last logged
	reported string    // the last error that was logged
}

// trimLoop keeps the log within its limit in bytes until the node stops.
func (lk *logKeeper) trimLoop() {
	var t logTrimmer
	retry.Every(lk.ctx, trimPeriod, func() {
		d := lk.disk.Disk()
		if d.State.Down() || lk.Failure() != nil {
			return
		}
		err := lk.trimLog(&t, d)
		if err == nil && isLow(d) {
			err = lk.logs.ReleaseSpace()
		}
		if err != nil && !errors.Is(err, command.ErrStopping) && err.Error() != t.reported {
			t.reported = err.Error()
			lk.log.Warn("cannot free the space of old Raft log entries", "error", err)
		}
	})
}

// isLow reports whether a disk has less than twice its reserve free.
func isLow(d command.Disk) bool { return d.State == command.DiskFull || d.Free < 2*d.Reserve }

// logByteLimit is how many bytes of the log to keep on a disk that has space.
func (lk *logKeeper) logByteLimit(last uint64) uint64 {
	least := lk.logs.Bytes(last-min(last, leastTrailing), last)
	limit := max(lk.cfg.LogRetention, min(least, leastTrailingBytes))
	if lk.logHolds.Load() > 0 || lk.offers.Load() > 0 {
		limit = 2 * max(limit, leastTrailingBytes) // the entries after a state transfer will be needed
	}
	return limit
}

// trimLog deletes the oldest entries if the log exceeds its limit.
func (lk *logKeeper) trimLog(t *logTrimmer, d command.Disk) error {
	lk.trimMu.Lock()
	defer lk.trimMu.Unlock()
	first, last, err := lk.logs.Bounds()
	if err != nil || last == 0 {
		return err
	}
	if t.recent = append(t.recent, last); len(t.recent) > int(fullLogAge/trimPeriod)+1 {
		t.recent = t.recent[1:]
	}
	full, limit := d.State == command.DiskFull, lk.logByteLimit(last)
	wanted := limit
	if full {
		limit = min(limit, d.Reserve/fullLogShare)
	} else if isLow(d) {
		limit = min(limit, d.Reserve/lowLogShare)
	}
	if !full && lk.logs.Bytes(first-1, last) <= limit+limit/trimSlack {
		return nil
	}
	keep := first + uint64(sort.Search(int(last-first), func(i int) bool { return lk.logs.Bytes(first+uint64(i)-1, last) <= limit }))
	if full && len(t.recent) > int(fullLogAge/trimPeriod) {
		keep = max(keep, t.recent[0])
	}
	// Raft still reads the entries that it has not applied, and names the last entry of the state
	// to a member that took a state transfer.
	snapshots, err := lk.snapshots.List()
	if err != nil || len(snapshots) == 0 {
		return err
	}
	if keep = min(keep, last, snapshots[0].Index, lk.cluster.AppliedIndex()); keep <= first {
		return nil
	}
	if (full || limit < wanted) && time.Since(t.warned) > trimWarnPeriod {
		t.warned = time.Now()
		lk.log.Warn("the disk is low on space: keeping less of the Raft log than --log-retention, so absent members will catch up by state transfer",
			"mib", lk.logs.Bytes(first-1, keep-1)>>20)
	}
	return lk.raftLog.DeleteRange(first, keep-1)
}

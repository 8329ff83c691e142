package service

import (
	"math"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// Deleted and overwritten values stay in the state file until their history is compacted, which may
// never happen in a cluster that rejects puts. So while a voter's disk is full or nearly full, the
// leader compacts earlier than Config.History calls for. A learner's full disk never causes history
// to be dropped.

const (
	reclaimPeriod = time.Second
	// reclaimSettle is how long a disk must stay full, with compaction idle, before history is
	// dropped. Trimming the log, or the previous step, may free enough space in that time.
	reclaimSettle = 3 * time.Second
	// History is never dropped to free less than 1/reclaimMinShare of the disk reserve.
	reclaimMinShare = 128
)

// ReclaimLoop drops abandoned restores, and history whose space is needed, whenever this node is
// the leader. It returns when the node stops.
func (cp *Compactor) ReclaimLoop() {
	var staged stagedWatch
	var dropped uint64 // the compaction point after the last step
	since, reported := cp.Cfg.Clock.Monotonic(), ""
	retry.Every(cp.Ctx, reclaimPeriod, func() {
		now := cp.Cfg.Clock.Monotonic()
		if cp.cluster.Tenure() == nil { // not the leader
			since, staged = now, stagedWatch{}
			return
		}
		err := cp.dropAbandonedRestore(&staged, now)
		switch want, least := cp.spaceWanted(); {
		case want == 0:
			since = now
			cp.deletes.NextRound()
		case cp.state.Compacting() && cp.state.OldestRevision() == dropped:
			since = now
		case err == nil && (now-since >= reclaimSettle || cp.deletes.IsExhausted()):
			before := cp.state.OldestRevision()
			err = cp.dropHistory(want, least)
			if cp.state.OldestRevision() > before {
				dropped = cp.state.OldestRevision()
			} else if err == nil {
				cp.deletes.NextRound()
			}
			since = cp.Cfg.Clock.Monotonic()
		}
		switch {
		case err == nil, command.ClassesInterrupted.Has(err), cp.Ctx.Err() != nil:
		case err.Error() != reported:
			reported = err.Error()
			cp.Log.Warn("cannot free disk space", "error", err)
		}
	})
}

// spaceWanted returns two sizes in bytes. The first is how much history to drop for the voters
// whose disks are full or within half a disk reserve of being full. It is 0 if there are no such
// voters. The second is the smallest amount of history that is worth dropping. An amount is worth
// dropping only if it would make a difference to one of those voters, or if deletes are waiting for
// its space. History may be the only way to undo a mistake.
func (cp *Compactor) spaceWanted() (want, least uint64) {
	d := cp.disk.Disk()
	least = math.MaxUint64
	consider := func(state command.DiskState, free uint64) {
		if state == command.DiskFull || (free > 0 && free < d.Reserve+d.Reserve/2) { // 0 means not reported
			recovered := d.Reserve + d.Reserve/8
			want = max(want, 2*d.Reserve-min(free, 2*d.Reserve))
			least = min(least, max(recovered-min(free, recovered), d.Reserve/8))
		}
	}
	consider(d.State, d.Free)
	others, _ := cp.cluster.Voters()
	for _, id := range others {
		switch r, ok := cp.reports.Recent(id); {
		case !ok:
		case cp.disk.TransferRescues(r.Report):
			want, least = math.MaxUint64, d.Reserve/reclaimMinShare
		case !storage.IsOutOfSpace(r.Report, d.Reserve): // else it could not apply the compaction
			consider(r.Disk, r.FreeMiB<<20)
		}
	}
	if d.State == command.DiskFull || cp.disk.QuorumIsFull() {
		// The estimate of what history takes omits the overhead of its pages.
		least /= 2
		if cp.deletes.IsExhausted() {
			least = d.Reserve / reclaimMinShare
		}
	}
	return want, least
}

// dropHistory moves the compaction point forward to free disk space. The want argument is the
// approximate number of bytes to free. dropHistory does nothing if it would free fewer bytes than
// the least argument.
func (cp *Compactor) dropHistory(want, least uint64) error {
	start, bytes, err := cp.state.HistoryStartToFree(want)
	if err != nil || bytes == 0 || bytes < least {
		return err
	}
	if start > cp.state.Revision() {
		if err := cp.stepRevision(); err != nil {
			return err
		}
	}
	if start = min(start, cp.state.Revision()); start <= cp.state.OldestRevision() {
		return nil
	}
	late, copied := cp.journals.LateJournals(start)
	if want, _ := cp.spaceWanted(); want == 0 {
		return nil // space was freed meanwhile
	}
	oldest := cp.state.OldestRevision()
	first, _ := cp.state.PointOf(max(oldest, 1)) // only for the alert
	if err := cp.gate.SubmitOwn(&command.Compact{Revision: start}); err != nil {
		return err
	}
	cp.Log.Warn("compacted history early to free space, because a voter's disk is full or nearly full",
		"oldest-revision-was", oldest, "oldest-revision", start, "mib", bytes>>20)
	if len(late) > 0 {
		cp.Log.Error("some journals may not have stored the compacted history; those will start a new timeline", "journals", late)
	}
	if copied {
		return nil
	}
	return cp.recordHistoryLoss(first, start)
}

// recordHistoryLoss raises an alert that history was lost: it was dropped before its retention
// period ended, and no journal had copied it.
func (cp *Compactor) recordHistoryLoss(first command.PointInTime, start uint64) error {
	v, err := cp.guard.View()
	if err != nil {
		return err
	}
	record, revision, err := backupcoverage.ReadCoverageRecord(v, command.SettingHistoryCoverage)
	v.Close()
	if err != nil {
		return err
	}
	kept, _ := cp.state.PointOf(start)
	lost := command.Interval{
		Source: command.SourceHistory, Until: kept.Time,
		First: command.PointInTime{Revision: first.Revision, Time: first.Time}, Last: command.PointInTime{Revision: start - 1, Time: kept.Time},
	}
	record.AddLosses(command.Coverage{lost}, cp.Cfg.Clock.Wall())
	return cp.gate.SubmitOwn(record.Put(command.SettingHistoryCoverage, revision))
}

// stepRevision creates a revision without changing any key, so that the previous revision can be
// compacted. The latest revision is always kept whole, and the records of a large delete can take
// as much space as the keys did. stepRevision stages and drops one byte, because every release
// understands those commands.
func (cp *Compactor) stepRevision() error {
	const id = "reclaim"
	if staged, _, err := cp.state.StagedRestore(); err != nil || staged != "" {
		return err // staging would drop the chunks of the restore in progress
	}
	if err := cp.gate.SubmitOwn(&command.Stage{ID: id, Data: []byte{0}}); err != nil {
		return err
	}
	return cp.gate.SubmitOwn(&command.Stage{ID: id})
}

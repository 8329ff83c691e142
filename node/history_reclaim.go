package node

import (
	"errors"
	"math"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Deleted and replaced values stay in the state file for as long as history does, which in a cluster that
// refuses puts may be for ever. So while a voter's disk is full or nearly so, the leader moves the compaction point
// ahead of Config.History. The disk of a learner never costs the cluster its history.

const (
	reclaimPeriod = time.Second
	// reclaimSettle is how long a disk must stay full, with compaction idle, before history is given up:
	// trimming the log, or the previous step, may be enough.
	reclaimSettle = 3 * time.Second
	// History is not given up for less than one of reclaimLeastShare parts of the reserve.
	reclaimLeastShare = 128
	// reclaimJournalWait bounds how long running journals get to copy the history that is about to go.
	reclaimJournalWait = 30 * time.Second
)

// reclaimLoop frees space that only the leader can free, until the node stops.
func (n *Node) reclaimLoop() {
	var staged stagedWatch
	var dropped uint64 // the compaction point after the last step
	since, reported := n.cfg.Clock.Steady(), ""
	retry.Every(n.ctx, reclaimPeriod, func() {
		now := n.cfg.Clock.Steady()
		if n.tenure() == nil { // it does not lead
			since, staged = now, stagedWatch{}
			return
		}
		err := n.dropAbandonedRestore(&staged, now)
		switch want, least := n.spaceWanted(); {
		case want == 0:
			since = now
			n.deletes.nextRound()
		case n.parts.State.Compacting() && n.parts.State.OldestRevision() == dropped:
			since = now
		case err == nil && (now-since >= reclaimSettle || n.deletes.isExhausted()):
			before := n.parts.State.OldestRevision()
			if err = n.giveUpHistory(want, least); n.parts.State.OldestRevision() > before {
				dropped = n.parts.State.OldestRevision()
			} else if err == nil {
				n.deletes.nextRound()
			}
			since = n.cfg.Clock.Steady()
		}
		switch {
		case err == nil, errors.Is(err, command.ErrNotLeader), errors.Is(err, command.ErrOutcomeUnknown), n.ctx.Err() != nil:
		case err.Error() != reported:
			reported = err.Error()
			n.log.Warn("cannot free disk space", "error", err)
		}
	})
}

// spaceWanted returns how many bytes of history to give up for the voters whose disks are full or within
// half a reserve of it, 0 if there are none, and the least that is worth giving up. While puts are
// accepted, that is as much as makes a difference to one of those voters.
func (n *Node) spaceWanted() (want, least uint64) {
	d := n.Disk()
	least = math.MaxUint64
	consider := func(state command.DiskState, free uint64) {
		if state == command.DiskFull || free > 0 && free < d.Reserve+d.Reserve/2 { // 0: it does not say
			recovered := d.Reserve + d.Reserve/8
			want = max(want, 2*d.Reserve-min(free, 2*d.Reserve))
			least = min(least, max(recovered-min(free, recovered), d.Reserve/8))
		}
	}
	consider(d.State, d.Free)
	others, _ := n.voters()
	for _, id := range others {
		switch r, ok := n.recentReport(id); {
		case !ok:
		case n.copyRescues(r.Report):
			want, least = math.MaxUint64, d.Reserve/reclaimLeastShare
		case !isOutOfSpace(r.Report, d.Reserve): // or it could not apply the compaction
			consider(r.Disk, r.FreeMiB<<20)
		}
	}
	if d.State == command.DiskFull || n.quorumIsFull() {
		least = d.Reserve / reclaimLeastShare
	}
	return want, least
}

// giveUpHistory moves the compaction point to free about want bytes, unless it would free fewer than least.
func (n *Node) giveUpHistory(want, least uint64) error {
	start, bytes, err := n.parts.State.HistoryStartToFree(want)
	if err != nil || bytes == 0 || bytes < least {
		return err
	}
	if start > n.parts.State.Revision() {
		if err := n.stepRevision(); err != nil {
			return err
		}
	}
	if start = min(start, n.parts.State.Revision()); start <= n.parts.State.OldestRevision() {
		return nil
	}
	late, copied := n.lateJournals(start)
	if want, _ := n.spaceWanted(); want == 0 {
		return nil // space was freed meanwhile
	}
	oldest := n.parts.State.OldestRevision()
	first, _ := n.parts.State.Moment(max(oldest, 1)) // only for the alert
	if err := n.submitOwn(&command.Compact{Revision: start}); err != nil {
		return err
	}
	n.log.Warn("a voter's disk is full or nearly full: dropped history ahead of its retention to free the space of deleted and replaced values",
		"oldest-revision-was", oldest, "oldest-revision", start, "mib", bytes>>20)
	if len(late) > 0 {
		n.log.Error("journals may not have copied the dropped history; each that has not will start a new timeline", "journals", late)
	}
	if copied {
		return nil
	}
	return n.recordHistoryLoss(first, start)
}

// recordHistoryLoss raises the alert for history that was dropped before its retention had ended, and that no journal has.
func (n *Node) recordHistoryLoss(first command.Moment, start uint64) error {
	v, err := n.View()
	if err != nil {
		return err
	}
	record, revision, err := command.ReadCoverageRecord(v, command.SettingHistoryCoverage)
	v.Close()
	if err != nil {
		return err
	}
	kept, _ := n.parts.State.Moment(start)
	lost := command.Interval{
		Source: command.SourceHistory, Until: kept.Time,
		First: command.Moment{Revision: first.Revision, Time: first.Time}, Last: command.Moment{Revision: start - 1, Time: kept.Time},
	}
	record.AddLosses(command.Coverage{lost}, n.cfg.Clock.Wall())
	return n.submitOwn(record.Put(command.SettingHistoryCoverage, revision))
}

// stepRevision makes a new revision without changing a key. The newest revision is always kept whole, and the
// records of a large delete can take as much space as the keys did. Staging and dropping one byte does that
// with commands that every release knows.
func (n *Node) stepRevision() error {
	const id = "reclaim"
	if staged, _, err := n.parts.State.StagedRestore(); err != nil || staged != "" {
		return err // a first piece would drop those of the restore in progress
	}
	if err := n.submitOwn(&command.Stage{ID: id, Data: []byte{0}}); err != nil {
		return err
	}
	return n.submitOwn(&command.Stage{ID: id})
}

package replica

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// The writer of a backup or journal must get every revision. If its learner defers a backlog, it waits for the
// backfill. That learner therefore catches up in order if compaction could overtake the backfill. It need not
// once the journal has a revision that the learner lacks, which proves that another node can feed it.

const (
	// releaseTimeout is how long a learner waits for the leader's list of journals, in addition to the round trips.
	releaseTimeout = 5 * time.Second
	// Journals can wait for a backfill if the retention is journalMargin times their backlog. The backfill
	// then stays within the retained size as long as new writes leave it that fraction of the link.
	journalMargin = 8
	// JournalsCanWaitFlag is the request of MethodFetch that lets a learner defer its backlog despite its journals.
	JournalsCanWaitFlag = "w"
)

// hasOvertaken reports whether a journal is being written, and has stored a revision after the given one.
func hasOvertaken(j command.Journal, revision uint64) bool {
	return j.Durable.Revision > revision && j.Problem == "" && j.SilentSeconds < storage.JournalLate.Seconds()
}

// ReleaseLoop calls releaseJournals while this learner is behind a leader that it can reach.
func (tr *StateTransfer) ReleaseLoop(probes func(time.Time) core.Results) {
	for tr.Cfg.Self.Role == command.RoleLearner && retry.Sleep(tr.Ctx, time.Second) {
		if p := probes(time.Now()); p.Behind > time.Second && p.Failure == nil && !tr.pauser.Paused() {
			tr.releaseJournals(tr.Ctx)
		}
	}
}

// releaseJournals records which journals no longer depend on this learner.
func (tr *StateTransfer) releaseJournals(ctx context.Context) {
	if !tr.state.FeedsJournal() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, core.AnySiteTimeout(tr.transport, releaseTimeout))
	defer cancel()
	all, _ := tr.journals.Journals(ctx) // after an error, the learner catches up in order
	for _, j := range all {
		if hasOvertaken(j, tr.state.Revision()) {
			tr.state.ReleaseJournal(j.Name)
		}
	}
}

// journalNeeds reports whether a learner that feeds a journal can catch up from the log, and needs
// entries of the range for that. A shortcut withholds its entries from all members.
func (sc *Shortcuts) journalNeeds(e entryRange, members []command.Member) bool {
	first, _, _ := sc.logs.Bounds() // after an error, the log counts as complete
	return slices.ContainsFunc(members, func(m command.Member) bool {
		r, _ := sc.reports.Get(m.ID) // even an old report counts, because the learner may return at any time
		needsRange := first <= r.LastIndex+1 && r.LastIndex <= e.to
		return r.FeedsJournal && needsRange && !sc.journalsCanWait(r) && !sc.journalsHaveLeft(r)
	})
}

// journalsHaveLeft reports whether all journals continue without an absent learner, which cannot say so itself.
func (sc *Shortcuts) journalsHaveLeft(r core.Reported) bool {
	if sc.Cfg.Clock.Monotonic()-r.At < 2*storage.JournalLate {
		return false
	}
	all, err := sc.journals.ListJournals(sc.Ctx, struct{}{})
	return err == nil && !slices.ContainsFunc(all, func(j command.Journal) bool { return !hasOvertaken(j, r.Revision) })
}

// fetchRequest returns the request of MethodFetch for a member.
func (sc *Shortcuts) fetchRequest(id string) []byte {
	if r, _ := sc.reports.Get(id); r.FeedsJournal && sc.journalsCanWait(r) {
		return []byte(JournalsCanWaitFlag)
	}
	return nil
}

// journalsCanWait reports whether the changes that a learner and the journals lack are far from being compacted.
// A running backfill must end first, so that a series of them cannot keep a journal waiting.
func (sc *Shortcuts) journalsCanWait(r core.Reported) bool {
	all, err := sc.journals.ListJournals(sc.Ctx, struct{}{})
	if err != nil || r.HistoryFrom > 0 {
		return false
	}
	keep := sc.Cfg.History
	start, err := sc.state.HistoryStart(command.Retention{
		Age:     keep.Age / journalMargin,
		Changes: keep.Changes / journalMargin,
		Bytes:   keep.Bytes / journalMargin,
	})
	return err == nil && start <= r.Revision &&
		!slices.ContainsFunc(all, func(j command.Journal) bool { return j.Durable.Revision > 0 && j.Durable.Revision < start })
}

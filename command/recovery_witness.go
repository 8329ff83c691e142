package command

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

// Witness is a replica or a journal that has a revision which the cluster may have lost in a disk revert.
type Witness struct {
	// Name describes the witness in the leader's log.
	Name            string
	Epoch, Revision uint64
	// Lineage is in hexadecimal, or empty if it is unknown.
	Lineage string `json:",omitempty"`
	// Site is set for an edge, by the member that passes its report on.
	Site string `json:",omitempty"`
	// Trusted is set by a member for its own lost writes, and cleared by any node that gets the report from a
	// peer with a learner's certificate. Only a trusted witness changes access for the whole cluster.
	Trusted bool `json:",omitempty"`
	// Rejoined is set, with only Name, once holdfast rejoin has saved the node's lost writes. It is cleared like Trusted.
	Rejoined bool `json:",omitempty"`
	// Common is a revision up to which a member shares the cluster's history. It is set together with Records.
	Common uint64 `json:",omitempty"`
	// Restrictions are those that a replica enforces at Revision.
	Restrictions Restrictions `json:",omitzero"`
	// Records, if set, describes security records at Revision.
	Records *WitnessedRecords `json:",omitempty"`
	// Locks lists the locks that may have been acquired in the lost revisions.
	Locks []WitnessedLock `json:",omitempty"`
	// Longest is ignored. Writers of journals send it up to protocol version 10.
	Longest time.Duration `json:",omitempty"`
	// Unreadable is set if the locks are unknown, because a writer cannot read its files, a replica is corrupt,
	// or an edge is too old or has not stored them.
	Unreadable bool `json:",omitempty"`
	// Time is the time of Revision. Only journals set it, which leave it to the leader to tell which revisions are lost.
	Time time.Time `json:",omitzero"`
	// Required holds the requirements at Revision. Members report them in Records instead.
	Required []JournalRequirement `json:",omitempty"`
	// Location is set if the backup has continued at another location, which the report describes.
	Location string `json:",omitempty"`
	// Wall is the time of a replica's last entry, in Unix nanoseconds. Like Time, it lets the leader recognize a
	// lost revision whose lineage it has compacted.
	Wall int64 `json:",omitempty"`
}

// LostAfter calls Outages.LostAfter for the witness's last entry.
func (w *Witness) LostAfter(outages Outages) uint64 {
	wall := w.Wall
	if !w.Time.IsZero() {
		wall = w.Time.UnixNano()
	}
	return outages.LostAfter(w.Revision, wall)
}

// ConcernsLocks reports whether w may know of lost locks.
func (w *Witness) ConcernsLocks() bool { return len(w.Locks) > 0 || w.Unreadable }

// AddPause adds the witness's own pause, which was stored at the given revision. That
// pause is the only trace of the holders that an earlier recovery has lost.
func (w *Witness) AddPause(p LockPause, revision uint64) {
	w.Unreadable = w.Unreadable || p.Unknown || IsIndefinite(p.Length)
	for _, k := range p.Keys {
		switch {
		case k.Until < Never:
		case k.IsPrefix:
			w.Unreadable = true
		default:
			w.Locks = append(w.Locks, WitnessedLock{Key: k.Key, Session: Session{ID: k.Holder}, Unknown: true, Revision: revision})
		}
	}
}

// WitnessedLock is a lock that is held or retained in a witness's replica.
type WitnessedLock struct {
	Key []byte
	// Session has only its ID if Unknown is set, as for another site's session at an edge.
	Session Session
	Unknown bool `json:",omitempty"`
	// Revision is a revision at or before which the lock was acquired.
	Revision uint64
	// Admitted is set if Key belongs to a contender that holds its semaphore.
	Admitted bool `json:",omitempty"`
	// ReadOnly is set by the member that feeds an edge, if the edge's site may not write the lock.
	ReadOnly bool `json:",omitempty"`
}

// Name returns the key of the lock, or of the semaphore for which it contends.
func (l *WitnessedLock) Name() string {
	rec := Record{Key: string(l.Key), Session: l.Session.ID}
	return cmp.Or(rec.Semaphore(), rec.Key)
}

// NoteAdmission updates a contender's lock from list, the record of Name. A contender may be admitted to
// the semaphore long after it has locked its own key.
func (l *WitnessedLock) NoteAdmission(list Record) {
	if l.Name() != string(l.Key) && bytes.Contains(list.Value, []byte(l.Session.ID)) {
		l.Admitted, l.Revision = true, max(l.Revision, list.ModifyRevision)
	}
}

// witnessTimeout limits one attempt to report. Each lock adds lockTimeout, for the sake of low-bandwidth links.
const witnessTimeout, lockTimeout = 5 * time.Second, 250 * time.Millisecond

// IsUnheard reports whether a witness's report has failed for a temporary reason, so that the witness must
// keep its data and repeat the report. Other errors come from corrupt data or an older version.
func IsUnheard(err error) bool {
	_, network := errors.AsType[net.Error](err) // includes timeouts
	temporary := (ClassLeaderless | ClassDelayed).Has(err) || errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, context.Canceled)
	return errors.Is(err, errReport) && (network || temporary)
}

// errReport distinguishes the errors of a report's delivery from those of the witness's disk.
var errReport = errors.New("report the lost writes")

// Send calls report with w and a timeout. IsUnheard classifies its error.
func (w Witness) Send(ctx context.Context, report func(context.Context, Witness) error) error {
	items := len(w.Locks)
	if w.Records != nil {
		items += len(w.Records.Versions)
	}
	ctx, cancel := context.WithTimeout(ctx, witnessTimeout+time.Duration(items)*lockTimeout)
	defer cancel()
	if err := report(ctx, w); err != nil {
		return fmt.Errorf("%w: %w", errReport, err)
	}
	return nil
}

// The explanation of ReplicaStatus.UnheardJournals, and its remedy.
const (
	UnheardJournals       = "the leader grants locks without having heard from a backup or journal that could reveal a disk revert"
	UnheardJournalsRemedy = "make it available; if the voters' disks were reverted, run holdfast operator advance-revision now, and stop the earlier holders of locks"
)

// UnreportedLocks is the log message for an error of lossreport.ReportLostLocks.
const UnreportedLocks = "cannot tell the leader of the locks in the lost writes, so they can get a second holder"

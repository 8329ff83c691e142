package command

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// MinJump is the least by which revisions jump in a recovery.
const MinJump = 1 << 30

// MaxAdvance is the highest AdvanceRevision.After. It leaves room for millions of further jumps below
// 2^53, above which JSON numbers are not exact.
const MaxAdvance = 1 << 50

// AdvanceRevision makes revisions jump far above both the current revision and After, so that the fencing
// tokens of a lost history are not issued again. It keeps keys, sessions and history. It also starts a
// LockPause, because holders from the lost history may still be running.
type AdvanceRevision struct{ After uint64 }

// Kind implements Command.
func (*AdvanceRevision) Kind() Kind { return KindAdvanceRevision }

func (c *AdvanceRevision) append(b []byte) []byte { return binary.AppendUvarint(b, c.After) }

// FencingRemedy says how the former target of a mirror continues above the given revision of its source.
func FencingRemedy(revision uint64) string {
	return fmt.Sprintf("if clients lock these keys, stop them at the source and run holdfast operator advance-revision --after-rev %d at the target", revision)
}

// Witness is a replica or a journal that has a revision which the cluster may have lost in a rollback.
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
	// Common is a revision up to which a member shares the cluster's history. It is set together with Records.
	Common uint64 `json:",omitempty"`
	// Restrictions are those that a replica enforces at Revision.
	Restrictions Restrictions `json:",omitzero"`
	// Records, if set, describes security records at Revision.
	Records *WitnessedRecords `json:",omitempty"`
	// Locks lists the locks that may have been acquired in the lost revisions.
	Locks []WitnessedLock `json:",omitempty"`
	// Longest is LockPause.Longest at Revision, or the rest of a longer pause. It also covers the holders that
	// Locks does not list.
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

// WrittenDuring reports whether the witness's last entry was made in one of the outages, and is therefore lost.
func (w *Witness) WrittenDuring(outages Outages) bool { return w.LostAfter(outages) > 0 }

// LostAfter calls Outages.LostAfter for the witness's last entry.
func (w *Witness) LostAfter(outages Outages) uint64 {
	wall := w.Wall
	if !w.Time.IsZero() {
		wall = w.Time.UnixNano()
	}
	return outages.LostAfter(w.Revision, wall)
}

// ConcernsLocks reports whether w may call for a longer pause of locks.
func (w *Witness) ConcernsLocks() bool { return len(w.Locks) > 0 || w.Longest > 0 || w.Unreadable }

// AddPause adds the witness's own pause, which was stored at the given revision, as of the cluster time now. That
// pause is the only trace of the holders that an earlier recovery has lost.
func (w *Witness) AddPause(p LockPause, revision uint64, now Stamp) {
	w.Longest, w.Unreadable = max(w.Longest, p.Longest, p.Left(now)), w.Unreadable || p.Unknown || IsIndefinite(p.Length)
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

// DeletedLocks lists the latest locks whose keys were deleted while they were held. Edges and journals lack the
// records of retained locks, so they must assume that such a delete was not the holder's release.
type DeletedLocks []WitnessedLock

// Add appends l. The list is bounded, so that a client that releases many locks by deleting them does not
// fill LockPause.Keys, which would pause unrelated keys.
func (d *DeletedLocks) Add(l WitnessedLock) {
	*d = append((*d)[max(len(*d)+1-MaxPausedKeys/2, 0):], l)
}

// Remove drops the lock on key, which has been acquired again.
func (d *DeletedLocks) Remove(key string) {
	*d = slices.DeleteFunc(*d, func(l WitnessedLock) bool { return string(l.Key) == key })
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

// ReportLoss calls ReportLostLocks, ReportACLMode and reportAllRecords for the replica of the named member.
func ReportLoss(ctx context.Context, open func() (View, error), name string, common uint64, report func(context.Context, Witness) error) error {
	err := ReportLostLocks(ctx, open, common, func(ctx context.Context, w Witness) error {
		w.Name = name
		return report(ctx, w)
	})
	if IsUnheard(err) {
		return err
	}
	if modeErr := ReportACLMode(ctx, open, name, common, report); modeErr != nil {
		if err = errors.Join(err, fmt.Errorf("the ACL mode may be lost, so check holdfast acl mode: %w", modeErr)); IsUnheard(modeErr) {
			return err
		}
	}
	if recordsErr := reportAllRecords(ctx, open, name, common, report); recordsErr != nil {
		return errors.Join(err, fmt.Errorf("security changes may be lost, so check the tokens, lockouts and site policies: %w", recordsErr))
	}
	return err
}

// The explanation of ReplicaStatus.UnheardJournals, and its remedy.
const (
	UnheardJournals       = "the leader grants locks without having heard from a backup or journal that could reveal a rollback"
	UnheardJournalsRemedy = "make it available; if the voters' disks were rolled back, run holdfast operator advance-revision now, and stop the earlier holders of locks"
)

// UnreportedLocks is the log message for an error of ReportLostLocks.
const UnreportedLocks = "cannot tell the leader of the locks in the lost writes, so they can get a second holder"

// ReportLostLocks calls report with a replica's revision, and the locks that may have been acquired after the revision common.
func ReportLostLocks(ctx context.Context, open func() (View, error), common uint64, report func(context.Context, Witness) error) error {
	v, err := open()
	if err != nil {
		return err
	}
	w, err := witnessOf(v, common)
	v.Close()
	return cmp.Or(w.Send(ctx, report), err)
}

// witnessOf returns as much as it can read, also with an error.
func witnessOf(v View, common uint64) (Witness, error) {
	pause, pausedAt, err := ReadLockPause(v)
	w := Witness{Epoch: v.Cluster().Epoch, Revision: v.Revision(), Longest: pause.Longest}
	var now Stamp
	if stamped, ok := v.(interface{ Stamp() (Stamp, time.Time) }); ok {
		stamp, wall := stamped.Stamp()
		now, w.Wall = stamp, wall.UnixNano()
	}
	var locks []WitnessedLock
	add := func(key, session string) bool {
		locks = append(locks, WitnessedLock{Key: []byte(key), Session: Session{ID: strings.Clone(session)}})
		return true
	}
	err = cmp.Or(err, v.Locks("", add))
	held := len(locks)
	err = cmp.Or(err, v.RetainedLocks("", add))
	for i, l := range locks {
		s, missing := v.Session(l.Session.ID)
		l.Session.TTL, l.Session.LockDelay = s.TTL, s.LockDelay
		if i < held {
			rec, failed := v.Get(string(l.Key))
			l.Revision, l.Unknown, err = rec.ModifyRevision, missing != nil, cmp.Or(err, failed)
			if errors.Is(failed, ErrCorrupt) {
				l.Revision = w.Revision
			}
		} else {
			l.Revision = v.OldestRevision() // in case the delete is no longer in history
			_ = v.KeyHistory(string(l.Key), func(c Change) bool { l.Revision = c.At.Revision; return false })
			if missing != nil { // the session has probably ended, so its lock must not wait for an operator
				l.Session.TTL = max(w.Longest, MinLockPause).String()
			}
		}
		list, _ := v.Get(l.Name()) // a semaphore may have no list yet
		if l.NoteAdmission(list); l.Revision > common {
			w.Locks = append(w.Locks, l)
		}
	}
	w.Unreadable = errors.Is(err, ErrCorrupt) && w.Revision > common
	// An edge receives the recovered cluster's settings before its keys. A pause with a higher revision than
	// the keys may therefore be the cluster's current pause, which is not lost.
	if common < pausedAt && pausedAt <= w.Revision {
		w.AddPause(pause, pausedAt, now)
	}
	return w, err
}

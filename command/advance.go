package command

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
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

// Witness is a replica or a journal that has a revision which the cluster may have lost in a rollback.
type Witness struct {
	// Name describes the witness in the leader's log.
	Name            string
	Epoch, Revision uint64
	// Lineage is in hexadecimal, or empty if it is unknown.
	Lineage string `json:",omitempty"`
	// Locks lists the locks that may have been acquired in the lost revisions.
	Locks []WitnessedLock `json:",omitempty"`

	// The remaining fields are set by journals, which leave it to the leader to tell which revisions are lost.

	// Time is the time of Revision, and Longest is LockPause.Longest at that revision.
	Time    time.Time     `json:",omitzero"`
	Longest time.Duration `json:",omitempty"`
	// Unreadable is set if the writer cannot read its files, so that the locks are unknown.
	Unreadable bool `json:",omitempty"`
}

// WitnessedLock is a lock that is held in a witness's replica.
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

// witnessTimeout limits how long a replica delays its repair to report its locks.
const witnessTimeout = 5 * time.Second

// UnreportedLocks is the log message for an error of ReportLostLocks.
const UnreportedLocks = "cannot tell the leader of the locks in the lost writes, so they can get a second holder"

// ReportLostLocks calls report if a replica has locked keys that have changed after the revision common.
func ReportLostLocks(ctx context.Context, open func() (View, error), common uint64, report func(context.Context, Witness) error) error {
	v, err := open()
	if err != nil {
		return err
	}
	w := Witness{Epoch: v.Cluster().Epoch, Revision: v.Revision()}
	var keys []string
	err = v.Locks("", func(key, _ string) bool { keys = append(keys, strings.Clone(key)); return true })
	for _, key := range keys {
		rec, failed := v.Get(key)
		s, missing := v.Session(rec.Session)
		s = Session{ID: strings.Clone(rec.Session), TTL: s.TTL, LockDelay: s.LockDelay}
		l := WitnessedLock{Key: []byte(key), Session: s, Unknown: missing != nil, Revision: rec.ModifyRevision}
		list, _ := v.Get(l.Name()) // a semaphore may have no list yet
		l.NoteAdmission(list)
		if err = cmp.Or(err, failed); l.Revision > common {
			w.Locks = append(w.Locks, l)
		}
	}
	if v.Close(); len(w.Locks) == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, witnessTimeout)
	defer cancel()
	return cmp.Or(report(ctx, w), err)
}

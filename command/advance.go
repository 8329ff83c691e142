package command

import (
	"cmp"
	"context"
	"encoding/binary"
	"strings"
	"time"
)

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
}

// WitnessedLock is a lock that is held in a witness's replica.
type WitnessedLock struct {
	Key []byte
	// Session has only its ID if Unknown is set, as for another site's session at an edge.
	Session Session
	Unknown bool `json:",omitempty"`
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
		if err = cmp.Or(err, failed); rec.ModifyRevision > common {
			s, missing := v.Session(rec.Session)
			w.Locks = append(w.Locks, WitnessedLock{[]byte(key), Session{ID: strings.Clone(rec.Session), TTL: s.TTL, LockDelay: s.LockDelay}, missing != nil})
		}
	}
	if v.Close(); len(w.Locks) == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, witnessTimeout)
	defer cancel()
	return cmp.Or(report(ctx, w), err)
}

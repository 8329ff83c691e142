package store

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// A write that changes nothing normally leaves no trace. After a site promotion or a rollback, such a write may
// still contradict a lost one, which holdfast journal recover must then not bring back. The state therefore
// records these writes for command.RecoveryPeriod: the first put of each key counts as a change, and a delete
// that finds no key, or that covers a prefix, leaves a mark.

const (
	// spaceDeletes holds the marks in a hash table, which bounds their number. The value of a slot is the hash
	// of the deleted key or prefix. It is empty after a collision, and then matches every name in the slot.
	spaceDeletes = systemSpace + "g/"
	// Keys and prefixes have separate slots.
	markOfKey, markOfPrefix = "k", "p"
)

// deleteMark returns the key and the value of the mark for a name.
func deleteMark(kind, name string) (slot string, hash []byte) {
	sum := sha256.Sum256([]byte(name))
	return spaceDeletes + kind + hex.EncodeToString(sum[:2]), sum[2:10]
}

// recentRecovery returns the first revision after the last recovery, or 0 unless writes must be recorded.
func (b *Batch) recentRecovery() uint64 {
	if len(b.meta.Forks) == 0 || !b.HasUsedLevel(command.LevelFleets) {
		return 0
	}
	last := &b.meta.Forks[len(b.meta.Forks)-1]
	if _, now := b.Stamp(); !last.IsRecent(now) {
		return 0
	}
	return last.Begins
}

// mustRewrite reports whether a put of the same value counts as a change of rec. The revision of a locked key is its
// fencing token and must stay, and the renewal of a TTL is recorded anyway.
func (b *Batch) mustRewrite(rec *command.Record) bool {
	return rec.ModifyRevision < b.recentRecovery() && rec.Session == "" && rec.TTL == 0 && !isSystem(rec.Key)
}

// MarkDeletes records the deletes of c that history does not show. c must have succeeded in the pending revision.
func (b *Batch) MarkDeletes(c command.Command) error {
	since := b.recentRecovery()
	if since == 0 {
		return nil
	}
	for op := range command.Ops(c) {
		if op.Verb == command.VerbDeleteTree {
			b.markDelete(markOfPrefix, op.Key, since)
		} else if op.Verb.Deletes() {
			if last, ok, err := b.lookupKey(op.Key); err != nil {
				return b.fail(err)
			} else if !ok || last.at.Rev != b.NextRevision() {
				b.markDelete(markOfKey, op.Key, since)
			}
		}
	}
	return b.err
}

// markDelete stores one mark, unless it was already stored at or after the revision since.
func (b *Batch) markDelete(kind, name string, since uint64) {
	slot, hash := deleteMark(kind, name)
	rec, ok, err := b.Get(slot)
	switch {
	case err != nil:
		_ = b.fail(err)
		return
	case !ok:
		rec = command.Record{Key: slot, CreateRevision: b.NextRevision()}
	case !bytes.Equal(rec.Value, hash):
		hash = nil
	}
	if rec.ModifyRevision < since || len(rec.Value) != len(hash) {
		rec.Value = hash
		b.Put(rec)
	}
}

// MarkedDelete returns the revision of the last mark that covers key, or 0 if there is none.
func (v *View) MarkedDelete(key string) (revision uint64, err error) {
	look := func(kind, name string) {
		slot, hash := deleteMark(kind, name)
		rec, failed := v.Get(slot)
		if failed == nil && (len(rec.Value) == 0 || bytes.Equal(rec.Value, hash)) {
			revision = max(revision, rec.ModifyRevision)
		} else if !errors.Is(failed, command.ErrKeyNotFound) {
			err = cmp.Or(err, failed)
		}
	}
	look(markOfKey, key)
	for i := range len(key) + 1 {
		look(markOfPrefix, key[:i])
	}
	return revision, err
}

// LastRecovery returns the first revision and the time of the last promotion, jump or rebuild. The time of a rebuild
// is not stored. It is derived from the cluster time, and so is too late by the length of all outages since.
func (v *View) LastRecovery() (revision uint64, at time.Time) {
	if forks := v.version.meta.Forks; len(forks) > 0 {
		return forks[len(forks)-1].Begins, forks[len(forks)-1].At
	}
	stamp, now := v.Stamp()
	return max(v.Restored(), command.MinJump), now.Add(-time.Duration(stamp))
}

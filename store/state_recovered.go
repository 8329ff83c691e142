package store

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// A write that changes nothing normally leaves no trace. After a site promotion or a disk revert, such a write may
// still contradict a lost one, which holdfast backup journal recover must then not bring back. The state therefore
// records these writes for epochs.RecoveryPeriod: the first put of each key counts as a change, and a delete
// that finds no key, or that covers a prefix, leaves a mark.

// spaceDeletes holds the marks in a hash table, which bounds their number. If the slot of a mark is taken, a wider mark
// takes its place. A client that deletes very many missing keys thus ends up with one mark for their common prefix.
const spaceDeletes = schema.SystemSpace + "g/"

// deleteMark describes a set of deleted keys. Each kind has its own slots.
type deleteMark struct{ kind, name string }

const (
	markOfKey      = "k"
	markOfPrefix   = "p"
	markOfTopLevel = "t" // all keys without a slash
)

// record returns the key and the value under which m is stored. Wider prefixes do not share slots with narrower
// ones, and the empty prefix has a slot of its own.
func (m deleteMark) record() (slot string, hash []byte) {
	const depths = 4
	sum := sha256.Sum256([]byte(m.name))
	slot = spaceDeletes + m.kind
	if m.name != "" {
		slot += fmt.Sprintf("%d%x", min(strings.Count(m.name, "/"), depths), sum[:2])
	}
	return slot, sum[2:10]
}

// andWider returns m, followed by ever wider marks that cover it. The last one covers all keys.
func (m deleteMark) andWider() []deleteMark {
	marks := []deleteMark{m}
	if m.kind == markOfKey && !strings.Contains(m.name, "/") {
		marks = append(marks, deleteMark{kind: markOfTopLevel})
	}
	for i := len(m.name); i >= 0; i-- {
		if i == 0 || m.name[i-1] == '/' {
			marks = append(marks, deleteMark{markOfPrefix, m.name[:i]})
		}
	}
	return marks
}

// recentRecovery returns the first revision after the last recovery, or 0 unless writes must be recorded.
func (b *Batch) recentRecovery() uint64 {
	if len(b.meta.Forks) == 0 || !b.HasUsedProtocol(command.ProtocolFleets) {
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
	return rec.ModifyRevision < b.recentRecovery() && rec.Session == "" && rec.TTL == 0 && !schema.IsSystem(rec.Key)
}

// MarkDeletes records the deletes of c that history does not show. c must have succeeded in the pending revision.
func (b *Batch) MarkDeletes(c command.Command) error {
	since := b.recentRecovery()
	if since == 0 {
		return nil
	}
	for op := range command.Ops(c) {
		if op.Verb == command.VerbDeleteTree {
			b.markDelete(deleteMark{markOfPrefix, op.Key}, since)
		} else if op.Verb.Deletes() {
			if last, ok, err := b.lookupKey(op.Key); err != nil {
				return b.fail(err)
			} else if !ok || last.at.Rev != b.NextRevision() {
				b.markDelete(deleteMark{markOfKey, op.Key}, since)
			}
		}
	}
	return b.err
}

// markDelete stores the narrowest mark for m that has room, unless one was stored at or after the revision since.
func (b *Batch) markDelete(m deleteMark, since uint64) {
	var narrowest command.Record
	for _, m := range slices.Backward(m.andWider()) {
		slot, hash := m.record()
		switch rec, ok, err := b.Get(slot); {
		case b.fail(err) != nil:
			return
		case !ok:
			narrowest = command.Record{Key: slot, Value: hash, CreateRevision: b.NextRevision()}
		case !bytes.Equal(rec.Value, hash):
		case rec.ModifyRevision >= since:
			return
		default:
			narrowest = rec
		}
	}
	b.Put(narrowest)
}

// Touched returns the revision of a write to key that its history does not show, or 0. That is the last
// renewal or, if the key does not exist, any later mark that covers it.
func (v *View) Touched(key string) (revision uint64, err error) {
	var last command.Record
	exists := true
	if err = v.KeyHistory(key, func(c command.Change) bool { last, exists = c.Record, exists && !c.Deleted; return c.Deleted }); err == nil && last.TTL > 0 {
		revision, err = v.lastRenewal(key, last.TTL)
	}
	if err != nil || (exists && last.Key != "") {
		return revision, err
	}
	marks := deleteMark{markOfKey, key}.andWider()
	for i := range len(key) {
		marks = append(marks, deleteMark{markOfPrefix, key[:i+1]})
	}
	for _, m := range marks {
		slot, hash := m.record()
		if rec, err := v.Get(slot); err != nil && !errors.Is(err, command.ErrKeyNotFound) {
			return 0, err
		} else if bytes.Equal(rec.Value, hash) {
			revision = max(revision, rec.ModifyRevision)
		}
	}
	return revision, nil
}

// lastRenewal returns the revision at which a client last gave key its TTL, or 0. The cluster itself postpones an expiry
// by another amount than the TTL. If history is too short to show that, the change counts as a renewal.
func (v *View) lastRenewal(key string, ttl time.Duration) (revision uint64, err error) {
	err = v.KeyHistory(spaceExpiry+key, func(c command.Change) bool {
		if c.Deleted {
			return true
		}
		deadline := command.Stamp(binary.BigEndian.Uint64(c.Record.Value))
		if at, err := v.pointOf(c.At.Revision); err != nil || time.Duration(deadline-at.Stamp) == ttl {
			revision = c.At.Revision
		}
		return revision == 0
	})
	return revision, err
}

// LastRecovery returns the first revision and the time of the last promotion, jump or restore, or else of the cluster.
func (v *View) LastRecovery() (revision uint64, at time.Time) {
	m := &v.version.meta
	if n := len(m.Forks); n > 0 && m.Forks[n-1].Begins > m.Restored.Revision {
		return m.Forks[n-1].Begins, m.Forks[n-1].At
	} else if m.Restored.Wall != 0 {
		return m.Restored.Revision, time.Unix(0, m.Restored.Wall)
	}
	revision = max(m.Restored.Revision, 1)
	if first, err := v.pointOf(revision); err == nil {
		return revision, first.Time
	}
	return revision, time.Unix(0, m.Wall-int64(m.Stamp)) // too late by the length of all outages
}

// RecoveredAfter reports whether a promotion, a jump or a restore has happened after a revision.
func (b *Batch) RecoveredAfter(revision uint64) bool {
	forks := b.meta.Forks
	return b.meta.Restored.Revision > revision || (len(forks) > 0 && forks[len(forks)-1].Begins > revision)
}

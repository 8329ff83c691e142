package client

import (
	"bytes"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/btree"

	"github.com/holdfast-db/holdfast/command"
)

// prefixReplica holds the keys under a prefix at one revision. It begins as a listing, and then takes lists of changes,
// so that a change costs only its own size.
type prefixReplica struct {
	replicaSource
	// records is a copy-on-write tree. A copy costs nothing, and a change copies only the nodes on the path to its key.
	records  btree.Map[string, *command.Record]
	revision uint64
	// freshAsOf is a time before which all acknowledged writes are included, or zero if no such time is known.
	freshAsOf time.Time
	log       keyLog
	// listed is the Meta of the initial listing, except that its Index advances with each change.
	listed Meta
	// last is the Meta of the latest response.
	last Meta
}

// clone returns an independent copy of r. Like a write, it must not run at the same time as another use of r.
func (r *prefixReplica) clone() *prefixReplica {
	c := *r
	c.records, c.log.keys = *r.records.Copy(), slices.Clip(c.log.keys)
	return &c
}

// meta returns the Meta that a listing of r would have.
func (r *prefixReplica) meta() Meta {
	m := r.last
	m.Index, m.Applied, m.Filtered = r.listed.Index, r.revision, r.listed.Filtered
	return m
}

// continuesWith reports whether a response is about the same history as r, and was filtered by the same rules.
func (r *prefixReplica) continuesWith(m Meta) bool {
	// Each node counts the replacements of its history by itself.
	otherHistory := m.Node == r.last.Node && m.history != r.last.history
	return r.listed.rules == m.rules && !r.isOtherCluster(m) && !otherHistory
}

func (r *prefixReplica) isOtherCluster(m Meta) bool {
	return r.listed.cluster != "" && m.cluster != "" && r.listed.cluster != m.cluster
}

// apply advances r by a list of changes that continues it.
func (r *prefixReplica) apply(b changeBatch) {
	for _, ch := range b.changes {
		if ch.Op == OpDelete {
			r.records.Delete(ch.Record.Key)
		} else {
			r.store(ch.Record)
		}
		r.listed.Index = ch.Index
	}
	r.log.add(b.changes, r.records.Len())
	r.revision, r.last = max(r.revision+1, b.next)-1, b.meta
	// The node's staleness applies to the replica only if that has all that the node had.
	if asOf := b.meta.freshAsOf(b.sent); r.revision >= b.meta.Applied && asOf.After(r.freshAsOf) {
		r.freshAsOf = asOf
	}
}

// minUnshared is the size from which a decoded value shares little memory with others.
const minUnshared = 1 << 10

// store adds a record, and copies the parts that would keep the memory of other records alive.
func (r *prefixReplica) store(record command.Record) {
	record.Key = strings.Clone(record.Key)
	if len(record.Value) < minUnshared {
		record.Value = bytes.Clone(record.Value)
	}
	r.records.Set(record.Key, &record)
}

// since implements CacheView.Since.
func (r *prefixReplica) since(earlier *prefixReplica) iter.Seq2[string, *command.Record] {
	keys, known := r.log.since(earlier.log)
	if !known {
		keys = append(r.records.Keys(), earlier.records.Keys()...)
	}
	return func(yield func(string, *command.Record) bool) {
		for _, key := range slices.Compact(slices.Sorted(slices.Values(keys))) {
			now, _ := r.records.Get(key)
			before, _ := earlier.records.Get(key)
			if !sameRecord(now, before) && !yield(key, now) {
				return
			}
		}
	}
}

// differsFrom reports whether a key has changed since an earlier state of the prefix.
func (r *prefixReplica) differsFrom(earlier *prefixReplica) bool {
	if r.log.listing == earlier.log.listing {
		return r.log.total != earlier.log.total
	}
	for range r.since(earlier) {
		return true
	}
	return false
}

// sameRecord compares two records, which may be nil. Revisions alone do not tell, because a rebuilt cluster can use the
// same revision for another value.
func sameRecord(a, b *command.Record) bool {
	if a == b || a == nil || b == nil {
		return a == b
	}
	return a.ModifyRevision == b.ModifyRevision && a.Session == b.Session && a.Content().Equal(b.Content())
}

// keyLog lists the keys of a replica's latest changes. A copy stays valid, because keys are only appended.
type keyLog struct {
	listing *byte // differs between two listings of the prefix
	keys    []string
	total   int // including those that have been dropped
}

// add appends the keys of the changes. It drops old keys once reading them would cost more than comparing all records.
func (l *keyLog) add(changes []Change, records int) {
	if keep := records + minChangesLimit; len(l.keys) > 2*keep {
		l.keys = slices.Clone(l.keys[len(l.keys)-keep:])
	}
	for _, ch := range changes {
		l.keys = append(l.keys, strings.Clone(ch.Record.Key))
	}
	l.total += len(changes)
}

// since returns the keys that were added after an earlier copy of the log, if it still has them.
func (l *keyLog) since(earlier keyLog) (keys []string, known bool) {
	added := l.total - earlier.total
	if l.listing != earlier.listing || added < 0 || added > len(l.keys) {
		return nil, false
	}
	return l.keys[len(l.keys)-added:], true
}

package store

import (
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// spaceDeploys has a record for each prefix that has had a deploy, for as long as the prefix has keys. The record is
// rewritten whenever a key under the prefix is deleted, so it still dates that deletion after history is compacted.
// Its value names one key under the prefix, which spares most deletions the search for a remaining key.
const spaceDeploys = schema.SystemSpace + "p/"

// TrackDeletes makes LastDelete work for prefix from the pending revision on, if prefix is empty or ends with a slash.
func (b *Batch) TrackDeletes(prefix string) error {
	if prefix != "" && !strings.HasSuffix(prefix, "/") {
		return nil
	}
	if _, tracked, err := b.Modified(spaceDeploys + prefix); err != nil || tracked {
		return err
	}
	return b.renewTracking(prefix, command.Record{Key: spaceDeploys + prefix, CreateRevision: b.NextRevision()})
}

// LastDelete returns a revision after which no key under prefix was deleted. That is the later of the last deletion
// and the first call of TrackDeletes. tracked is false if no such revision is known.
func (b *Batch) LastDelete(prefix string) (revision uint64, tracked bool, err error) {
	return b.Modified(spaceDeploys + prefix)
}

// DescendsFrom reports whether the keys have got from their state at revision to the current one by ordinary writes. They
// have not if a snapshot file has been restored since, or if the revision belongs to a history that the cluster has lost.
func (b *Batch) DescendsFrom(revision uint64) bool {
	return b.meta.Restored.Revision <= revision && b.meta.CheckRevision(revision) == nil
}

// noteDeletes renews the records of the tracked prefixes that lose keys in the pending revision.
func (b *Batch) noteDeletes() {
	previous := ""
	for _, c := range b.pending() {
		if !c.Deleted || !isUserChange(c) {
			continue
		}
		for prefix := range command.Folders(c.Rec.Key) {
			if previous != "" && strings.HasPrefix(previous, prefix) {
				continue
			}
			rec, tracked, err := b.Get(spaceDeploys + prefix)
			if err == nil && tracked && rec.ModifyRevision < b.NextRevision() {
				err = b.renewTracking(prefix, rec)
			}
			if b.fail(err) != nil {
				return
			}
		}
		previous = c.Rec.Key
	}
}

// renewTracking stores rec as the record of prefix, or deletes it if the prefix has no keys.
func (b *Batch) renewTracking(prefix string, rec command.Record) (err error) {
	hasKeys := false
	if len(rec.Value) > 0 {
		_, hasKeys, err = b.Modified(string(rec.Value))
	}
	if err == nil && !hasKeys {
		err = b.ScanRevisions(prefix, "", func(key string, _ uint64) bool {
			rec.Value, hasKeys = []byte(key), true
			return false
		})
	}
	if hasKeys {
		b.Put(rec)
	} else {
		b.Delete(rec.Key)
	}
	return err
}

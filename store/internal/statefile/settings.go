package statefile

import (
	"bytes"
	"strings"
	"sync"

	"github.com/tidwall/btree"

	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// KeyTree is an ordered map from a key to its last change. It is copy-on-write, so a copy takes
// constant time.
type KeyTree = btree.Map[string, *schema.Change]

// settingsIndex holds the last change of each setting in a file's history.
type settingsIndex struct {
	mu       sync.Mutex
	keys     *KeyTree // guarded by mu; never modified once it is set
	revision uint64   // guarded by mu: the revision that keys describes
	err      error    // guarded by mu: the reason why keys could not be built at revision
}

// IndexSettings returns the last change of each setting in the file. The first call reads all of the
// file's history, and later calls read only the changes since the previous call. limit, if not 0, is
// the last revision to read, and floor is the first revision of the complete history.
func (t *Tx) IndexSettings(limit, floor uint64) (*KeyTree, error) {
	m, err := t.Meta()
	if err != nil {
		return nil, err
	}
	revision, index := m.Revision, &t.File.settings
	if limit > 0 {
		revision = min(revision, limit)
	}
	index.mu.Lock()
	defer index.mu.Unlock()
	if index.revision == revision && (index.keys != nil || index.err != nil) {
		return index.keys, index.err
	}
	keys, from := new(KeyTree), schema.Position{}
	if index.keys != nil && index.revision < revision && index.revision >= floor { // no delete in between is compacted
		keys, from = index.keys.Copy(), schema.Position{Rev: index.revision + 1}
	}
	if err = t.addSettings(keys, from, revision); err != nil {
		keys = nil
	}
	index.keys, index.revision, index.err = keys, revision, err
	return keys, err
}

// addSettings adds the changes of settings from the given position up to a revision to keys.
func (t *Tx) addSettings(keys *KeyTree, from schema.Position, revision uint64) error {
	cursor, err := t.Cursor(schema.BucketHistory)
	if err != nil {
		return err
	}
	var first []byte
	if !from.IsZero() {
		b := from.Bytes()
		first = b[:]
	}
	for err = cursor.Seek(first); err == nil && cursor.Key != nil; err = cursor.Next() {
		at, err := schema.DecodePosition(cursor.Key)
		if err != nil || at.Rev > revision {
			return err
		}
		var c schema.Change
		if err := c.Decode(at, cursor.Value, ""); err != nil {
			return err
		}
		if c.Table == schema.TableKV && strings.HasPrefix(c.Rec.Key, schema.SpaceSettings) {
			own := new(schema.Change) // it must outlive the transaction
			if err := own.Decode(at, bytes.Clone(cursor.Value), c.Rec.Key); err != nil {
				return err
			}
			keys.Set(c.Rec.Key, own)
		}
	}
	return err
}

package store

import (
	"bytes"
	"errors"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Every request reads settings, such as its token and that token's policies. A torn page that holds
// them would therefore cost all keys. With StateConfig.Rescue, settings survive the loss of any one page:
//
//   - The spare file replaces a lost page of the history.
//   - The history replaces a lost page of the keys table, because it has the last change of each key.
//
// The page is still reported as corrupt.

// settingsIndex holds the last change of each setting in a file's history.
type settingsIndex struct {
	mu       sync.Mutex
	keys     *keyTree // guarded by mu; never modified once it is set
	revision uint64   // guarded by mu: the revision that keys describes
	err      error    // guarded by mu: the reason why keys could not be built at revision
}

// mayRescue reports whether rescueSettings may succeed where a read has failed with err.
func (v *View) mayRescue(err error) bool {
	return errors.Is(err, command.ErrCorrupt) && v.spare != nil
}

// rescueSettings is like Scan for a prefix within SpaceSettings, but continues past a corrupt page. It
// calls fn only for the keys up to last, unless that is empty.
func (v *View) rescueSettings(prefix, after, last string, fn func(command.Record) bool) error {
	var lost error
	visit := func(key string, l located) (bool, error) {
		if last != "" && key > last {
			return false, nil
		}
		after = strings.Clone(key)
		rec, err := v.record(after, l, nil)
		if err != nil {
			var ok bool
			if rec, ok = v.spare.record(after, l.stored); !ok {
				lost = err
				return false, err
			}
		}
		return fn(rec), nil
	}
	err := v.scan(prefix, after, false, visit)
	if lost != nil || !errors.Is(err, command.ErrCorrupt) {
		return err
	}
	indexed := v.overlay
	if indexed.replacement, lost = v.indexSettings(); lost != nil {
		return err
	}
	return indexed.scan(prefix, after, false, visit)
}

// indexSettings returns the last change of each setting in the file. The first call reads all of the
// file's history, and later calls read only the changes since the previous call.
func (v *View) indexSettings() (*keyTree, error) {
	m, err := v.file.meta()
	if err != nil {
		return nil, err
	}
	revision, index := m.Revision, &v.version.file.settings
	if v.limit > 0 {
		revision = min(revision, v.limit)
	}
	index.mu.Lock()
	defer index.mu.Unlock()
	if index.revision == revision && (index.keys != nil || index.err != nil) {
		return index.keys, index.err
	}
	keys, from := newMemtable().keys, schema.Position{}
	if index.keys != nil && index.revision < revision && index.revision >= v.floor { // no delete in between is compacted
		keys, from = index.keys.Copy(), schema.Position{Rev: index.revision + 1}
	}
	if err = v.file.addSettings(keys, from, revision); err != nil {
		keys = nil
	}
	index.keys, index.revision, index.err = keys, revision, err
	return keys, err
}

// addSettings adds the changes of settings from the given position up to a revision to keys.
func (t *fileTx) addSettings(keys *keyTree, from schema.Position, revision uint64) error {
	cursor, err := t.cursor(schema.BucketHistory)
	if err != nil {
		return err
	}
	var first []byte
	if b := from.Bytes(); !from.IsZero() {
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
		if c.Table == schema.TableKV && strings.HasPrefix(c.Rec.Key, SpaceSettings) {
			own := new(schema.Change) // it must outlive the transaction
			if err := own.Decode(at, bytes.Clone(cursor.Value), c.Rec.Key); err != nil {
				return err
			}
			keys.Set(c.Rec.Key, own)
		}
	}
	return err
}

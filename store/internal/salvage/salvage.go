// Package salvage opens what is intact in a corrupt or unwritable state file, without changing the file.
package salvage

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// Found is the newest state that a file still has.
type Found struct {
	File    *statefile.File
	Meta    schema.Meta
	Members []schema.Member
	// Ahead is set if the file may have a partial flush, which readers must not see.
	Ahead bool
}

// Open opens a state file for reading, and returns the newest state that it can find there.
func Open(path string, reserve int64) (*Found, error) {
	f := &statefile.File{}
	found := &Found{File: f}
	err := pages.Guard(func() (err error) {
		// The mapping must cover all pages that the header names, even if the file is truncated.
		options := &bbolt.Options{ReadOnly: true, Timeout: time.Second, InitialMmapSize: int(reserve), NoStatistics: true}
		f.DB, err = bbolt.Open(path, 0, options)
		if errors.Is(err, bolterrors.ErrInvalid) || errors.Is(err, bolterrors.ErrChecksum) || errors.Is(err, bolterrors.ErrVersionMismatch) {
			options.OpenFile = func(string, int, fs.FileMode) (*os.File, error) { return copyWithHeaders(path) }
			f.DB, err = bbolt.Open(path, 0, options)
		}
		if err != nil {
			return err
		}
		return f.DB.View(func(tx *bbolt.Tx) error { f.Sums = pages.Salvage(path, tx, schema.IsIntact); return nil })
	})

	load := func() (err error) { found.Meta, found.Members, err = f.Load(); return err }
	if err == nil {
		f.RebuildBranches()
		if err = pages.Guard(load); errors.Is(err, command.ErrCorrupt) {
			f.Rewind()
			err = pages.Guard(load)
		}
	}
	if err != nil {
		if f.DB != nil {
			_ = f.Abandon()
		}
		return nil, fmt.Errorf("read state file %s: %w", path, err)
	}

	isAhead := func(check func(*statefile.Tx, uint64) (bool, error)) error {
		return pages.Guard(func() error {
			return f.Read(func(t *statefile.Tx) (err error) { found.Ahead, err = check(t, found.Meta.Revision); return err })
		})
	}
	// If the end of the history is corrupt, the pointers show whether readers could see a partial flush.
	if isAhead(linkPartialFlush) != nil && isAhead(pointsAfter) != nil {
		found.Ahead = true
	}
	return found, nil
}

// copyWithHeaders returns a temporary copy of a state file that has no intact header, with rebuilt headers.
// The copy is next to the file, in the temporary directory or in memory, and leaves room for a replacement.
func copyWithHeaders(path string) (*os.File, error) {
	torn, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer torn.Close()
	headers := pages.RebuildHeaders(torn)
	if headers == nil {
		return nil, errors.New("its headers are corrupt, and cannot be rebuilt")
	}
	m, _ := boltfile.ParseMeta(headers)
	start, size := int64(len(headers)), int64(m.Pages)*m.PageSize
	for _, dir := range []string{filepath.Dir(path), os.TempDir(), "/dev/shm"} {
		if free, _ := disk.Free(dir); free < 3*uint64(size) {
			continue
		}
		if f, err := disk.CreateUnlinked(dir); err == nil {
			if _, err = io.Copy(f, io.MultiReader(bytes.NewReader(headers), io.NewSectionReader(torn, start, size-start))); err == nil {
				return f, nil
			}
			_ = f.Close()
		}
	}
	return nil, errors.New("its headers are corrupt, and there is no room for a copy with rebuilt ones")
}

// pointsAfter reports whether the pointer of any key refers to a change after the given revision.
func pointsAfter(t *statefile.Tx, revision uint64) (bool, error) {
	for _, table := range [][]byte{schema.BucketKeys, schema.BucketTombs} {
		cursor, err := t.Cursor(table)
		if err != nil {
			return false, err
		}
		for err = cursor.Seek(nil); err == nil && cursor.Key != nil; err = cursor.Next() {
			if p, err := schema.DecodePointer(cursor.Key, cursor.Value); err != nil || p.At.Rev > revision {
				return true, err
			}
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}

// linkPartialFlush reports whether the file has changes after the given revision, and fills
// statefile.File.MissingLinks for them.
func linkPartialFlush(t *statefile.Tx, revision uint64) (found bool, err error) {
	cursor, err := t.Cursor(schema.BucketHistory)
	if err != nil {
		return false, err
	}
	t.File.MissingLinks = map[schema.Position]schema.Position{}
	latest := map[string]schema.Position{}
	first := schema.Position{Rev: revision + 1}.Bytes()
	for err = cursor.Seek(first[:]); err == nil && cursor.Key != nil; err = cursor.Next() {
		var c schema.Change
		at, err := schema.DecodePosition(cursor.Key)
		if err == nil {
			err = c.Decode(at, cursor.Value, "")
		}
		found = true
		if err != nil {
			return found, err
		}
		if c.Table != schema.TableKV {
			continue
		}
		if c.Prev.IsZero() {
			t.File.MissingLinks[at] = cmp.Or(latest[c.Rec.Key], savedTombstone(t, c.Rec.Key, revision))
		}
		latest[c.Rec.Key] = at
	}
	return found, err
}

// savedTombstone returns the position of the delete, at or before the given revision, that
// saveTombstone has saved for key. It returns the zero Position if there is none.
func savedTombstone(t *statefile.Tx, key string, revision uint64) schema.Position {
	if undo := t.Bolt().Bucket(schema.BucketUndo); undo != nil {
		k := schema.BytesOf(key)
		if p, err := schema.DecodePointerIn(true, k, undo.Get(k)); err == nil && p.At.Rev <= revision {
			return p.At
		}
	}
	return schema.Position{}
}

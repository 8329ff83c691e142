// Package pages holds all of the store's code that depends on bbolt's page format, apart from the
// parsing and the tree walk in package boltfile. A table is a top-level bbolt bucket.
//
// bbolt has no checksums for its data pages, so this package adds them:
//
//   - Checksums keeps a checksum of every page in use, in a separate file.
//   - View and Cursor read tables directly from the mapped file and verify each page first.
//   - WriteTable verifies the pages that bbolt is about to modify.
//
// It also does some things that bbolt's API does not offer. BulkFile writes a new file
// sequentially, HolePuncher returns free pages to the file system, and View.Summarize caches
// aggregates for subtrees.
//
// The tests in format_test.go fail if a new bbolt version breaks an assumption of this package.
package pages

import (
	"errors"
	"runtime/debug"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// CorruptionError is a command.ErrCorrupt that locates the corruption. It covers the key range
// [From, To) of the named Table. If To is nil, the range extends to the end of the table.
type CorruptionError struct {
	Table    string
	From, To []byte
	Problem  string
}

func (e *CorruptionError) Error() string { return e.Unwrap().Error() }

// Unwrap returns command.ErrCorrupt with the problem as its detail.
func (e *CorruptionError) Unwrap() error { return command.ErrCorrupt.With("%s", e.Problem) }

// WholeFile is the CorruptionError.Table of corruption that cannot be attributed to a key range,
// such as a bad branch page.
const WholeFile = "file"

// ProblemOf returns the detail text of a command.ErrCorrupt, or the whole text of an error without
// a detail.
func ProblemOf(err error) string {
	if e, ok := errors.AsType[*command.Error](err); ok && e.Detail != "" {
		return e.Detail
	}
	return err.Error()
}

// Recover turns a bbolt panic, or a memory fault in the mapped file, into command.ErrCorrupt. Both
// mean that a page is corrupt, and neither should crash the process. Use it as
//
//	defer pages.Recover(debug.SetPanicOnFault(true), &err)
func Recover(panicOnFault bool, err *error) {
	debug.SetPanicOnFault(panicOnFault)
	if p := recover(); p != nil {
		*err = command.ErrCorrupt.With("state file: %v", p)
	}
}

// Guard calls fn, and recovers from panics and memory faults as Recover does.
func Guard(fn func() error) (err error) {
	defer Recover(debug.SetPanicOnFault(true), &err)
	return fn()
}

// MaxKeySize is bbolt's limit on the length of a key. command.MaxKey is far below it.
const MaxKeySize = 32 << 10

// ElementSize is the space that bbolt needs for a record in addition to its key and value.
const ElementSize = boltfile.ElementSize

// tableMark is the key of an empty nested bucket at the start of each table. It stops bbolt from
// storing a small table inline in its parent's page. bbolt reads inline tables from a copy on the
// heap, where a corrupt offset would reach unrelated memory.
var tableMark = []byte{0}

// CreateTable creates an empty table, including its mark.
func CreateTable(tx *bbolt.Tx, name []byte) error {
	table, err := tx.CreateBucket(name)
	if err == nil {
		_, err = table.CreateBucket(tableMark)
	}
	return err
}

// IsMark reports whether a cursor's key and value are the placeholder at the start of each table
// (see tableMark) and not a record.
func IsMark(k, v []byte) bool { return v == nil && string(k) == string(tableMark) }

// FirstRecord moves c to the first record of its table, skipping the mark.
func FirstRecord(c *bbolt.Cursor) (k, v []byte) {
	if k, v = c.First(); IsMark(k, v) {
		return c.Next()
	}
	return k, v
}

// ValueAt is like bbolt's Bucket.Get, but reuses a cursor.
func ValueAt(c *bbolt.Cursor, key []byte) []byte {
	if k, v := c.Seek(key); string(k) == string(key) {
		return v
	}
	return nil
}

package raftlog

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/store/boltfile"
)

// A Finding is a problem or remark reported by Check or CheckStable.
type Finding struct {
	// File is the affected file or directory, relative to the data directory.
	File string
	// At is the position in the log. It is empty if the finding concerns the whole file.
	At string
	// What describes the problem, unless Err is set.
	What string
	// Err is the error from reading the file or entry.
	Err error
	// Note is true if the finding is not corruption, and the node handles it automatically at
	// startup.
	Note bool
}

// Contents summarizes the entries that Check found. All fields are 0 for an empty log.
type Contents struct{ First, Last, Entries uint64 }

// CheckStable verifies the stable store in dir, which holds the node's term and vote, and calls
// report for each problem. It returns the current term, or 0 if that is unknown. node is the ID of
// the store's expected owner, or empty if that is unknown.
func CheckStable(dir, node string, report func(Finding)) (term uint64) {
	failed := func(err error) { report(Finding{File: StableFile, Err: err}) }
	path := filepath.Join(dir, StableFile)
	db := boltfile.OpenVerified(path, failed)
	if db == nil {
		return 0
	}
	if err := db.Close(); err != nil {
		failed(err)
	}
	if err := boltfile.Guard(path, func() error {
		db, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltfile.ReadOnly()})
		if err != nil {
			return err
		}
		defer db.Close()
		var r stableRecord
		if err := r.read(db); err != nil {
			return err
		}
		if node != "" {
			if err := r.checkOwner(node); err != nil {
				return err
			}
		}
		term = r.Term
		if r.VoteTerm > r.Term {
			return fmt.Errorf("it voted in term %d, but its current term is %d", r.VoteTerm, r.Term)
		}
		return nil
	}); err != nil {
		failed(err)
	}
	return term
}

// Check reads and verifies the whole log in dir, and calls report for each problem. The log must
// not be open. term is the node's current term, or 0 if that is unknown, and applied is the last
// index that the node's state includes.
func Check(dir, kind string, term, applied uint64, report func(Finding)) Contents {
	c := &logChecker{dir: dir, file: PathOf(kind), term: term, applied: applied, report: report}
	c.check(kind)
	return c.found
}

// logChecker verifies the entries of a log in index order.
type logChecker struct {
	dir           string
	file          string // the file that is being read
	term, applied uint64
	report        func(Finding)
	visit         func(*raft.Log) // if set, receives each entry that can be read
	found         Contents
	highest       uint64 // highest term of the entries so far
}

func (c *logChecker) check(kind string) {
	if kind == WAL {
		c.wal()
	} else {
		c.boltLog()
	}
}

func (c *logChecker) failed(file string, err error) { c.report(Finding{File: file, Err: err}) }

func (c *logChecker) openToCheck(file string) *bbolt.DB {
	return boltfile.OpenVerified(filepath.Join(c.dir, file), func(err error) { c.failed(file, err) })
}

func knownSegments(tx *bbolt.Tx) error {
	if err := knownNames(tx, metadb.MetaBucket, metadb.MetaKey); err != nil {
		return err
	}
	return knownNames(tx, metadb.StableBucket, walInUse)
}

// knownNames returns an error if a bucket is missing or contains a key that is not in names. Such a
// key is probably a corrupted known key, whose value would be silently ignored.
func knownNames(tx *bbolt.Tx, table string, names ...string) error {
	b := tx.Bucket([]byte(table))
	if b == nil {
		return fmt.Errorf("its table %s is missing", table)
	}
	return b.ForEach(func(k, _ []byte) error {
		if !slices.Contains(names, string(k)) {
			return fmt.Errorf("it contains the unknown key %q", k)
		}
		return nil
	})
}

func (c *logChecker) at(index uint64, what string) {
	c.report(Finding{File: c.file, At: fmt.Sprintf("log index %d", index), What: what})
}

// entry checks the next entry. l and err are the result of reading the given index.
func (c *logChecker) entry(index uint64, l *raft.Log, err error) {
	c.found.Entries++
	c.found.First = cmp.Or(c.found.First, index)
	before := c.found.Last
	c.found.Last = index
	if before > 0 && index != before+1 {
		c.gap(before, index)
	}
	switch {
	case err != nil:
		c.report(Finding{File: c.file, At: fmt.Sprintf("log index %d", index), Err: err})
		return
	case l.Index != index:
		c.at(index, fmt.Sprintf("found entry %d instead", l.Index))
		return
	case l.Type > raft.LogConfiguration:
		c.at(index, fmt.Sprintf("the entry has the unknown type %d", l.Type))
	case l.Term < c.highest:
		c.at(index, fmt.Sprintf("the entry has term %d, but an earlier entry has term %d", l.Term, c.highest))
	case c.term > 0 && l.Term > c.term:
		c.at(index, fmt.Sprintf("the entry has term %d, but the node's current term is %d", l.Term, c.term))
	}
	c.highest = max(c.highest, l.Term)
	if c.visit != nil {
		c.visit(l)
	}
}

// gap reports that the entries between two indexes are missing. A boltdb log may have gaps, so
// there the finding is a harmless note if the state already includes the missing entries.
func (c *logChecker) gap(before, after uint64) {
	if c.file == BoltFile && after <= c.applied+1 {
		c.report(Finding{File: c.file, At: fmt.Sprintf("log index %d", before+1), Note: true,
			What: fmt.Sprintf("entries up to %d are not in the log, but are already in the state file", after-1)})
		return
	}
	c.at(before+1, fmt.Sprintf("entries up to %d are missing", after-1))
}

// wal reads a raft-wal log as the node would at startup, including raft-wal's recovery of the last
// segment, but through read-only files.
func (c *logChecker) wal() {
	dir := filepath.Join(c.dir, WALDir)
	if err := checkWAL(dir); err != nil {
		c.failed(WALDir, err)
		return
	}

	tableName := filepath.Join(WALDir, metadb.FileName)
	db := c.openToCheck(tableName)
	if db == nil {
		return
	}
	err := boltfile.Guard(tableName, func() error { return db.View(knownSegments) })
	if err = cmp.Or(err, db.Close()); err != nil {
		c.failed(tableName, err)
		return
	}

	table, err := readSegmentTable(dir)
	if err != nil {
		c.failed(tableName, err)
		return
	}
	// The JSON has no checksum, and Unmarshal ignores a corrupted field name, so compare it with
	// its re-encoding.
	state := table.state
	if again, err := json.Marshal(state); err != nil || !bytes.Equal(table.raw, again) {
		c.failed(tableName, errors.New("its list of segments is corrupt"))
		return
	}

	files := segment.NewFiler(dir, readOnlyFS{walfs.New()})
	for i, s := range state.Segments {
		if s.SealTime.IsZero() != (i == len(state.Segments)-1) {
			c.report(Finding{File: tableName, What: "it must list exactly one open segment, as the last one"})
		}
		c.file = filepath.Join(WALDir, segment.FileName(s))
		if s.ID >= state.NextSegmentID {
			c.report(Finding{File: tableName, What: fmt.Sprintf("segment %d is in use, but the next segment ID is %d", s.ID, state.NextSegmentID)})
		}
		if err := boltfile.Guard(c.file, func() error { return c.segment(files, s) }); err != nil {
			c.failed(c.file, err)
		}
	}
}

func (c *logChecker) segment(files *segment.Filer, s types.SegmentInfo) error {
	var from types.SegmentReader
	last := s.MaxIndex
	if s.SealTime.IsZero() {
		tail, err := files.RecoverTail(s)
		if errors.Is(err, fs.ErrNotExist) {
			return nil // checkWAL has verified that the segment was not in use
		}
		if err != nil {
			return err
		}
		from, last = tail, tail.LastIndex()
		if err := c.checkTail(s, tail); err != nil {
			return err
		}
	} else {
		sealed, err := files.Open(s)
		if err != nil {
			return err
		}
		from = sealed
	}
	defer from.Close()
	for i := s.MinIndex; i <= last; i++ {
		var l raft.Log
		raw, err := from.GetLog(i)
		if err == nil {
			err = walCodec{}.Decode(raw.Bs, &l)
			raw.Close()
		}
		c.entry(i, &l, err)
	}
	return nil
}

// checkTail reports a note if data follows the last complete entry of the last segment. A write
// torn by a crash and a corrupt last entry look the same. In both cases raft-wal resumes after the
// last entry that it can parse.
func (c *logChecker) checkTail(s types.SegmentInfo, tail types.SegmentWriter) error {
	f, err := os.Open(filepath.Join(c.dir, c.file))
	if err != nil {
		return err
	}
	defer f.Close()
	if err := checkTornWrite(f.Name(), tail); err != nil {
		return err
	}
	if full, _, err := tail.Sealed(); full || err != nil {
		return err
	}
	end, err := walEnd(f, tail)
	if err != nil {
		return err
	}
	if tail.LastIndex() > 0 {
		end += walFrameHeader // skip the commit frame
	}
	used, err := usedEnd(f, end)
	if err == nil && used > end {
		c.report(Finding{File: c.file, Note: true, At: fmt.Sprintf("log index %d", max(tail.LastIndex()+1, s.MinIndex)),
			What: "the log ends here, but more bytes follow: either a crash interrupted a write, or an entry is corrupt"})
	}
	return err
}

// readOnlyFS gives raft-wal read-only access to files.
type readOnlyFS struct{ types.VFS }

func (readOnlyFS) Create(string, string, uint64) (types.WritableFile, error) {
	return nil, fs.ErrPermission
}
func (readOnlyFS) Delete(string, string) error { return fs.ErrPermission }

// OpenWriter opens the file read-only, so that writes to it fail.
func (readOnlyFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	return os.Open(filepath.Join(dir, name))
}

func (c *logChecker) boltLog() {
	db := c.openToCheck(BoltFile)
	if db == nil {
		return
	}
	defer db.Close()
	if err := boltfile.Guard(BoltFile, func() error {
		entries, err := raftboltdb.New(raftboltdb.Options{Path: filepath.Join(c.dir, BoltFile), BoltOptions: boltfile.ReadOnly()})
		if err != nil {
			return err
		}
		defer entries.Close()
		log := &boltLog{BoltStore: entries}
		return db.View(func(tx *bbolt.Tx) error {
			logs := tx.Bucket([]byte("logs"))
			if logs == nil {
				return errors.New("its table of entries is missing")
			}
			return logs.ForEach(func(k, _ []byte) error {
				if len(k) != 8 {
					return fmt.Errorf("an entry's key has %d bytes", len(k))
				}
				var l raft.Log
				index := binary.BigEndian.Uint64(k)
				err := boltfile.Guard(BoltFile, func() error { return log.GetLog(index, &l) })
				c.entry(index, &l, err)
				return nil
			})
		})
	}); err != nil {
		c.failed(BoltFile, err)
	}
}

// Package statecheck verifies a state file that is not in use, without changing it.
package statecheck

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/maphash"
	"io/fs"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Problem is one finding of a check.
type Problem struct {
	// File is the name of the affected file or subdirectory of the data directory.
	File string
	// Table is the affected table, if the file has tables.
	Table string `json:",omitempty"`
	// At locates the problem by revision, key or log index.
	At   string `json:",omitempty"`
	What string
	// Hint tells the operator what to do.
	Hint string `json:",omitempty"`
	// Note is set if the finding is not corruption and the node handles it at its next start.
	Note bool `json:",omitempty"`
}

// Result summarizes the file that Run has read.
type Result struct {
	RaftIndex, Revision, Oldest uint64
	Keys, DataBytes, Records    uint64
	// Complete is set if the file has tables, and all of them were read.
	Complete bool
	// Unsupported is set if this version cannot read the file's format.
	Unsupported error
}

// Run checks the state file in dir. It checks the page structure first, then the history from start to
// end, and then each key's pointer. It passes its findings to report, and errors of reads to failed.
func Run(dir string, report func(Problem), failed func(error)) Result {
	s := &stateCheck{path: filepath.Join(dir, datadir.StateFile), report: report, seed: maphash.MakeSeed(), sum: sha256.New()}
	db := boltfile.OpenVerified(s.path, func(err error) {
		s.corrupt = true
		failed(err)
	})
	if db == nil {
		return s.stats
	}
	defer db.Close()
	for _, step := range []func(*bbolt.Tx) error{s.meta, s.history, s.pointers, s.compare} {
		if err := boltfile.Guard(datadir.StateFile, func() error { return db.View(step) }); err != nil {
			failed(err)
			return s.stats
		}
	}
	if !s.corrupt { // otherwise the bad page has been reported already
		if err := pages.VerifyFile(s.path); err != nil {
			failed(err)
		}
	}
	s.stats.Complete = !s.empty
	return s.stats
}

// Verify is like Run, but returns the first problem as command.ErrCorrupt.
func Verify(dir string) (first error) {
	r := Run(dir, func(p Problem) {
		if first == nil && !p.Note {
			first = command.ErrCorrupt.With("%v", p)
		}
	}, func(err error) {
		if !errors.Is(err, fs.ErrPermission) {
			err = command.ErrCorrupt.With("%s: %v", datadir.StateFile, err)
		}
		first = cmp.Or(first, err)
	})
	return errors.Join(first, r.Unsupported)
}

// stateCheck holds the state of one check of a state file. Data read from the file is valid only
// within one step.
type stateCheck struct {
	path    string
	report  func(Problem)
	stats   Result
	corrupt bool // a problem has been reported

	m       schema.Meta
	local   schema.Local
	members []schema.Member
	floor   uint64 // first revision of the complete history
	// empty is set if there is nothing to check, because a crash left the file without tables or
	// because it has another format.
	empty bool
	// incomplete is set once a bad record or pointer has been found. The totals are meaningless
	// from then on.
	incomplete   bool
	partialFlush uint64 // number of records newer than the metadata

	// balance is a running sum that detects wrong pointers without using memory for each key. The
	// hash of each change's position is added once, and is subtracted once when a later change or a
	// pointer refers to that change. The sum ends at 0 if every key points to its last change.
	balance uint64
	seed    maphash.Seed

	records         *bbolt.Cursor // of the history
	keys, dataBytes uint64

	// These fields follow the chain of revisions. next is the position that is expected next.
	next, last     schema.Position
	open           openRevision
	sum            hash.Hash
	lineage        command.Lineage
	linked         bool // lineage is valid for the revision before open
	changes, bytes uint64
	counted        bool // changes and bytes are valid
}

// openRevision is the revision whose changes are being read.
type openRevision struct {
	rev     uint64 // 0 if there is none
	lineage command.Lineage
	bad     bool // some of its changes could not be read
}

// change returns the encoded change at a position, or nil if the history lacks it.
func (s *stateCheck) change(at schema.Position) []byte {
	key := at.Bytes()
	return pages.ValueAt(s.records, key[:])
}

func (s *stateCheck) add(p Problem) {
	s.corrupt = s.corrupt || !p.Note
	s.report(p)
}

func (s *stateCheck) bad(table []byte, at, format string, args ...any) {
	s.incomplete = true
	s.add(Problem{File: datadir.StateFile, Table: string(table), At: at, What: fmt.Sprintf(format, args...)})
}

func revisionText(p schema.Position) string { return fmt.Sprintf("revision %d.%d", p.Rev, p.K) }

func keyText(key []byte) string { return fmt.Sprintf("key %q", key) }

func (s *stateCheck) meta(tx *bbolt.Tx) error {
	b := tx.Bucket(schema.BucketMeta)
	if b == nil {
		s.empty = true
		s.add(Problem{File: datadir.StateFile, What: "is empty, because its creation was interrupted", Note: true})
		return nil
	}
	var err error
	if s.m, err = schema.DecodeMeta(b.Get(schema.RecordState)); err != nil {
		return err
	}
	if err := schema.CheckFormat(s.m.Format); err != nil {
		s.empty, s.stats.Unsupported = true, fmt.Errorf("%s: %w", s.path, err)
		return nil
	}
	for _, name := range [][]byte{schema.BucketHistory, schema.BucketKeys, schema.BucketTombs} {
		if tx.Bucket(name) == nil {
			return command.ErrCorrupt.With("table %s is missing", name)
		}
	}
	if err := schema.DecodeJSON("members", b.Get(schema.RecordMembers), &s.members); err != nil {
		return err
	}
	if err := schema.DecodeJSON("local", b.Get(schema.RecordLocal), &s.local); err != nil {
		return err
	}
	s.floor = max(s.m.Oldest, s.local.Floor)
	s.stats.RaftIndex, s.stats.Revision, s.stats.Oldest = max(s.m.RaftIndex, s.m.Applied), s.m.Revision, s.floor
	return nil
}

// history checks all changes in order.
func (s *stateCheck) history(tx *bbolt.Tx) error {
	if s.empty {
		return nil
	}

	b := tx.Bucket(schema.BucketHistory)
	s.records = b.Cursor()
	s.next = schema.Position{Rev: max(s.floor, 1)}
	s.linked, s.counted = s.floor == 0, s.floor == 0

	cursor := b.Cursor()
	for k, v := pages.FirstRecord(cursor); k != nil; k, v = cursor.Next() {
		s.stats.Records++
		at, err := schema.DecodePosition(k)
		if err != nil {
			s.bad(schema.BucketHistory, "", "%s", pages.ProblemOf(err))
			continue
		}
		if !s.last.Less(at) {
			s.bad(schema.BucketHistory, revisionText(at), "it is stored out of order, after revision %d.%d", s.last.Rev, s.last.K)
		}
		s.last = at

		var c schema.Change
		if err = c.Decode(at, v, ""); err != nil {
			s.bad(schema.BucketHistory, revisionText(at), "%s", pages.ProblemOf(err))
		}
		switch {
		case at.Rev > s.m.Revision:
			s.partialFlush++
		case at.Rev >= s.floor:
			s.link(at, v, &c, err == nil)
		}
		if err == nil {
			s.follow(&c)
		}
	}

	s.closeRevision()
	switch end := s.open.rev; {
	case s.m.Revision == 0:
	case end != s.m.Revision:
		s.bad(schema.BucketHistory, fmt.Sprintf("revision %d", s.m.Revision), "this is the current revision, but history ends at revision %d", end)
	case s.linked && s.lineage != command.Lineage(s.m.Lineage):
		s.bad(schema.BucketMeta, fmt.Sprintf("revision %d", end), "the lineage of the state differs from that of its history")
	case s.counted && (s.changes != s.m.Changes || s.bytes != s.m.ChangeBytes):
		s.bad(schema.BucketMeta, fmt.Sprintf("revision %d", end), "history contains %d changes (%d bytes), but the metadata records %d (%d bytes)",
			s.changes, s.bytes, s.m.Changes, s.m.ChangeBytes)
	}
	return nil
}

// link checks that a change directly follows the previous one. It applies to the part of the
// history that must have no gaps. That part ends at the state's revision, and starts at the
// compaction point or, if older history has not been backfilled yet, at schema.Local.Floor.
func (s *stateCheck) link(at schema.Position, enc []byte, c *schema.Change, ok bool) {
	starts := (s.next.K > 0 && at == schema.Position{Rev: s.m.NextRevision(s.next.Rev)}) || (s.next.K == 0 && at == s.next)
	if !starts && at != s.next {
		s.bad(schema.BucketHistory, revisionText(s.next), "it is missing; history continues at revision %d.%d", at.Rev, at.K)
		s.open.bad = true
		s.closeRevision()
		s.open, s.linked, s.counted = openRevision{rev: at.Rev, bad: true}, false, false
		starts = at.K == 0
	}
	s.next = schema.Position{Rev: at.Rev, K: at.K + 1}
	if starts {
		s.closeRevision()
		s.begin(at.Rev, c, ok)
	}
	s.changes++
	s.bytes += uint64(len(enc))
	if !ok {
		s.open.bad = true
		return
	}
	_, _ = s.sum.Write(c.Body())
}

func (s *stateCheck) begin(rev uint64, c *schema.Change, ok bool) {
	s.open = openRevision{rev: rev}
	if !ok {
		s.counted = false
		return
	}
	h := c.Header()
	if s.counted && (h.Changes != s.changes || h.Bytes != s.bytes) {
		s.bad(schema.BucketHistory, fmt.Sprintf("revision %d", rev), "it records %d earlier changes (%d bytes), but there are %d (%d bytes)",
			h.Changes, h.Bytes, s.changes, s.bytes)
	}
	s.open.lineage, s.changes, s.bytes, s.counted = h.Lineage, h.Changes, h.Bytes, true
	s.sum.Reset()
	_, _ = s.sum.Write(s.lineage[:])
	_, _ = s.sum.Write(binary.BigEndian.AppendUint64(nil, rev))
}

// closeRevision finishes the revision that is being read, and verifies that its lineage hash
// matches its changes. That needs the lineage of the previous revision. If the previous lineage is
// unknown, the check is skipped and verification starts again from this revision.
func (s *stateCheck) closeRevision() {
	if s.open.rev == 0 {
		return
	}
	if s.linked && !s.open.bad {
		var sum [sha256.Size]byte
		s.sum.Sum(sum[:0])
		if command.Lineage(sum[:len(s.lineage)]) != s.open.lineage {
			s.bad(schema.BucketHistory, fmt.Sprintf("revision %d", s.open.rev), "its lineage does not follow from its changes and the revision before")
		}
	}
	s.lineage, s.linked = s.open.lineage, !s.open.bad
}

// follow checks the link from c to the previous change of its key.
func (s *stateCheck) follow(c *schema.Change) {
	s.addToBalance(c, 1)
	if c.Prev.IsZero() {
		return
	}
	if !c.Prev.Less(c.At) {
		s.bad(schema.BucketHistory, revisionText(c.At), "it follows revision %d.%d, which is not before it", c.Prev.Rev, c.Prev.K)
		return
	}
	enc := s.change(c.Prev)
	if enc == nil {
		dropped := c.Prev.Rev < s.m.Oldest && (c.Created() || c.At.Rev <= s.m.Oldest)
		away := c.At.Rev <= s.local.Floor
		if !dropped && !away {
			s.bad(schema.BucketHistory, revisionText(c.At), "it follows revision %d.%d, which is missing", c.Prev.Rev, c.Prev.K)
		}
		return
	}
	var p schema.Change
	if p.Decode(c.Prev, enc, "") != nil {
		return // already reported by history
	}
	if p.Table != c.Table || p.Rec.Key != c.Rec.Key {
		s.bad(schema.BucketHistory, revisionText(c.At), "it follows revision %d.%d, which belongs to key %q, not %q",
			c.Prev.Rev, c.Prev.K, p.Rec.Key, c.Rec.Key)
	}
	if c.At.Rev <= s.m.Revision {
		s.addToBalance(&p, -1)
	}
}

// addToBalance adds the hash of a key's change, multiplied by sign, to the balance. It skips
// compacted deletes, and changes that are newer than the metadata, which will be rolled back.
func (s *stateCheck) addToBalance(c *schema.Change, sign int) {
	if c.Table != schema.TableKV || c.At.Rev > s.m.Revision || s.isCompactedDelete(c) {
		return
	}
	s.balance += uint64(sign) * maphash.Comparable(s.seed, c.At)
}

func (s *stateCheck) isCompactedDelete(c *schema.Change) bool {
	return c.Deleted && c.At.Rev < s.m.Oldest
}

// pointers checks the pointer of each key.
func (s *stateCheck) pointers(tx *bbolt.Tx) error {
	if s.empty {
		return nil
	}
	s.records = tx.Bucket(schema.BucketHistory).Cursor()
	for _, table := range [][]byte{schema.BucketKeys, schema.BucketTombs} {
		cursor := tx.Bucket(table).Cursor()
		for k, v := pages.FirstRecord(cursor); k != nil; k, v = cursor.Next() {
			c, ok := s.checkPointer(table, k, v, string(table) == string(schema.BucketTombs))
			if ok && c.At.Rev <= s.m.Revision {
				s.count(&c)
			}
		}
	}
	return s.countDiscarded(tx)
}

// count accounts for the change that a key points to.
func (s *stateCheck) count(c *schema.Change) {
	s.addToBalance(c, -1)
	if !c.Deleted {
		s.keys++
		s.dataBytes += uint64(len(c.Rec.Key) + len(c.Rec.Value))
	}
}

// countDiscarded accounts for the keys that an interrupted flush has changed. The next start
// undoes that flush (see store/internal/statefile/discard.go), so countDiscarded counts the change that
// each of these keys will point to afterwards.
func (s *stateCheck) countDiscarded(tx *bbolt.Tx) error {
	undo := tx.Bucket(schema.BucketUndo)
	first := schema.Position{Rev: s.m.Revision + 1}.Bytes()
	cursor := tx.Bucket(schema.BucketHistory).Cursor()
	for k, v := cursor.Seek(first[:]); k != nil; k, v = cursor.Next() {
		at, err := schema.DecodePosition(k)
		var c, p schema.Change
		unreadable := err != nil || c.Decode(at, v, "") != nil
		if unreadable || c.Table != schema.TableKV || c.Prev.IsZero() || c.Prev.Rev > s.m.Revision {
			continue
		}
		key := schema.BytesOf(c.Rec.Key)
		if enc := s.change(c.Prev); enc == nil || p.Decode(c.Prev, enc, "") != nil {
			continue
		}
		if undo != nil {
			if kept, err := schema.DecodePointer(key, undo.Get(key)); err == nil && kept.At == c.Prev {
				continue // counted below
			}
		}
		if now, ok := s.pointer(tx, key); !ok || now.Rev > s.m.Revision {
			s.count(&p)
		}
	}
	if undo == nil {
		return nil
	}
	return undo.ForEach(func(key, pointer []byte) error {
		if p, err := schema.DecodePointer(key, pointer); err == nil && (p.At.Rev < s.m.Oldest || p.At.Rev > s.m.Revision) {
			return nil
		}
		if c, ok := s.checkPointer(schema.BucketUndo, key, pointer, true); ok {
			s.count(&c)
		}
		return nil
	})
}

// pointer returns the position that key points to.
func (s *stateCheck) pointer(tx *bbolt.Tx, key []byte) (at schema.Position, ok bool) {
	for _, table := range [][]byte{schema.BucketKeys, schema.BucketTombs} {
		if p, err := schema.DecodePointer(key, tx.Bucket(table).Get(key)); err == nil {
			return p.At, true
		}
	}
	return at, false
}

// checkPointer checks one pointer and returns the change that it points to.
func (s *stateCheck) checkPointer(table, key, pointer []byte, deleted bool) (c schema.Change, ok bool) {
	p, err := schema.DecodePointer(key, pointer)
	if err != nil {
		s.bad(table, keyText(key), "its pointer does not match its checksum")
		return c, false
	}
	at := p.At
	enc := s.change(at)
	if enc == nil {
		s.bad(table, keyText(key), "it points to revision %d.%d, which is missing", at.Rev, at.K)
		return c, false
	}
	if c.Decode(at, enc, "") != nil {
		return c, false // reported by history
	}
	switch {
	case c.Table != schema.TableKV || c.Rec.Key != string(key):
		s.bad(table, keyText(key), "it points to revision %d.%d, which belongs to key %q", at.Rev, at.K, c.Rec.Key)
	case c.Deleted != deleted:
		s.bad(table, keyText(key), "it points to revision %d.%d, which belongs in the other key table", at.Rev, at.K)
	case c.Pointer() != p:
		s.bad(table, keyText(key), "its pointer does not match revision %d.%d", at.Rev, at.K)
	default:
		return c, true
	}
	return c, false
}

// compare checks the totals against the file's metadata.
func (s *stateCheck) compare(tx *bbolt.Tx) error {
	if s.empty {
		return nil
	}
	s.stats.Keys, s.stats.DataBytes = s.keys, s.dataBytes
	if s.partialFlush > 0 {
		s.add(Problem{File: datadir.StateFile, Table: string(schema.BucketHistory), At: fmt.Sprintf("revision %d", s.m.Revision+1), Note: true,
			What: fmt.Sprintf("%d changes are from an interrupted write; the next start rolls them back", s.partialFlush)})
	}
	s.records = tx.Bucket(schema.BucketHistory).Cursor()
	for _, m := range s.members {
		s.row("members", schema.Position{Rev: m.Rev, K: m.K}, schema.TableMember, m.ID)
	}
	if s.m.ClusterRev > 0 {
		s.row("cluster", schema.Position{Rev: s.m.ClusterRev, K: s.m.ClusterK}, schema.TableCluster, "")
	}
	if s.local.Records != s.stats.Records {
		s.add(Problem{File: datadir.StateFile, Table: string(schema.BucketHistory),
			What: fmt.Sprintf("there are %d records, but the metadata records %d", s.stats.Records, s.local.Records)})
	}
	if s.incomplete {
		return nil
	}
	if s.balance != 0 {
		s.checkPointers(tx)
	}
	if s.keys != s.m.Keys || s.dataBytes != s.m.DataBytes {
		s.bad(schema.BucketKeys, "", "there are %d keys (%d bytes of data), but the metadata records %d (%d bytes)",
			s.keys, s.dataBytes, s.m.Keys, s.m.DataBytes)
	}
	return nil
}

func (s *stateCheck) row(what string, at schema.Position, of schema.Table, id string) {
	var c schema.Change
	if enc := s.change(at); enc == nil || (c.Decode(at, enc, "") == nil && (c.Table != of || c.Rec.Key != id)) {
		s.bad(schema.BucketMeta, what+" "+id, "revision %d.%d is not its last change", at.Rev, at.K)
	}
}

// checkPointers reports the keys that do not point to their last change. If the file holds an
// interrupted flush, checkPointers reports that such keys exist but does not name them.
func (s *stateCheck) checkPointers(tx *bbolt.Tx) {
	cursor := tx.Bucket(schema.BucketHistory).Cursor()
	for k, v := pages.FirstRecord(cursor); k != nil && s.partialFlush == 0; k, v = cursor.Next() {
		at, err := schema.DecodePosition(k)
		var c schema.Change
		if err != nil || c.Decode(at, v, "") != nil || c.Table != schema.TableKV || s.isCompactedDelete(&c) {
			continue
		}
		now, ok := s.pointer(tx, schema.BytesOf(c.Rec.Key))
		switch {
		case !ok && s.change(c.Prev) == nil: // report each key only once
			s.bad(schema.BucketKeys, keyText(schema.BytesOf(c.Rec.Key)), "it is missing, although history has changes to it from revision %d.%d", at.Rev, at.K)
		case ok && now == c.Prev:
			s.bad(schema.BucketKeys, keyText(schema.BytesOf(c.Rec.Key)), "it points to revision %d.%d, but was changed at %d.%d", now.Rev, now.K, at.Rev, at.K)
		}
	}
	if !s.incomplete {
		s.bad(schema.BucketKeys, "", "some keys do not point to their latest change")
	}
}

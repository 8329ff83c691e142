package store

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"math"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// Journals store history pages in the format of state transfers, and each page holds whole
// revisions. The pages include system records, so a reader can recompute the lineage and prove that
// nothing is missing or altered.

// journalPage is the size after which a page ends at the next revision boundary.
const journalPage = 1 << 20

// ChangesAfter returns a history page with the revisions that are later than the given moment and
// belong to the same epoch. The page is empty if there are none yet.
//
// It returns command.ErrCompacted if this history does not continue from that moment, and may also
// return command.ErrRevisionNotReached or command.ErrHistoryAway.
func (s *State) ChangesAfter(after command.PointInTime) (page []byte, err error) {
	v, err := s.view()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	m := &v.version.meta
	switch own, err := v.pointOf(after.Revision); {
	case err != nil:
		return nil, err
	case own.Lineage != after.Lineage:
		return nil, command.ErrCompacted.With("revision %d belongs to a different history, because the cluster was reverted", after.Revision)
	case m.NextRevision(after.Revision) != after.Revision+1:
		return nil, command.ErrCompacted.With("revisions jump after revision %d, because another site was promoted or they were advanced", after.Revision)
	case after.Revision == m.Revision:
		return nil, nil
	}
	last := min(m.Reach(after.Revision, journalPage), m.Revision)
	err = v.walk(schema.Position{Rev: after.Revision + 1}, last, func(at schema.Position, enc []byte) (bool, error) {
		if at.K == 0 && len(page) >= journalPage {
			return false, nil
		}
		page = schema.AppendChange(page, at, enc)
		return true, nil
	})
	return page, err
}

// ReadPage verifies that a history page continues from the moment passed as after, and returns the
// last moment that it read. It reads only the revisions r with after.Revision < r <= through, and
// skips the others.
//
// Both callbacks may be nil. The change callback receives each change of a key that belongs in a
// snapshot file. The change is valid only during the call and must not be trusted until ReadPage
// has returned without an error. The revision callback is called for each verified revision.
func ReadPage(
	page []byte, after command.PointInTime, through uint64, change func(*command.Change) error, revision func(command.PointInTime),
) (command.PointInTime, error) {
	r := pageReader{of: after, rev: after.Revision, sum: sha256.New(), change: change, revision: revision}
	if err := (*schema.Digest)(&r.header.Lineage).UnmarshalText([]byte(after.Lineage)); err != nil {
		return after, err
	}
	err := schema.EachChange(page, func(at schema.Position, enc []byte) error {
		if at.Rev <= after.Revision || at.Rev > through {
			return nil
		}
		return r.take(at, enc)
	})
	if err == nil {
		err = r.endRevision()
	}
	if err != nil || r.rev == after.Revision {
		return after, err
	}
	return r.header.PointOf(after, r.rev), nil
}

// ReadPageUnverified calls fn with each change that ReadPage would pass to its callback, but without
// the time. It verifies neither checksums nor the lineage, so the caller must not trust the changes
// until ReadPage has accepted the same ones. A change, including its key, is valid only during the call.
func ReadPageUnverified(page []byte, after, through uint64, fn func(*command.Change) error) error {
	var public command.Change
	return schema.EachChange(page, func(at schema.Position, enc []byte) error {
		if at.Rev <= after || at.Rev > through {
			return nil
		}
		var c schema.Change
		if err := c.DecodeUnverified(at, enc); err != nil || c.Table != schema.TableKV || !snapfile.Includes(c.Rec.Key) {
			return err
		}
		public = c.Public(0)
		return fn(&public)
	})
}

// PageHasFleetSetting reports whether a history page stores a setting that requires
// command.ProtocolFleets. It does not verify the page.
func PageHasFleetSetting(page []byte) (found bool, err error) {
	err = ReadPageUnverified(page, 0, math.MaxUint64, func(c *command.Change) error {
		found = found || (!c.Deleted && schema.IsFleetSetting(&c.Record))
		return nil
	})
	return found, err
}

type pageReader struct {
	of       command.PointInTime
	change   func(*command.Change) error
	revision func(command.PointInTime)

	// These fields describe the revision that is being read.
	rev     uint64
	header  schema.Header
	changes uint32
	sum     hash.Hash

	scratch []byte
	public  command.Change
}

func (r *pageReader) take(at schema.Position, enc []byte) error {
	var c schema.Change
	if err := cmp.Or(schema.VerifyChange(at, enc), c.DecodeUnverified(at, enc)); err != nil {
		return err
	}
	if at == (schema.Position{Rev: r.rev + 1}) {
		if err := r.endRevision(); err != nil {
			return err
		}
		r.sum.Reset()
		r.scratch = binary.BigEndian.AppendUint64(append(r.scratch[:0], r.header.Lineage[:]...), at.Rev)
		_, _ = r.sum.Write(r.scratch)
		r.rev, r.header, r.changes = at.Rev, c.Header(), 0
	}
	if at != (schema.Position{Rev: r.rev, K: r.changes}) {
		return command.ErrCorrupt.With("change %d.%d follows revision %d", at.Rev, at.K, r.rev)
	}
	r.changes++
	bytesutil.WriteLarge(r.sum, c.Body())
	if r.change == nil || c.Table != schema.TableKV || !snapfile.Includes(c.Rec.Key) {
		return nil
	}
	c.Rec.Key = strings.Clone(c.Rec.Key)
	r.public = c.Public(r.header.Wall)
	return r.change(&r.public)
}

func (r *pageReader) endRevision() error {
	if r.changes == 0 {
		return nil
	}
	r.scratch = r.sum.Sum(r.scratch[:0])
	if command.Lineage(r.scratch) != r.header.Lineage {
		return command.ErrCorrupt.With("the lineage of revision %d does not follow from the one before", r.rev)
	}
	if r.revision != nil {
		r.revision(r.header.PointOf(r.of, r.rev))
	}
	return nil
}

// AppendRevision appends one revision, the successor of the given moment, to a history page. It is
// for journals that are not written by a cluster. Only the Prev, Deleted, Record and Author fields
// of the changes are used.
func AppendRevision(page []byte, after command.PointInTime, wall time.Time, changes []command.Change) ([]byte, command.PointInTime) {
	var before schema.Digest
	_ = before.UnmarshalText([]byte(after.Lineage)) // if this is invalid, ReadPage rejects the page
	rev, h := after.Revision+1, schema.Header{Wall: wall.UnixNano()}
	made := make([]*schema.Change, len(changes))
	for k, c := range changes {
		made[k] = &schema.Change{
			At:      schema.Position{Rev: rev, K: uint32(k)},
			Prev:    schema.Position{Rev: c.Prev.Revision, K: c.Prev.K},
			Deleted: c.Deleted,
			Rec:     c.Record,
		}
		made[k].Encode(nil, h, c.Author)
	}
	h.Lineage = command.Lineage(schema.ExtendLineage(before, rev, made))
	for _, c := range made {
		c.Seal(h.Lineage)
		page = schema.AppendChange(page, c.At, c.Enc)
	}
	return page, h.PointOf(after, rev)
}

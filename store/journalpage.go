package store

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Journals keep pages of history as copies carry them, each with whole revisions. They have the cluster's own records too,
// so whoever reads them computes the lineage anew, and knows that nothing is missing or changed.

// journalPage is the size behind which a page ends with the next revision.
const journalPage = 1 << 20

// ChangesAfter returns a page with the revisions that follow a moment in its epoch; an empty one when there are none yet.
//
// Errors: command.ErrCompacted when this history does not go on from the moment; command.ErrRevisionNotReached;
// command.ErrHistoryAway.
func (s *State) ChangesAfter(after command.Moment) (page []byte, err error) {
	v, err := s.view()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	m := &v.snapshot.meta
	switch own, err := v.moment(after.Revision); {
	case err != nil:
		return nil, err
	case own.Lineage != after.Lineage:
		return nil, command.ErrCompacted.With("revision %d is another one here: the cluster was put back", after.Revision)
	case m.next(after.Revision) != after.Revision+1:
		return nil, command.ErrCompacted.With("another site became home after revision %d", after.Revision)
	case after.Revision == m.Revision:
		return nil, nil
	}
	err = v.walk(position{rev: after.Revision + 1}, min(m.reach(after.Revision, journalPage), m.Revision), func(at position, enc []byte) (bool, error) {
		if at.k == 0 && len(page) >= journalPage {
			return false, nil
		}
		page = appendChange(page, at, enc)
		return true, nil
	})
	return page, err
}

// ReadPage verifies that a page goes on from a moment, up to a revision, and returns the moment that it has led to. What is
// not behind the first is skipped. Unless nil, change gets each change of what archives hold, which is valid during the call
// and not to be trusted before ReadPage returns; and revision each moment.
func ReadPage(page []byte, after command.Moment, through uint64, change func(*command.Change) error, revision func(command.Moment)) (command.Moment, error) {
	r := pageReader{of: after, rev: after.Revision, sum: sha256.New(), change: change, revision: revision}
	if err := (*digest)(&r.header.lineage).UnmarshalText([]byte(after.Lineage)); err != nil {
		return after, err
	}
	err := eachChange(page, func(at position, enc []byte) error {
		if at.rev <= after.Revision || at.rev > through {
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
	return r.header.moment(after, r.rev), nil
}

type pageReader struct {
	of       command.Moment
	change   func(*command.Change) error
	revision func(command.Moment)

	// Of the revision that is being read:
	rev     uint64
	header  header
	changes uint32
	sum     hash.Hash

	scratch []byte
	public  command.Change
}

func (r *pageReader) take(at position, enc []byte) error {
	var c change
	if err := c.decode(at, enc, ""); err != nil {
		return err
	}
	if at == (position{rev: r.rev + 1}) {
		if err := r.endRevision(); err != nil {
			return err
		}
		r.sum.Reset()
		r.scratch = binary.BigEndian.AppendUint64(append(r.scratch[:0], r.header.lineage[:]...), at.rev)
		_, _ = r.sum.Write(r.scratch)
		r.rev, r.header, r.changes = at.rev, c.header(), 0
	}
	if at != (position{r.rev, r.changes}) {
		return command.ErrDamaged.With("change %d.%d follows revision %d", at.rev, at.k, r.rev)
	}
	r.changes++
	bytesutil.WriteLarge(r.sum, c.body())
	if r.change == nil || c.table != tableKV || !archived(c.rec.Key) {
		return nil
	}
	r.public = c.public(r.header.wall)
	return r.change(&r.public)
}

func (r *pageReader) endRevision() error {
	if r.changes == 0 {
		return nil
	}
	if r.scratch = r.sum.Sum(r.scratch[:0]); command.Lineage(r.scratch) != r.header.lineage {
		return command.ErrDamaged.With("the lineage of revision %d does not follow from the one before", r.rev)
	}
	if r.revision != nil {
		r.revision(r.header.moment(r.of, r.rev))
	}
	return nil
}

// AppendRevision appends to a page the revision that follows a moment, for journals that no cluster has made. Of the changes
// Prev, Deleted, Record and Author count.
func AppendRevision(page []byte, after command.Moment, wall time.Time, changes []command.Change) ([]byte, command.Moment) {
	var before digest
	_ = before.UnmarshalText([]byte(after.Lineage)) // ReadPage refuses what follows from a wrong one
	rev, h := after.Revision+1, header{wall: wall.UnixNano()}
	made := make([]*change, len(changes))
	for k, c := range changes {
		made[k] = &change{at: position{rev, uint32(k)}, prev: position{c.Prev.Revision, c.Prev.K}, deleted: c.Deleted, rec: c.Record}
		made[k].encode(nil, h, c.Author)
	}
	h.lineage = command.Lineage(extendLineage(before, rev, made))
	for _, c := range made {
		c.seal(h.lineage)
		page = appendChange(page, c.at, c.enc)
	}
	return page, h.moment(after, rev)
}

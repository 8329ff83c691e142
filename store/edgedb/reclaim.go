package edgedb

import (
	"cmp"
	"errors"
	"maps"
	"os"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
)

const (
	// reserveSize is the disk space that is kept for the writes that free space, because even a delete needs new pages.
	reserveSize = 1 << 20
	// reclaimCommits limits the commits of one Check, so that updates do not wait for long.
	reclaimCommits = 32
)

// fillReserve extends the reserve as far as that leaves the given number of bytes free.
func (r *Replica) fillReserve(leave int64) {
	missing := int64(reserveSize)
	if info, err := os.Stat(r.path(reserveName)); err == nil {
		missing -= info.Size()
	}
	if missing = min(missing, int64(r.FreeSpace())-leave); missing <= 0 {
		return
	}
	if f, err := os.OpenFile(r.path(reserveName), os.O_WRONLY|os.O_CREATE|os.O_APPEND, fileMode); err == nil {
		_, _ = f.Write(make([]byte, missing)) // the next Check tries again
		_ = f.Close()
	}
}

// withReserve calls write, and if the disk is full, calls it again with the space of the reserve.
func (r *Replica) withReserve(write func() error) error {
	err := write()
	if disk.Full(err) && os.Truncate(r.path(reserveName), 0) == nil {
		defer r.fillReserve(0)
		return write()
	}
	return err
}

// lendReserve gives the space of the reserve to the repair of a corrupt file, from which nothing can be
// deleted in place. If the repair is abandoned, dropWork takes the space back.
func (r *Replica) lendReserve() {
	if r.Corruptions() != nil && r.LacksRoomForSync() && os.Truncate(r.path(reserveName), 0) == nil {
		r.reserveLent = true
	}
}

// reclaim deletes withdrawn and obsolete versions in place if there was no room for a copy without them.
// Later commits reuse their pages. It then returns the free pages to the file system, so that a copy may fit.
func (r *Replica) reclaim() error {
	s := r.current.Load()
	wanted := s.meta.unerased || r.noRoom.Problem() != nil || r.noRoomToShrink
	if r.reclaimed || !wanted || s.isRescued() || r.Corruptions() != nil {
		return nil
	}
	// The steps begin small, and grow as the earlier ones free pages.
	for i, n := 0, 4; i < reclaimCommits; i++ {
		s = r.current.Load()
		wasFree := s.reader.freeList(s.reader.commit)
		err := r.withReserve(func() error { return r.deleteUnused(n) })
		switch next := r.current.Load(); {
		case r.Corruptions() != nil:
			return nil
		case disk.Full(err) && n > 1:
			n /= 2
		case err != nil:
			return err
		case next.meta.totals != s.meta.totals || next.meta.compacted != s.meta.compacted || next.reader.file != s.reader.file:
			n = min(2*n, batchRecords)
		case next.reader.file.refs.Load() > 1:
			return nil // a view of an earlier commit may still read the free pages
		default:
			r.reclaimed, r.noRoomToShrink = true, false
			if err := r.punchFreePages(next.reader, pageSet(wasFree)); !errors.Is(err, errors.ErrUnsupported) {
				return err
			}
			return nil
		}
	}
	return nil
}

// deleteUnused deletes up to n withdrawn or obsolete versions in one commit.
func (r *Replica) deleteUnused(n int) error {
	rd, m, err := r.commit(func(w *writer, m *meta) error {
		c, left := w.committed.versions(), n
		for _, sel := range (command.Subset{""}).Except(m.held) {
			inRange := func() bool { return c.ok && (sel.To == "" || c.key < sel.To) }
			for c.seek(sel.From, newest); inRange() && left > 0 && !w.isFull(); c.next() {
				w.deleteIndexed(c.version)
				left--
			}
		}
		if left > 0 {
			w.compact(m, left)
		}
		return c.err()
	})
	if err == nil {
		r.publishCommit(rd, m)
	}
	return err
}

// punchFreePages returns unused pages to the file system. rd must read the last commit, and be the only
// reader. wasFree holds the free pages of the previous commit, which a rescue may need intact.
func (r *Replica) punchFreePages(rd *reader, wasFree map[uint64]bool) error {
	f, err := os.OpenFile(r.path(replicaName), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	free := pageSet(rd.freeList(rd.commit))
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(free)), func(id uint64) bool { return !wasFree[id] })
	for len(ids) > 0 && err == nil {
		n := uint64(1)
		for n < uint64(len(ids)) && ids[n] == ids[0]+n {
			n++
		}
		err = disk.PunchHole(f, int64(ids[0]*rd.pageSize), int64(n*rd.pageSize))
		ids = ids[n:]
	}
	// A commit that did not fit has left pages after the last one in use.
	end := int64(rd.commit.Pages * rd.pageSize)
	if info, statErr := f.Stat(); err == nil && statErr == nil && info.Size() > end {
		err = disk.PunchHole(f, end, info.Size()-end)
	}
	return cmp.Or(err, f.Close())
}

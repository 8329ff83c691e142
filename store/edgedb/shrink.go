package edgedb

import (
	"cmp"
	"math"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/disk"
)

const (
	// minShrink is the least number of bytes for which a file is shrunk.
	minShrink = 8 << 20
	// compactCommits limits the commits in which one Check compacts, so that updates do not wait for long.
	compactCommits = 8
	// shrinkEvery limits how often the file is copied: at most once in this many calls of Check, unless space is scarce.
	// That is about once a minute, as on a member, so that a queue that fills and drains reuses its pages.
	shrinkEvery = 30
)

// usedBytes returns the size of the file without its free pages.
func (s *snapshot) usedBytes() int64 {
	t := s.reader.tree
	if s.isRescued() && t.commit.Pages == 0 {
		return int64(len(t.data))
	}
	free := uint64(len(t.freeList(t.commit)) / 8)
	return int64((t.commit.Pages - free) * t.pageSize)
}

// shrink lets compaction catch up, and then replaces the file with a copy if most of it is unused. A copy costs less than the
// writes that have left the space unused. Without room for one, it leaves the free pages to reclaim.
func (r *Replica) shrink() error {
	r.checks++
	if s := r.current.Load(); s.isRescued() || r.Corruptions() != nil {
		return nil
	}
	for range compactCommits {
		if !r.current.Load().compactionLags() {
			return r.dropFreePages()
		}
		rd, m, err := r.commit(func(w *writer, m *meta) error {
			w.compact(m, math.MaxUint16)
			return nil
		})
		r.reclaimed, r.noRoomToShrink = false, disk.Full(err)
		if disk.Full(err) || r.Corruptions() != nil {
			return nil
		} else if err != nil {
			return err
		}
		r.publishCommit(rd, m)
	}
	return nil
}

// dropFreePages is the second step of shrink.
func (r *Replica) dropFreePages() error {
	s := r.current.Load()
	used := s.usedBytes()
	unused := disk.Allocated(r.path(replicaName)) - used
	if unused < max(used, minShrink) || s.meta.staged.Revision > 0 || r.sync != nil || r.Corruptions() != nil {
		return nil
	}
	switch free := r.FreeSpace(); {
	case free < uint64(2*used+minShrink):
		r.noRoomToShrink = true
		return nil
	case free > uint64(unused) && r.checks%shrinkEvery != 0:
		return nil
	}
	next, err := r.replaceFile(s.meta, s.Catalog, s.copyRecords)
	if err == nil {
		r.publish(next)
	}
	if disk.Full(err) || r.Corruptions() != nil {
		return nil
	}
	return err
}

// copyRecords copies the format, the index and the versions of s to f as they are.
func (s *snapshot) copyRecords(f *file, m *meta) error {
	err := s.reader.verify(s.meta.totals) // The new totals would hide any records that the file has lost.
	c := s.reader.cursor()
	c.seek([]byte{tableFormat})
	for c.ok && err == nil {
		err = f.update(&m.totals, func(w *writer) error {
			w.bucket.FillPercent = 0.9 // the records arrive in order
			for ; c.ok && w.err == nil && !w.isFull(); c.next() {
				var body []byte
				intact := c.decode(func(f *bytesutil.Fields) { body = append(body, f.Take(len(f.Left))...) })
				if intact && !c.in(tableMeta) {
					w.put(c.key, body)
				}
			}
			return nil
		})
	}
	return cmp.Or(err, c.err)
}

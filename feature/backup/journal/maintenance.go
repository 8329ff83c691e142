package journal

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const firstMaintenance = 5 * time.Second

// maintain periodically writes bases, merges segments and deletes expired files, concurrently with
// the writing of new segments. It returns when ctx is done, or with errReload if the writer must
// read the location again.
func (w *Writer) maintain(ctx context.Context, t Timeline) error {
	period := min(max(w.cfg.BaseEvery, time.Second), time.Minute)
	// On a store without conditional writes, two writers can claim a location at the same time. The
	// first round comes early so that the loser notices soon.
	for left := min(period, firstMaintenance); step(ctx, idle) == nil && retry.Sleep(ctx, min(left, time.Second)); {
		if left -= time.Second; left > 0 {
			w.advanceEnd(ctx, t)
			continue
		}
		left = period
		err := w.maintainOnce(ctx, t)
		if errors.Is(err, errReload) {
			return err
		}
		w.recordResult(ctx, partMaintenance, err)
		w.recordResult(ctx, partInherited, nil)
	}
	return nil
}

func (w *Writer) maintainOnce(ctx context.Context, t Timeline) error {
	ack, _ := w.Status()
	v, err := w.inspect(ctx, "")
	if _, ok := errors.AsType[*ConflictError](err); ok {
		return errReload
	} else if err != nil {
		return err
	}
	if err := w.fillGaps(ctx, &v); err != nil {
		return err
	}
	c, s := v.Catalog, v.newest()
	if !c.reaches(t, ack.Durable.Revision) {
		return errReload
	}
	if err := w.renewClaim(ctx, &v); err != nil {
		return err
	}
	w.update(func(*command.JournalAck) { w.updateStatus(c) })
	if w.baseDue(s) || w.hasNewKeys(c, s) {
		err = w.addBase(ctx, command.BaseRequest{Revision: s.Last.Revision}, func(base command.Base) (Timeline, error) {
			if base.Lineage != s.Last.Lineage {
				return t, errReload
			}
			return t, nil
		})
		w.wantsBase.Store(err != nil)
	}
	// Run each step even if an earlier step has failed. On a full store the merge fails, but sweep
	// must still run to free space.
	err = cmp.Or(err, w.merge(ctx, c), w.expire(ctx, c), w.sweep(ctx))
	w.abortUploads(ctx)
	return cmp.Or(c.Err(), err, w.cfg.checkLifecycle(ctx))
}

func (w *Writer) baseDue(s *Span) bool {
	base := s.base(s.Last.Revision)
	age := max(s.Last.Time.Sub(base.To.Time), time.Duration(s.Last.Stamp-base.To.Stamp))
	return age >= w.cfg.BaseEvery || w.wantsBase.Load() || (!base.Encrypted && len(w.cfg.Recipients) > 0)
}

// hasNewKeys reports whether a change of encryption keys calls for a new base. That is the case if
// the span has changes after its last base, and the base is not encrypted for the writer's current
// keys. Without a new base, the current keys alone could not restore anything.
func (w *Writer) hasNewKeys(c *Catalog, s *Span) bool {
	base := s.base(s.Last.Revision)
	mark := w.cfg.Recipients.markerName(base)
	return len(w.cfg.Recipients) > 0 && base.To.Revision < s.Last.Revision &&
		!slices.ContainsFunc(c.files, func(f File) bool { return f.Name == mark })
}

// mergeSizes are the size classes for merging. Adjacent segments that are each smaller than a
// class's size are merged once their total reaches that size, so each change is copied only a few
// times. Segments in the smallest class are also merged once there are mergeCount of them.
var mergeSizes = []int64{64 << 10, 1 << 20, segmentSize}

const mergeCount = 16

// merge combines runs of small segments into larger ones. sweep deletes the originals later.
func (w *Writer) merge(ctx context.Context, c *Catalog) (first error) {
	if w.undeletable != "" { // the originals could not be deleted
		return nil
	}
	for _, s := range c.Spans {
		taken := make([]bool, len(s.Segments))
		for _, limit := range slices.Backward(mergeSizes) {
			begin, size := 0, int64(0)
			for i, f := range s.Segments {
				if taken[i] || f.Size >= limit {
					begin, size = i+1, 0
					continue
				}
				// Never merge across a base, because the segments before a base expire earlier than
				// those after it.
				if head := s.Segments[begin]; s.base(f.From) != s.base(head.From) || f.Encrypted != head.Encrypted {
					begin, size = i, 0
				}
				last := i+1 == len(s.Segments) || s.base(f.To.Revision) != s.base(f.From)
				if size += f.Size; size >= limit || (limit == mergeSizes[0] && last && i+1-begin >= mergeCount) {
					first = cmp.Or(first, w.mergeSegments(ctx, s.Segments[begin:i+1]))
					for ; begin <= i; begin++ {
						taken[begin] = true
					}
					size = 0
				}
			}
		}
	}
	return first
}

func (w *Writer) mergeSegments(ctx context.Context, parts []File) error {
	data, at := []byte(segmentMagic), command.PointInTime{}
	for _, f := range parts {
		blocks, err := f.blocks(ctx, w.cfg.Store)
		if errors.Is(err, fs.ErrNotExist) {
			return nil // another writer has merged it, or the next round finds the gap
		} else if err != nil {
			return w.noteRead(&f, err)
		}
		for _, b := range blocks {
			if b.to.Revision <= at.Revision {
				continue
			}
			if err := b.follows(&f, at); err != nil && at.Revision > 0 {
				return err
			}
			if b.fleets {
				copy(data, fleetsMagic)
			}
			data, at = b.append(data), b.to
		}
	}
	whole := parts[len(parts)-1]
	whole.From = parts[0].From
	err := whole.put(ctx, w.cfg.Store, data)
	if err == nil {
		w.noteWritten(whole)
	}
	return err
}

// expire marks the newest base that is older than Keep as the journal's oldest base, which allows
// sweep to delete earlier files. The base must be that old by both the wall clock and cluster time,
// so that a clock that jumps ahead expires nothing.
func (w *Writer) expire(ctx context.Context, c *Catalog) error {
	old := func(m command.PointInTime) bool {
		return w.cfg.Now().Sub(m.Time) > w.cfg.Keep && time.Duration(c.newest().Last.Stamp)-time.Duration(m.Stamp) > w.cfg.Keep
	}
	var oldest *File
	for _, s := range c.Spans {
		for i := range s.Bases {
			if old(s.Bases[i].To) {
				oldest = &s.Bases[i]
			}
		}
		if !old(s.Last) {
			break
		}
	}
	expires := w.cfg.Keep != 0 && oldest != nil && oldest.To.Lineage != c.Spans[0].First().Lineage
	if !expires || (len(c.Spans) > 1 && w.mayHaveUnrecovered(ctx)) {
		return nil
	}
	if err := w.noteRead(oldest, oldest.verifyChecksum(ctx, w.cfg.Store)); err != nil {
		return err
	}
	return putBytes(ctx, w.cfg.Store, oldest.as(markerOldest), nil)
}

// mayHaveUnrecovered reports whether the cluster may still need this journal to recover lost writes.
func (w *Writer) mayHaveUnrecovered(ctx context.Context) bool {
	cluster, ok := w.cfg.Source.(interface {
		Backup(context.Context) (command.Backup, error)
	})
	if !ok {
		return false
	}
	b, err := cluster.Backup(ctx)
	if err != nil {
		return !errors.Is(err, command.ErrForbidden) // otherwise such a token would never free any space
	}
	return slices.ContainsFunc(b.Unrecovered, func(l command.Loss) bool { return l.Name == w.cfg.Name })
}

// sweep deletes expired, redundant and abandoned files.
func (w *Writer) sweep(ctx context.Context) error {
	c, err := List(ctx, w.cfg.Store)
	if err != nil || len(c.Spans) == 0 {
		return err
	}
	abandoned, held := w.leftovers(c)
	// Delete expired files only if the base that replaces them exists and no reader has a hold.
	if first := &c.Spans[0].Bases[0]; !held && first.compareEnd(&c.oldest) == 0 {
		err = w.deleteAll(ctx, c, c.expired)
	}
	err = cmp.Or(err, w.deleteRedundant(ctx, c, abandoned))
	w.update(func(a *command.JournalAck) {
		a.Oldest, a.Files, a.Bytes = c.Spans[0].First().Time, c.Files, c.Bytes
		if c.Err() == nil { // the merged files are no longer expected
			w.listed = c
		}
	})
	return err
}

// leftovers returns the hold files and temporary files of killed processes. held is true if a
// reader is still active.
func (w *Writer) leftovers(c *Catalog) (abandoned []File, held bool) {
	firstSeen := map[Object]time.Time{}
	for _, o := range c.others {
		if !leftover.MatchString(o.Name) {
			continue
		}
		firstSeen[o] = cmp.Or(w.firstSeen[o], time.Now())
		if time.Since(firstSeen[o]) > holdTimeout {
			abandoned = append(abandoned, File{Object: o})
		} else if strings.HasPrefix(o.Name, holdPrefix) {
			held = true
		}
	}
	w.firstSeen = firstSeen
	return abandoned, held
}

// deleteRedundant deletes duplicate segments and abandoned files. It is not an error if the store
// rejects a delete, because such a store can still hold a journal. Later calls then retry only that
// delete until it succeeds, and skip the search for duplicates, which has to read files.
func (w *Writer) deleteRedundant(ctx context.Context, c *Catalog, abandoned []File) error {
	if w.undeletable != "" {
		if w.cfg.Store.Delete(ctx, w.undeletable) != nil {
			return nil
		}
		w.undeletable = ""
	}
	drop, unread := w.duplicates(ctx, c)
	for _, f := range append(drop, abandoned...) {
		if err := w.deleteAll(ctx, c, []File{f}); errors.Is(err, fs.ErrPermission) {
			w.cfg.Log.Warn("the location rejects deletes, so small files are no longer merged", "error", err)
			w.undeletable = f.Name
			break
		} else if err != nil {
			return err
		}
	}
	return unread
}

// deleteAll deletes files, and subtracts them from the totals in c.
func (w *Writer) deleteAll(ctx context.Context, c *Catalog, files []File) error {
	for _, f := range files {
		if err := w.cfg.Store.Delete(ctx, f.Name); err != nil {
			return err
		}
		if f.hasChanges() {
			c.Files, c.Bytes = c.Files-1, c.Bytes-uint64(f.Size)
		}
	}
	return nil
}

// leftover matches the names of hold files and temporary files. It is strict so that files of other
// programs are never deleted.
var leftover = regexp.MustCompile(`^(` + holdPrefix + `|` + tempPrefix + `)[A-Z2-7]{26}$`)

// duplicates returns the segments whose revisions are all contained in another segment. It first
// reads the containing segment back to verify its checksum.
func (w *Writer) duplicates(ctx context.Context, c *Catalog) (drop []File, first error) {
	redundant := c.redundant
	for _, s := range c.Spans {
		for _, whole := range s.Segments {
			n := 0
			for n < len(redundant) && redundant[n].Timeline == whole.Timeline && redundant[n].To.Revision <= whole.To.Revision {
				n++
			}
			if n == 0 {
				continue
			}
			if err := w.noteRead(&whole, whole.verifyChecksum(ctx, w.cfg.Store)); err == nil {
				drop = append(drop, redundant[:n]...)
			} else if !errors.Is(err, fs.ErrNotExist) {
				first = cmp.Or(first, err)
			}
			redundant = redundant[n:]
		}
	}
	return drop, first
}

package journal

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// A report of locks is split into requests of about reportSize bytes, in which a lock needs lockOverhead besides its key.
const reportSize, lockOverhead = 16 << 10, 256

// knownEnd returns the last point that the journal is known to have reached, and whether its files are intact up to there.
func (v *locationState) knownEnd() (end command.PointInTime, intact bool) {
	s := v.newest()
	var last File
	if s != nil {
		last = File{Timeline: s.Timeline, To: s.Last}
	}
	for _, o := range v.objects() { // the timeline may continue after a missing or corrupt file
		if f, ok := parseExcluded(o); ok && f.To.Cluster == last.To.Cluster && f.Timeline == last.Timeline && f.To.Revision > last.To.Revision {
			last = f
		}
	}
	if m := v.manifest; m != nil && m.End != nil && m.End.Lineage != "" && m.End.after(endAt(last.Timeline, last.To)) {
		return command.PointInTime{Cluster: m.Cluster, Epoch: m.End.Timeline.Epoch, Revision: m.End.Revision, Lineage: m.End.Lineage, Time: m.End.Time}, false
	}
	return last.To, s == nil || last.To.Revision == s.Last.Revision
}

// reportMissingEnd calls reportLocks if the journal's end is neither in its files nor in the cluster's history. The
// cluster may well continue from the remaining files, and the writer would then overwrite the evidence.
func (w *Writer) reportMissingEnd(ctx context.Context, v *locationState) error {
	end, intact := v.knownEnd()
	if v.manifest == nil {
		w.adopted = end.Lineage
	}
	if intact {
		return nil
	}
	if left, err := w.clusterHasLeft(ctx, end); !left {
		return err
	}
	return w.reportLocks(ctx)
}

// clusterHasLeft reports whether the cluster's history does not continue from one of its own points. Asking makes a
// cluster that was rolled back advance its revisions past that point.
func (w *Writer) clusterHasLeft(ctx context.Context, m command.PointInTime) (bool, error) {
	_, err := w.cfg.Source.JournalChanges(ctx, m)
	if left := errors.Is(err, command.ErrCompacted); left || errors.Is(err, command.ErrJournal) {
		return left, nil
	}
	return false, err
}

// reportLocks tells the cluster of the end of the newest timeline and its locks, which a recovery may have lost, and
// does the same for the locations to which the backup has moved from there. It must succeed before the next
// timeline begins, because no writer looks at this one again.
func (w *Writer) reportLocks(ctx context.Context) error {
	r, err := Open(ctx, w.cfg.Store, nil)
	if err != nil {
		return err
	}
	defer r.Close()
	end, _ := r.knownEnd()
	if end.Lineage == w.reported {
		return nil
	}
	if err := w.reportLocation(ctx, r, ""); err != nil {
		return err
	}
	for next := w.successor(ctx, r); next != nil; next = w.successor(ctx, next) {
		later, _ := next.knownEnd()
		left, err := w.clusterHasLeft(ctx, later)
		if left {
			err = w.reportLocation(ctx, next, next.store.String())
		}
		if err != nil {
			return err
		}
	}
	w.reported = end.Lineage
	return nil
}

// successor returns a reader, which needs no Close, for the later writes at the location to which the backup has moved
// from r. It returns nil if it cannot read any. It contacts no other S3 endpoint than the writer's own, because
// a manifest must not decide where credentials are sent.
func (w *Writer) successor(ctx context.Context, r *Reader) *Reader {
	d := r.DepartureFrom(r.newest())
	if d == nil {
		return nil
	}
	_, options, _ := strings.Cut(d.To, "?")
	if _, own, _ := strings.Cut(w.cfg.Store.String(), "?"); options != own && strings.Contains(d.To, "://") {
		return nil
	}
	s, err := Locate(d.To)
	if err != nil {
		return nil
	}
	v, err := readLocation(ctx, s)
	if err != nil || v.newest() == nil || v.newest().Last.Revision <= r.newest().Last.Revision {
		return nil
	}
	return &Reader{locationState: v, listed: v.Catalog, store: s}
}

// reportLocation reports the end of r. location is as in command.Witness.
func (w *Writer) reportLocation(ctx context.Context, r *Reader, location string) (err error) {
	end, intact := r.knownEnd()
	report := command.Witness{
		Epoch: end.Epoch, Revision: end.Revision, Lineage: end.Lineage, Time: end.Time, Location: location,
		Unreadable: !intact || end.Lineage == w.adopted || r.DepartureFrom(r.newest()) != nil,
	}
	ack, _ := w.Status()
	ack.Coverage = briefCoverage(r.Catalog)
	ack.Coverage = slices.Delete(ack.Coverage, 0, max(len(ack.Coverage)-reportedIntervals, 0))
	if r.ids, err = ReadIdentities(w.cfg.IdentityFile); err == nil {
		err = r.addLocks(ctx, &report)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil {
		report.Unreadable = true
		w.cfg.Log.Info("cannot read the locks of the previous timeline", "error", err)
	}
	for held, more := report.Locks, true; more; more = len(held) > 0 {
		n := 0
		for size := 0; n < len(held) && size < reportSize; n++ {
			size += len(held[n].Key) + lockOverhead
		}
		report.Locks, held, ack.Abandoned = held[:n], held[n:], &report
		if _, err := w.cfg.Source.AckJournal(ctx, w.cfg.Name, ack); err != nil {
			return err
		}
	}
	return nil
}

// addLocks adds the locks, the pause and the requirements at the end of the intact files to report. After an error, there may be others.
func (r *Reader) addLocks(ctx context.Context, report *command.Witness) error {
	end, incomplete := r.Newest()
	if end.Span == nil {
		return incomplete
	}
	locks, err := r.locksAt(ctx, end)
	if err != nil {
		return err
	}
	report.Locks = locks.Current()
	if len(bytesutil.MustJSON(locks.required)) <= reportSize { // holdfast backup journal recover restores any number
		report.Required = locks.required
	}
	report.AddPause(locks.pause, locks.pausedAt)
	return incomplete
}

package journal

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// reportedIntervals is the maximum number of coverage intervals in an acknowledgement.
const reportedIntervals = 64

// Status returns the acknowledgement that the writer sends to the cluster. stuck is true while the
// writer cannot write to the store.
func (w *Writer) Status() (ack command.JournalAck, stuck bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	ack = w.ack
	ack.Level = command.Protocol
	first := cmp.Or(w.problems[:partAck]...)
	ack.Problem, ack.Hung, ack.Coverage = first.text, first.hang, slices.Clone(ack.Coverage)
	if last := len(ack.Coverage) - 1; last >= 0 && w.growing && ack.Durable.Revision > ack.Coverage[last].Last.Revision {
		ack.Coverage[last].Last, ack.Coverage[last].Until = ack.Durable.Brief(), ack.Durable.Time
	}
	if w.cfg.Keep > 0 {
		ack.RetainedFrom = w.cfg.Now().Add(-w.cfg.Keep).UTC()
	}
	if omitted := len(ack.Coverage) - reportedIntervals; omitted > 0 {
		ack.Coverage = ack.Coverage[omitted:]
		if ack.Coverage[0].First.Time.After(ack.RetainedFrom) {
			ack.RetainedFrom = ack.Coverage[0].First.Time.Add(1)
		}
	}
	return ack, w.problems[partStore].text != ""
}

// updateStatus updates the writer's status from a catalog, which must have at least one span. The
// caller must hold w.mu.
func (w *Writer) updateStatus(c *Catalog) {
	intact := c
	if len(w.corrupt) > 0 {
		intact = c.without(w.corrupt...)
	}
	a := &w.ack
	w.listed = c
	a.Oldest, a.Files, a.Bytes, a.Coverage = c.Spans[0].First().Time, c.Files, c.Bytes, briefCoverage(intact)
	w.growing = intact.newest() != nil && intact.newest().Last.Lineage == c.newest().Last.Lineage
}

func briefCoverage(c *Catalog) command.Coverage {
	all := c.Coverage()
	for i := range all {
		all[i].First, all[i].Last = all[i].First.Brief(), all[i].Last.Brief()
	}
	return all
}

// SetCorrupt tells the writer which files a check has found to be corrupt, so that it excludes them
// from its coverage and replaces them.
func (w *Writer) SetCorrupt(names []string) {
	w.update(func(*command.JournalAck) {
		w.corrupt, w.checked = names, true
		if w.listed != nil {
			w.updateStatus(w.listed)
		}
	})
	for _, name := range names {
		w.suspect(name)
	}
}

// knownCorrupt returns the files that are known to be corrupt and still exist at the location.
// Until the first check, the list comes from the manifest.
func (w *Writer) knownCorrupt(v *locationState) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.checked && v.manifest != nil {
		w.corrupt = v.manifest.Damaged
	}
	w.corrupt = slices.DeleteFunc(slices.Clone(w.corrupt), func(name string) bool { return !v.has(name) })
	return w.corrupt
}

// expected returns the names of the files that the writer has last seen or written.
func (w *Writer) expected() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.listed == nil {
		return []string{w.lastBase}
	}
	return append([]string{w.lastBase}, w.listed.needed()...)
}

// ReportBroken tells the cluster about a problem that keeps a journal's writer from starting. The
// report includes the intervals that the journal can still restore. It does nothing unless the
// location belongs to the journal named cfg.Name.
func ReportBroken(ctx context.Context, cfg Config, r *Reader, problem error) {
	if r.manifest == nil || r.manifest.Writer != cfg.Name || r.newest() == nil {
		return
	}
	w := NewWriter(cfg)
	w.update(func(a *command.JournalAck) {
		a.Since, a.Durable = r.newest().First().Revision, r.newest().Last
		if bad, ok := errors.AsType[*fileError](problem); ok {
			a.Durable, w.corrupt = command.PointInTime{}, []string{bad.file.Name}
		}
		w.updateStatus(r.Catalog)
	})
	ack, _ := w.Status()
	ack.Problem = problem.Error()
	_, _ = cfg.Source.AckJournal(ctx, cfg.Name, ack) // the caller reports the problem in any case
}

// recordResult records the latest result of one part of the writer, and logs it if it has changed.
func (w *Writer) recordResult(ctx context.Context, p part, err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case ctx.Err() != nil || text == w.problems[p].text:
		return
	case err != nil && p == partPlacement:
		w.cfg.Log.Warn("move the backup or journal to another location", "because", err)
	case err != nil:
		w.cfg.Log.Warn("cannot update the backup or journal; retrying", "error", err)
	default:
		w.cfg.Log.Info("journal recovered", "was", w.problems[p].text)
	}
	w.problems[p] = problem{text, errors.Is(err, errHung)}
}

func (w *Writer) update(change func(*command.JournalAck)) {
	w.mu.Lock()
	change(&w.ack)
	w.mu.Unlock()
	w.advanced.Notify()
}

// acknowledge repeatedly reports the journal's durable revision to the cluster until ctx is done.
// If the response shows that clients are waiting for a later revision, it wakes the writer.
func (w *Writer) acknowledge(ctx context.Context) {
	for ctx.Err() == nil {
		advanced, began := w.advanced.Wait(), time.Now()
		ack, _ := w.Status()
		wanted, err := w.cfg.Source.AckJournal(ctx, w.cfg.Name, ack)
		w.recordResult(ctx, partAck, err)
		if err != nil {
			retry.Sleep(ctx, retryPause)
			continue
		}
		w.acked.Notify()
		if wanted > ack.Durable.Revision {
			w.wanted.Store(wanted)
			w.wantedRaised.Notify()
			retry.SleepOr(ctx, 2*retryPause, advanced)
		} else { // a leader responds at once if clients wait and the journal ends in another history
			retry.SleepOr(ctx, gatherPause-time.Since(began), advanced)
		}
	}
}

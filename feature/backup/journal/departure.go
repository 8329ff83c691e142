package journal

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// keptDepartures is the number of departures that a manifest keeps.
const keptDepartures = 8

// Departure records that the cluster's writes continued after the end of a timeline, because the backup was moved
// or turned off. A cluster that is rolled back has no other way to find that out.
type Departure struct {
	End End
	// To is the next location, or empty if the backup was turned off.
	To string `json:",omitempty"`
	// Reached is a point in the cluster's history after the departure, unless the stopping writer has recorded it.
	// It reveals a disk revert even if the cluster still has every revision of the timeline.
	Reached command.PointInTime `json:",omitzero"`
}

func (d *Departure) String() string {
	if d.To == "" {
		return fmt.Sprintf("the backup was turned off at revision %d, so it lacks any later writes", d.End.Revision)
	}
	return fmt.Sprintf("the backup was moved to %q at revision %d, so any later writes are there", d.To, d.End.Revision)
}

// DepartureFrom returns the departure with which s ends, or nil if there is none or s is nil.
func (v *locationState) DepartureFrom(s *Span) *Departure {
	if v.manifest == nil || s == nil {
		return nil
	}
	for _, d := range slices.Backward(v.manifest.Departures) {
		if d.End.Timeline == s.Timeline && max(d.End.Revision, d.Reached.Revision) >= s.Last.Revision {
			return &d
		}
	}
	return nil
}

// addDeparture appends d, or merges it with another record of the same departure.
func (m *Manifest) addDeparture(d Departure) {
	kept := m.Departures
	if n := len(kept) - 1; n >= 0 && kept[n].To == d.To && kept[n].End.Timeline == d.End.Timeline &&
		max(kept[n].End.Revision, kept[n].Reached.Revision) >= d.End.Revision {
		d.Reached, kept = cmp.Or(d.Reached, kept[n].Reached), kept[:n]
	}
	m.Departures = append(slices.Clone(kept[max(0, len(kept)+1-keptDepartures):]), d)
}

// RecordDeparture records a move at the location that the backup has left, unless another writer has taken that
// over. reached is as in Departure. A location without a manifest is an error, because its volume may be unmounted.
func RecordDeparture(ctx context.Context, move backupcoverage.BackupMove, reached command.PointInTime) error {
	s, err := Locate(move.From)
	if err != nil {
		return err
	}
	v, err := readLocation(ctx, s)
	if err != nil || v.manifest == nil {
		return cmp.Or(err, v.manifestErr, fmt.Errorf("%s has no %s", s, manifestName))
	}
	m, span := v.manifest, v.newest()
	if m.Cluster != reached.Cluster || m.Writer != command.BackupJournal || m.Format > manifestFormat {
		return nil
	}
	if span == nil {
		return fmt.Errorf("%s has no base snapshot", s)
	}
	if d := v.DepartureFrom(span); d != nil && d.To == move.To && d.Reached.Revision > move.Revision {
		return nil
	}
	m.addDeparture(Departure{End: *span.end(), To: move.To, Reached: reached})
	return putBytes(ctx, s, manifestName, m.encode())
}

// reportDeparture tells a cluster that has lost the backup's departure from this location that it may have lost
// locks too, and then calls reportLocks.
func (w *Writer) reportDeparture(ctx context.Context, v *locationState) error {
	d := v.DepartureFrom(v.newest())
	if d == nil || d.Reached.Revision <= v.newest().Last.Revision {
		return nil
	}
	at := d.Reached
	if left, err := w.clusterHasLeft(ctx, at); !left {
		return err
	}
	// The report has no coverage, because these writes cannot be recovered from here.
	if _, err := w.cfg.Source.AckJournal(ctx, w.cfg.Name, command.JournalAck{
		Location:  w.cfg.Store.String(),
		Abandoned: &command.Witness{Epoch: at.Epoch, Revision: at.Revision, Lineage: at.Lineage, Time: at.Time, Unreadable: true},
	}); err != nil {
		return err
	}
	return w.reportLocks(ctx)
}

// Depart makes the writer record a Departure when it stops. It waits briefly for the journal to store revision,
// which has changed the settings, so that any revert of that change leaves the journal ahead of the cluster.
func (w *Writer) Depart(ctx context.Context, to string, revision uint64) {
	w.movedTo.Store(&to)
	w.wanted.Store(revision)
	w.wantedRaised.Notify()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for {
		if ack, stuck := w.Status(); stuck || ack.Durable.Revision >= revision || !retry.Sleep(ctx, gatherPause) {
			return
		}
	}
}

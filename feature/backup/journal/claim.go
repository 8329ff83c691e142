package journal

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// keptOverrides is the number of override IDs that a manifest keeps.
const keptOverrides = 8

// inspect reads the location's manifest and listing, and returns an error unless this writer may
// use the location. cluster is empty if the cluster ID is not known yet.
func (w *Writer) inspect(ctx context.Context, cluster string) (locationState, error) {
	v, err := readLocation(ctx, w.cfg.Store, w.expected()...)
	if err != nil {
		return v, err
	}
	err = v.checkPolicy(w.cfg.Store, w.cfg.Policy(cmp.Or(cluster, w.cfg.Cluster)))
	if conflict, ok := errors.AsType[*ConflictError](err); ok {
		if !conflict.Overridable || !w.mayOverride(v.manifest) {
			return v, fmt.Errorf("%w; %s", err, conflict.Remedy())
		}
		err = nil
	}
	return v, err
}

// mayOverride reports whether the writer has an override that it has not yet used at this location.
// Each override works only once, because two writers with overrides would otherwise take the
// location from each other forever.
func (w *Writer) mayOverride(m *Manifest) bool {
	return w.cfg.Override != "" && (m == nil || !slices.Contains(m.Overrides, w.cfg.Override))
}

// claim updates the manifest with this writer as the owner and with the current end of the journal.
// The caller must have checked with inspect that the writer may use the location.
func (w *Writer) claim(ctx context.Context, v *locationState, cluster string) error {
	m := &Manifest{Format: manifestFormat, Cluster: cluster, Writer: w.cfg.Name, KeepSeconds: w.cfg.Keep.Seconds(), Recipients: w.cfg.Recipients.sorted()}
	if v.manifest != nil {
		m.Overrides, m.End, m.Base, m.Departures = v.manifest.Overrides, v.manifest.End, v.manifest.Base, v.manifest.Departures
	}
	m.Damaged = w.knownCorrupt(v)
	if w.cfg.Home != nil {
		m.Members = w.cfg.Home().Members
	}
	if s := v.newest(); s != nil && (m.End == nil || !m.End.after(s.end())) {
		m.End, m.Base = s.end(), s.Bases[len(s.Bases)-1].Name
	}
	if to := w.movedTo.Load(); to != nil && m.End != nil {
		m.addDeparture(Departure{End: *m.End, To: *to})
	}

	if w.mayOverride(v.manifest) {
		m.Overrides = append(slices.Clone(m.Overrides[max(0, len(m.Overrides)+1-keptOverrides):]), w.cfg.Override)
		if conflict := v.checkPolicy(w.cfg.Store, w.cfg.Policy(cluster)); conflict != nil {
			w.cfg.Log.Warn("overriding the location's owner or policy at the operator's request", "conflict", conflict)
		}
	}

	if v.manifest != nil && bytes.Equal(m.encode(), v.manifest.encode()) {
		return nil
	}

	var err error
	if s, ok := w.cfg.Store.(creator); ok && !v.has(manifestName) {
		err = s.Create(ctx, manifestName, m.encode())
	} else {
		err = putBytes(ctx, w.cfg.Store, manifestName, m.encode())
	}
	if errors.Is(err, fs.ErrExist) {
		return errReload
	} else if err != nil {
		return err
	}

	if v.manifest == nil && len(v.files) > 0 {
		w.cfg.Log.Info("adopted a location that had no manifest", "location", w.cfg.Store.String())
	}
	v.manifest, v.manifestErr = m, nil
	return nil
}

// owns reports whether m has this writer's name, retention and recipients. If so, only the
// manifest's record of the files may be out of date.
func (w *Writer) owns(m *Manifest) bool {
	return m != nil && m.Writer == w.cfg.Name && m.KeepSeconds == w.cfg.Keep.Seconds() && slices.Equal(m.Recipients, w.cfg.Recipients.sorted())
}

// renewClaim calls claim for a location that already has a span. If the writer owns the location
// already, a failure to update the manifest is not an error: a full store must not keep the writer
// from deleting expired files, and some stores forbid overwriting.
func (w *Writer) renewClaim(ctx context.Context, v *locationState) error {
	owned := w.owns(v.manifest)
	if !owned { // check that the files belong to this cluster
		if _, err := w.cfg.Source.JournalChanges(ctx, v.newest().First()); err != nil && !errors.Is(err, command.ErrCompacted) {
			return err
		}
	}
	err := w.claim(ctx, v, v.newest().Last.Cluster)
	switch {
	case err == nil, errors.Is(err, errReload):
	case owned:
		w.cfg.Log.Debug("cannot update the manifest", "error", err)
		return nil
	// The claim may have failed because the store is full. Apply this writer's retention now, which
	// may free space for the next attempt.
	default:
		_ = cmp.Or(w.expire(ctx, v.Catalog), w.sweep(ctx))
	}
	return err
}

// needsLongerPause reports whether the ordinary pause of locks may be too short if c is lost: c records a longer
// TTL or a pause, or creates a session without a TTL.
func needsLongerPause(c *command.Change) bool {
	if !c.Deleted && strings.HasPrefix(c.Record.Key, store.SpaceSessions) {
		var s command.Session
		return json.Unmarshal(c.Record.Value, &s) != nil || s.Lifetime() == 0
	}
	return c.Record.Key == store.SpaceSettings+command.SettingLockPause
}

// advanceEnd updates only the manifest's End, until that has reached the revision w.urgent of timeline t. The
// loss of that revision's file is then noticed, also before the next round of maintenance.
func (w *Writer) advanceEnd(ctx context.Context, t Timeline) {
	if w.urgent.Load() <= w.recorded {
		return
	}
	ack, _ := w.Status()
	if ack.Durable.Revision <= w.recorded {
		return
	}
	w.recorded = ack.Durable.Revision
	if m, _ := readManifest(ctx, w.cfg.Store); w.owns(m) && m.Cluster == ack.Durable.Cluster && endAt(t, ack.Durable).after(m.End) {
		m.End = endAt(t, ack.Durable)
		_ = putBytes(ctx, w.cfg.Store, manifestName, m.encode()) // see renewClaim
	}
}

package journal

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// keptOverrides is how many IDs of overrides a manifest remembers.
const keptOverrides = 8

// inspect reads the location, and fails unless this writer may use it. cluster is empty if it is not known yet.
func (w *Writer) inspect(ctx context.Context, cluster string) (survey, error) {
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

// mayOverride reports whether the writer has an override that it has not used at this location yet. Otherwise two writers
// with overrides would take the location from each other for ever.
func (w *Writer) mayOverride(m *Manifest) bool {
	return w.cfg.Override != "" && (m == nil || !slices.Contains(m.Overrides, w.cfg.Override))
}

// claim records this writer as the owner of a location that inspect has admitted it to, and how far the files reach.
func (w *Writer) claim(ctx context.Context, v *survey, cluster string) error {
	m := &Manifest{Format: manifestFormat, Cluster: cluster, Writer: w.cfg.Name, KeepSeconds: w.cfg.Keep.Seconds(), Recipients: w.cfg.Recipients.sorted()}
	if v.manifest != nil {
		m.Overrides, m.End, m.Base = v.manifest.Overrides, v.manifest.End, v.manifest.Base
	}
	m.Damaged = w.knownCorrupt(v)
	if s := v.newest(); s != nil && s.end().after(m.End) {
		m.End, m.Base = s.end(), s.Bases[len(s.Bases)-1].Name
	}
	if w.mayOverride(v.manifest) {
		m.Overrides = append(slices.Clone(m.Overrides[max(0, len(m.Overrides)+1-keptOverrides):]), w.cfg.Override)
		if conflict := v.checkPolicy(w.cfg.Store, w.cfg.Policy(cluster)); conflict != nil {
			w.cfg.Log.Warn("overriding the owner or policy of the location, as the operator has ordered", "conflict", conflict)
		}
	}
	if v.manifest != nil && bytes.Equal(m.encode(), v.manifest.encode()) {
		return nil
	}
	var err error
	if store, ok := w.cfg.Store.(creator); ok && !v.has(manifestName) {
		err = store.Create(ctx, manifestName, m.encode())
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

// owns reports whether a manifest has this writer's name and policy, so that only its End may be out of date.
func (w *Writer) owns(m *Manifest) bool {
	return m != nil && m.Writer == w.cfg.Name && m.KeepSeconds == w.cfg.Keep.Seconds() && slices.Equal(m.Recipients, w.cfg.Recipients.sorted())
}

// renewClaim is claim for a location with files. It does not fail if only End cannot be updated: a store that is full
// must not keep the writer from deleting what has expired, and some stores forbid overwriting.
func (w *Writer) renewClaim(ctx context.Context, v *survey) error {
	owned := w.owns(v.manifest)
	if !owned { // the files may be another cluster's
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
	default: // the store may be full, and the new retention may make room
		_ = cmp.Or(w.expire(ctx, v.Catalog), w.sweep(ctx))
	}
	return err
}

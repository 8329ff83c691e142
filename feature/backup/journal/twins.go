package journal

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
)

// A successor, and voters that run from copied disks, have the ID of the cluster that they were made from. The files
// alone therefore do not say which of them a backup belongs to.

// Home describes the cluster of a member that writes the backup.
type Home struct {
	Epoch uint64
	// Members holds the peer address of each member, by ID. The writer's own is the one at which it runs.
	Members map[string]string
	// IsCopy is set once the original has answered. It outlasts a writer, so that a copy does not wait for the original to fail.
	IsCopy *atomic.Bool
}

// hasMovedSince reports whether m records another address for any member. Members that are new do not count.
func (h Home) hasMovedSince(m *Manifest) bool {
	for id, address := range h.Members {
		if was := m.Members[id]; was != "" && was != address {
			return true
		}
	}
	return false
}

var errOriginalWrites = errors.New("another cluster with the same ID writes this backup, so this one runs from copies of its disks; stop it, or give it a location of its own")

// checkTwins returns an error if the location is in use by the cluster that this one was copied from. If the operator
// has overridden the location's owner, it removes the files of a successor that has stopped.
func (w *Writer) checkTwins(ctx context.Context, v *locationState) error {
	if w.cfg.Home == nil || v.manifest == nil || v.manifest.End == nil {
		return nil
	}
	switch home, m := w.cfg.Home(), v.manifest; {
	case m.End.Timeline.Epoch > home.Epoch && w.mayOverride(m) && !IsBeingWritten(ctx, w.cfg.Store):
		return w.evictSuccessor(ctx, v, home.Epoch)
	case m.End.Timeline.Epoch != home.Epoch || !home.hasMovedSince(m):
	case home.IsCopy.Load() || IsBeingWritten(ctx, w.cfg.Store): // otherwise the member has really moved
		home.IsCopy.Store(true)
		return errOriginalWrites
	}
	return nil
}

// evictSuccessor renames the files of the epochs after the given one, so that no reader recognizes them, and returns
// errReload. The manifest changes last, so that an interrupted call is repeated.
func (w *Writer) evictSuccessor(ctx context.Context, v *locationState, epoch uint64) error {
	w.cfg.Log.Warn("taking the location back from a successor at the operator's request", "epoch", v.manifest.End.Timeline.Epoch)
	for _, f := range slices.Backward(v.files) {
		if f.Timeline.Epoch > epoch {
			if err := rename(ctx, w.cfg.Store, f.Object, "unwanted_"+strings.ReplaceAll(f.Name, "-", "_")); err != nil {
				return err
			}
		}
	}
	v.manifest.End, v.manifest.Base = nil, ""
	if err := putBytes(ctx, w.cfg.Store, manifestName, v.manifest.encode()); err != nil {
		return err
	}
	return errReload
}

package journal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// A successor, and voters that run from copied disks, have the ID of the cluster that they were made from. The files
// alone therefore do not say which of them a backup belongs to.

// Home describes the cluster of a member that writes the backup.
type Home struct {
	Epoch uint64
	// Members holds the peer address of each member, by ID. The writer's own is the one at which it runs.
	Members map[string]string
	// Voters lists the IDs of the voters.
	Voters []string
	// Has reports whether the cluster's history contains a point.
	Has func(command.PointInTime) bool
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

// mayBeOutdatedCopy reports whether most voters have other addresses than the manifest records, and the cluster
// lacks a part of the backup. It rests only on stored facts, so neither a restart nor another writer changes it.
func (h Home) mayBeOutdatedCopy(v *locationState) bool {
	moved, stayed := 0, 0
	for _, id := range h.Voters {
		if was := v.manifest.Members[id]; was == h.Members[id] {
			stayed++
		} else if was != "" {
			moved++
		}
	}
	return moved > stayed && v.newest() != nil && !h.Has(v.newest().Last)
}

// standBy reports why the writer leaves the location alone, and returns errReload.
func (w *Writer) standBy(ctx context.Context, why error) error {
	// The store works, so the writer keeps its lease. Without a durable revision, it leaves the manifest alone when it stops.
	w.update(func(a *command.JournalAck) { a.Durable = command.PointInTime{} })
	w.recordResult(ctx, partStore, nil)
	w.recordResult(ctx, partSource, why)
	w.stoodBy = true
	return errReload
}

// checkDuplicateCluster returns errReload while another cluster with the same ID writes to the location. If the operator
// has overridden the location's owner, it removes the files of a successor that has stopped.
func (w *Writer) checkDuplicateCluster(ctx context.Context, v *locationState) error {
	if w.cfg.Home == nil || v.manifest == nil || v.manifest.End == nil {
		return nil
	}
	home, epoch := w.cfg.Home(), v.manifest.End.Timeline.Epoch
	evict := epoch > home.Epoch && w.mayOverride(v.manifest)
	moved := epoch == home.Epoch && home.hasMovedSince(v.manifest)
	if !evict && !moved {
		return nil
	}
	other, err := RollCall(ctx, w.cfg.Store)
	switch {
	case err == nil:
	case evict:
		return fmt.Errorf("cannot ask whether another cluster writes this backup: %w", err)
	case w.stoodBy: // A plain error would pass the lease to a member that has not heard the other cluster.
		return w.standBy(ctx, fmt.Errorf("cannot ask whether the other cluster still writes this backup: %w", err))
	default: // A store that is full or forbids overwriting must not stop the backup after a move.
		w.cfg.Log.Warn("cannot ask whether another cluster writes this backup", "error", err)
	}
	if other != "" && moved {
		return w.standBy(ctx, fmt.Errorf("two clusters with the same ID use this location: the writer at %s waits while the one at %s runs",
			w.cfg.Address, other))
	}
	if *v, err = w.inspect(ctx, ""); err != nil { // the last writer may have added files meanwhile
		return err
	}
	// A new timeline would make a rebuild restore the copy instead of the writes that the original has acknowledged.
	if moved && v.manifest != nil && home.mayBeOutdatedCopy(v) && !w.mayOverride(v.manifest) {
		return w.standBy(ctx, errors.New("the backup has changes that this cluster lacks, from voters at other addresses; "+
			"if this cluster is a copy, stop it; to continue without those changes, run holdfast recover --reclaim"))
	}
	w.stoodBy = false
	if other == "" && evict && v.manifest != nil {
		return w.evictSuccessor(ctx, v, home.Epoch)
	}
	return nil
}

// evictSuccessor renames the files of the epochs after the given one, so that no reader recognizes them, and returns
// errReload. The manifest changes last, so that an interrupted call is repeated.
func (w *Writer) evictSuccessor(ctx context.Context, v *locationState, epoch uint64) error {
	w.cfg.Log.Warn("taking the location back from a successor at the operator's request")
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

package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// setAside saves the changes since a divergence, once. After a revert of the voters' disks, the state
// may be the only copy of acknowledged writes, so the caller must not replace it after an error.
func (vf *Verifier) setAside(ctx context.Context, d *core.Divergence) error {
	if vf.Cfg.SetAside == nil || d.Saved.Load() {
		return nil
	}
	vf.saving.Lock()
	defer vf.saving.Unlock()
	switch err := vf.Cfg.SetAside(ctx, max(d.First.Load(), 1)-1); {
	case errors.Is(err, command.ErrCorrupt): // waiting would not help
		vf.Log.Error("cannot save the changes that only this replica has", "error", err)
	case err != nil:
		return fmt.Errorf("the replica is kept until the changes that only it has are saved: %w", err)
	}
	d.Saved.Store(true)
	return nil
}

// setAsideIfDiverged calls setAside if the state differs from a member's. The leader may offer a state
// transfer before any probe has compared the two. Voters check each other's disks in membership.Peers.Check.
// If mayLag is set, being ahead of the member does not in itself count as a difference.
func (vf *Verifier) setAsideIfDiverged(ctx context.Context, member string, mayLag bool) error {
	known := vf.currentDivergence()
	saved := known != nil && known.Saved.Load()
	if vf.Cfg.SetAside == nil || saved || (known == nil && vf.cluster.Votes()) {
		return nil
	}
	view, err := vf.state.View()
	if err != nil {
		return nil // nothing can be saved, and the transfer may repair the state
	}
	revision, lineage := view.Revision(), view.Lineage()
	_, wall := vf.state.Stamp() // no earlier than the revision
	view.Close()
	if revision == 0 || vf.savedLineage.Load() == lineage {
		return nil
	}
	d := &core.Divergence{}
	d.First.Store(revision)
	diverged, err := vf.differsFrom(ctx, member, mayLag, revision, wall)
	if diverged {
		err = vf.findFirst(ctx, d, member)
	}
	if (err == nil && !diverged) || errors.Is(err, command.ErrCorrupt) {
		return nil
	}
	if err == nil {
		err = vf.setAside(ctx, d)
	}
	if err == nil {
		vf.savedLineage.Store(lineage)
	}
	return err
}

// differsFrom reports whether a state with this revision and time is known not to be in a member's history.
func (vf *Verifier) differsFrom(ctx context.Context, member string, mayLag bool, revision uint64, wall time.Time) (bool, error) {
	switch c, err := vf.compareAt(ctx, member, revision); {
	case err != nil, c == core.Equal:
		return false, err
	case c == core.Differs, c == core.Unreached && !mayLag, vf.currentDivergence() != nil:
		return true, nil
	}
	return vf.writtenInOutage(ctx, member, revision, wall)
}

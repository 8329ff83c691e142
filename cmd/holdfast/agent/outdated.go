package agent

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/fsm"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// A node whose data directory is outdated (see nodestatus.Outdated) joins the cluster again like a
// node that has lost its disk. It gets a new identity, which has cast no votes and acknowledged no
// entries, and receives a state transfer before it votes.

// resetPause is the time between two checks of whether the data directory may be reset.
const resetPause = time.Second

// resetOutdated empties an outdated data directory, whose identity is passed as old. It first waits
// until a majority of the voters, not counting this node, has the cluster's data. Every
// acknowledged write is then on at least one of those voters, so the local data is no longer
// needed. resetOutdated returns false if the context is cancelled first.
func (s *startup) resetOutdated(old datadir.Identity, cfg node.Config, t node.Transport) (done bool) {
	why := old.Outdated.Err()
	for logged := ""; s.ctx.Err() == nil; {
		err := node.DataKept(s.ctx, cfg, t)
		if err == nil {
			err = s.discard(old, cfg, t)
		}
		if err == nil {
			s.log.Warn("rejoining the cluster as a new member", "former", old.ID, "because", why)
			return true
		}
		if text := err.Error(); text != logged && s.ctx.Err() == nil {
			logged = text
			s.log.Error("the data directory is outdated; this node will rejoin automatically once a majority of the voters is running without it; "+
				"if the disks of all voters were reverted, see docs/recover/special-cases.md", "because", why, "still", text)
		}
		s.clients.SetStatus(nodestatus.Disk{}, fmt.Sprintf("%v (waiting for a majority of the voters in order to rejoin; if the disks of all voters were reverted, see docs/recover/special-cases.md)",
			why))
		retry.Sleep(s.ctx, resetPause)
	}
	return false
}

// discard saves any changes that the cluster lacks to a file, and then empties the data directory.
func (s *startup) discard(old datadir.Identity, cfg node.Config, t node.Transport) error {
	dir, err := datadir.Open(s.cfg.DataDir, old, s.log)
	if err != nil {
		return err
	}
	if old.Outdated.Ahead {
		err = WithReplayedState(dir, old, func(state *store.State) error { return s.saveUnreplicated(state, 0, cfg, t) })
	}
	if err == nil {
		err = dir.Empty()
	}
	return errors.Join(err, dir.Close())
}

// saveUnreplicated writes the changes that only this node's state has to a file in the data
// directory. shared is the last revision that a promotion is known to have kept, or 0.
func (s *startup) saveUnreplicated(state *store.State, shared uint64, cfg node.Config, t node.Transport) error {
	problem := errors.New("no --join address is given")
	for addr := range node.LiveFirst(s.ctx, t, cfg.OtherAddresses()) {
		own := state.Revision()
		common, err := node.LastCommon(s.ctx, t, addr, epochs.Fork{Revision: own}, own, state.LineageAsOf)
		if err == nil && common == 0 { // the shared history is compacted
			var outages command.Outages
			outages, err = node.FindOutages(s.ctx, t, addr)
			_, wall := state.Stamp()
			common = cmp.Or(outages.LostAfter(own, wall.UnixNano()), min(shared, own))
		}
		if err != nil {
			problem = fmt.Errorf("ask %s: %w", addr, err)
			continue
		}
		return s.setAside(s.ctx, state, common, true, node.WitnessAt(t, addr))
	}
	return problem
}

// WithReplayedState opens the state, applies the whole Raft log to it, calls use, and closes the
// state. Even entries that are not known to be committed are applied, because any of them may have
// been acknowledged.
func WithReplayedState(dir *datadir.Dir, id datadir.Identity, use func(*store.State) error) (err error) {
	logs, err := dir.OpenLogs(id.LogStore)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, logs.Close()) }()
	state, err := store.OpenState(store.StateConfig{Dir: dir.Path()})
	if err != nil {
		return fmt.Errorf("open the state: %w", err)
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	first, last, err := logs.Bounds()
	if err != nil {
		return err
	}
	applied, _ := state.Applied()
	holds := max(state.Stats().DurableIndex, applied)
	if last > holds && first > holds+1 {
		return fmt.Errorf("the log begins at entry %d and the state ends at %d: %w", first, holds, errIncomplete)
	}
	var failed error
	machine := fsm.New(state, func(err error) { failed = err })
	if err := node.Replay(logs.Log, machine, holds, last); err != nil {
		return err
	}
	if failed != nil {
		return failed
	}
	return use(state)
}

var errIncomplete = errors.New("the entries in between are missing")

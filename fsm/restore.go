package fsm

import (
	"errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// stage stores one chunk of a snapshot file. The first chunk deletes the chunks of all other files.
// This cleans up after a node that stopped during a restore, and ensures that only one of two
// concurrent restores can succeed.
func stage(b *store.Batch, c *command.Stage) (command.Result, error) {
	own := store.StageKey(c.ID, c.Piece)
	switch {
	case len(c.Data) == 0:
		return command.Result{OK: true}, removeTree(b, store.StagePrefix(c.ID))
	case c.Piece > 0:
		_, begun, err := b.Get(store.StageKey(c.ID, 0))
		if err != nil || !begun {
			return command.Result{Err: command.ErrSnapshotFile.With("another restore took its place")}, err
		}
	default:
		if err := deleteOtherChunks(b, own); err != nil {
			return command.Result{}, err
		}
	}
	return command.Result{OK: true}, b.Set(own, c.Data, 0)
}

func deleteOtherChunks(b *store.Batch, own string) error {
	var others []string
	if err := b.ScanKeys(store.SpaceStage, func(key string) bool {
		if key != own {
			others = append(others, key)
		}
		return true
	}); err != nil {
		return err
	}
	for _, key := range others {
		b.Delete(key)
	}
	return nil
}

// restore applies the Restore commands of an entry, after all of its other commands. That order is
// valid because the writes in one entry were all concurrent. replaced reports whether a snapshot
// file has replaced the state. In that case the batch has ended and its changes are visible.
func restore(b *store.Batch, commands []command.Command, results []command.Result) (replaced bool, err error) {
	for k, c := range commands {
		c, ok := c.(*command.Restore)
		if !ok {
			continue
		}
		if replaced {
			results[k] = command.Result{Err: command.ErrSnapshotFile.With("another restore took its place")}
			continue
		}
		revision, err := b.Restore(c)
		switch {
		case err == nil:
			results[k], replaced = command.Result{OK: true, Revision: revision}, true
		case errors.Is(err, command.ErrSnapshotFile):
			results[k] = command.Result{Revision: b.Revision(), Err: err}
		default:
			return false, err
		}
	}
	return replaced, nil
}

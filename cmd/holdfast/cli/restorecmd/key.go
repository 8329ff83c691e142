package restorecmd

import (
	"bufio"
	"bytes"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/lostwrites"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// restoreKey gives one key its state in f.source. The undo API selects only prefixes, so the key is written
// as in journal recover.
func (f *undoFlags) restoreKey(cmd *cobra.Command, c *client.Client, key string) error {
	ctx := cmd.Context()
	plan, _, err := c.Undo(ctx, key, client.UndoOptions{Archive: f.source.file, Force: true, DryRun: true})
	if err != nil {
		return err
	}

	k, err := keyInFile(f.source, key)
	if err != nil {
		return err
	}
	if err := k.Compare(ctx, c, true); err != nil {
		return err
	}
	if err := lost.Validate(ctx, c, k); err != nil {
		return err
	}
	if k.Revision == 0 && k.Current == 0 {
		return problem.New("check its spelling, or use --prefix", "there is no key %q, neither now nor at revision %d", key, f.source.Revision)
	}

	keys := []*lost.Key{k}
	if !f.conn.JSON {
		if err := lostwrites.Print(cmd, keys); err != nil {
			return err
		}
	}
	writes, _ := lost.Count(keys)

	// The node examines all keys that begin with the name, but the others stay.
	effects := f.undoEffects(ctx, c, key, client.UndoOptions{Archive: f.source.file, Force: true})
	effects.Effects = slices.DeleteFunc(effects.Effects, func(e command.Effect) bool {
		return e.Kind == command.EffectOverwrite || (e.Kind == command.EffectMassDelete && f.source.Keys > 0)
	})
	var action string
	if writes > 0 {
		action = "change 1 key"
	}
	if _, err := f.confirm(cmd, effects, action); err != nil {
		return err
	}

	if plan.PausesLocks {
		if err := f.pauseSourceLocks(cmd, c, key); err != nil {
			return err
		}
	}

	if f.dryRun {
		return f.conn.Line(cmd, k, "would change %s", units.Plural(writes, "key"))
	}

	if k.Action == "none" { // an earlier run may have timed out
		err = consistency.AwaitRequired(ctx, cmd, c, key, 0)
	} else {
		err = k.Write(ctx, c)
	}
	if err != nil {
		return err
	}

	if k.Invalid {
		return problem.New(lost.InvalidRemedy, "kept %q: %s", key, k.Conflict)
	}
	if k.Conflict != "" {
		return problem.New("run the command again once no session holds the key", "kept %q: %s", key, k.Conflict)
	}
	return f.conn.Line(cmd, k, "done: changed %s", units.Plural(writes, "key"))
}

// keyInFile returns the state of key in a, which is the file of a prefix. Its Revision is 0 if a lacks the key.
func keyInFile(a snapshotFile, key string) (*lost.Key, error) {
	k := &lost.Key{Key: key, Action: "delete"}
	_, err := snapfile.Read(bufio.NewReader(io.NewSectionReader(a.file, 0, a.file.Size())), func(r command.Record) error {
		if r.Key == key {
			k.Action, k.Revision, k.Ephemeral = "put", r.ModifyRevision, r.Session == command.EphemeralSession
			k.Last = command.Record{Value: bytes.Clone(r.Value), Flags: r.Flags, TTL: r.TTL}
		}
		return nil
	})
	return k, err
}

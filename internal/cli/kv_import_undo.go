package cli

import (
	"context"
	"iter"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
)

// importUndo collects the prefix and the revisions by which an import can be undone.
type importUndo struct {
	prefix string
	extent exportExtent
	before uint64 // the revision before the import, or zero if it is unknown or the target has no keys
}

func (u *importUndo) start(ctx context.Context, c *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, adviceTimeout)
	defer cancel()
	// A stale revision would make the undo revert earlier writes too.
	if keys, meta, err := c.Keys(ctx, u.prefix, "", client.Consistent(), client.Limit(1)); err == nil && len(keys) > 0 {
		u.before = max(meta.Index, meta.Applied)
	}
}

// watch passes pairs on, and notes their keys.
func (u *importUndo) watch(pairs iter.Seq2[client.Pair, error]) iter.Seq2[client.Pair, error] {
	return func(yield func(client.Pair, error) bool) {
		for p, err := range pairs {
			if err == nil {
				u.extent.add(strings.TrimLeft(u.prefix+p.Key, "/"))
			}
			if !yield(p, err) {
				return
			}
		}
	}
}

// print prints the hint, once all pairs have been read and written up to the revision last.
func (u *importUndo) print(cmd *cobra.Command, last uint64) {
	if u.before != 0 && last > u.before {
		printUndoHint(cmd, u.extent.shared, u.before+1, last)
	}
}
